"""Uses a cluster with redis-py as the user `app`, which may access only the keys `app:*`.

Arguments: a port and, for TLS, the files of the CA, the client's certificate and its key.
"""

import sys

from redis.cluster import RedisCluster
from redis.exceptions import NoPermissionError

port, *files = sys.argv[1:]
tls = dict(zip(["ssl_ca_certs", "ssl_certfile", "ssl_keyfile"], files))
if tls:
    tls.update(ssl=True, ssl_check_hostname=True)
redis = RedisCluster(host="127.0.0.1", port=int(port), username="app", password="pw", **tls)
keys = [f"app:py:{number}" for number in range(20)]
count = sum(redis.set(key, key) and redis.get(key) == key.encode() for key in keys)
try:
    redis.get("other")
    print(f"{count} keys, allowed")
except NoPermissionError:
    print(f"{count} keys, denied")
