# Server pools in twemproxy's nutcracker.yml format. Clients connect to 127.0.0.1:22121 as if it
# were one server; the proxy shards keys across the servers below.
#
#     nutcracker -c nutcracker.yml
alpha:
  listen: 127.0.0.1:22121
  hash: fnv1a_64
  distribution: ketama
  auto_eject_hosts: true
  redis: true
  server_retry_timeout: 2000
  server_failure_limit: 1
  servers:
   - 127.0.0.1:6379:1
