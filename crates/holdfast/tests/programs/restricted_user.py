"""Uses a cluster with redis-py as the user `app`, which may access only the keys `app:*`."""

import sys

from redis.cluster import RedisCluster
from redis.exceptions import NoPermissionError

redis = RedisCluster(host="127.0.0.1", port=int(sys.argv[1]), username="app", password="pw")
keys = [f"app:py:{number}" for number in range(20)]
count = sum(redis.set(key, key) and redis.get(key) == key.encode() for key in keys)
try:
    redis.get("other")
    print(f"{count} keys, allowed")
except NoPermissionError:
    print(f"{count} keys, denied")
