"""Parses the status replies of a cluster primary and its replica with redis-py.

An old client may fail on a reply that has gained a field.
"""

import sys

import redis

primary, replica = (redis.Redis(port=int(port)) for port in sys.argv[1:])
primary.config_set("slowlog-log-slower-than", 0)
primary.hset("hash", "field", 1)
primary.execute_command("HEXPIRE", "hash", 100, "FIELDS", 1, "field")
primary.execute_command("XADD", "stream", "IDMP", "producer", "id", "*", "field", 1)
primary.xgroup_create("stream", "group", 0)
primary.xreadgroup("group", "reader", {"stream": ">"})
primary.execute_command("ACL", "SETUSER", "app", "on", "db=0", "(+get ~a)")
try:
    primary.execute_command("AUTH", "app", "wrong")
except redis.RedisError:
    pass

assert primary.memory_stats()["db.0"]
assert primary.xinfo_stream("stream")["length"] == 1
assert primary.xinfo_stream("stream", full=True)["groups"]
assert primary.xinfo_groups("stream") and primary.xinfo_consumers("stream", "group")
assert primary.xpending("stream", "group")["pending"] == 1
assert primary.acl_getuser("app")["enabled"] and primary.acl_log()[0]["client-info"]["id"]
assert primary.slowlog_get()[0]["command"]
for server in (primary, replica):
    assert server.info("everything")["role"] and server.role()
    assert server.client_info()["id"] and server.client_list()[0]["addr"]
    assert server.memory_stats() and server.config_get("*") and server.command()["get"]
    assert server.cluster("INFO")["cluster_known_nodes"] and len(server.cluster("NODES")) == 2
assert redis.RedisCluster("127.0.0.1", int(sys.argv[1])).hget("hash", "field") == b"1"
