# A cluster of three primaries and three replicas, with a password, and a proxy on the host's port
# 6379. All nodes share one host, so this is for development.
#
#   export HOLDFAST_PASSWORD=SECRET
#   docker compose up --build --detach
#   docker compose exec node1 holdfast cli -c SET greeting hello
name: holdfast

x-container: &container
  image: holdfast
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment:
    REDISCLI_AUTH: ${HOLDFAST_PASSWORD:?set it to the password of the cluster}

x-node: &node
  <<: *container
  restart: unless-stopped
  # The default of 10 s could interrupt the final save.
  stop_grace_period: 10m
  # Each node appends its host name, which clients receive in redirections.
  entrypoint:
    - holdfast
    - server
    - --cluster-enabled
    - "yes"
    - --cluster-node-timeout
    - "5000"
    - --cluster-preferred-endpoint-type
    - hostname
    - --appendonly
    - "yes"
    - --requirepass
    - ${HOLDFAST_PASSWORD}
    - --masterauth
    - ${HOLDFAST_PASSWORD}

services:
  node1:
    <<: *node
    build: { context: ../.., dockerfile: packaging/docker/Dockerfile }
    command: --cluster-announce-hostname node1
    volumes: ["node1:/data"]
    networks: { default: { ipv4_address: 172.28.79.11 } }
  node2:
    <<: *node
    command: --cluster-announce-hostname node2
    volumes: ["node2:/data"]
    networks: { default: { ipv4_address: 172.28.79.12 } }
  node3:
    <<: *node
    command: --cluster-announce-hostname node3
    volumes: ["node3:/data"]
    networks: { default: { ipv4_address: 172.28.79.13 } }
  node4:
    <<: *node
    command: --cluster-announce-hostname node4
    volumes: ["node4:/data"]
    networks: { default: { ipv4_address: 172.28.79.14 } }
  node5:
    <<: *node
    command: --cluster-announce-hostname node5
    volumes: ["node5:/data"]
    networks: { default: { ipv4_address: 172.28.79.15 } }
  node6:
    <<: *node
    command: --cluster-announce-hostname node6
    volumes: ["node6:/data"]
    networks: { default: { ipv4_address: 172.28.79.16 } }

  # Creates the cluster on the first start, and does nothing on later ones.
  create:
    <<: *container
    entrypoint: [sh, -ec]
    command:
      - |
        info=$$(holdfast cli -e -h node1 CLUSTER INFO)
        echo "$$info" | grep -q '^cluster_slots_assigned:0' || exit 0
        holdfast cluster create --replicas 1 --yes \
          node1:6379 node2:6379 node3:6379 node4:6379 node5:6379 node6:6379
    healthcheck: { disable: true }
    depends_on:
      node1: { condition: service_healthy }
      node2: { condition: service_healthy }
      node3: { condition: service_healthy }
      node4: { condition: service_healthy }
      node5: { condition: service_healthy }
      node6: { condition: service_healthy }

  # The nodes' host names resolve only inside the network, so clients on the host use the proxy.
  proxy:
    <<: *container
    restart: unless-stopped
    command: proxy --cluster node1:6379,node2:6379,node3:6379 --bind 0.0.0.0
    ports: ["127.0.0.1:6379:6379"]
    depends_on:
      create: { condition: service_completed_successfully }

# Nodes find each other by IP address, so they would not rejoin if all addresses changed at once.
networks:
  default:
    ipam:
      config: [{ subnet: 172.28.79.0/24, ip_range: 172.28.79.128/25 }]

volumes:
  node1:
  node2:
  node3:
  node4:
  node5:
  node6:
