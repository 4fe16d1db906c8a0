# A replica set of three servers, reachable on the host's port 6379. They share one host, so this is
# for development.
#
#   export HOLDFAST_PASSWORD=SECRET
#   docker compose up --build --detach
#   docker compose exec node1 holdfast cli -p 6380 SET greeting hello
name: holdfast-replica-set

x-node: &node
  image: holdfast
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # The default of 10 s could interrupt the final save.
  stop_grace_period: 10m
  environment:
    REDISCLI_AUTH: ${HOLDFAST_PASSWORD:?set it to the password of the servers}
  command: [
    server,
    --deployment-name, shop,
    --deployment-peers, node1 node2 node3,
    --proxy-port, "6380",
    --requirepass, "${HOLDFAST_PASSWORD}",
  ]

services:
  node1:
    <<: *node
    build: { context: ../.., dockerfile: packaging/docker/Dockerfile }
    volumes: ["node1:/data"]
    # Each server's proxy port leads to the primary.
    ports: ["127.0.0.1:6379:6380"]
  node2:
    <<: *node
    volumes: ["node2:/data"]
  node3:
    <<: *node
    volumes: ["node3:/data"]

volumes:
  node1:
  node2:
  node3:
