"""Counts through Sentinels with redis-py, which asks for the primary whenever it connects, and
subscribes again when it is asked for the next message.

It does what counting.js says.
"""

import json
import sys
import threading
import time

from redis.exceptions import ConnectionError, TimeoutError
from redis.sentinel import Sentinel

BEAT = 0.02

sentinel = Sentinel([("127.0.0.1", int(port)) for port in sys.argv[1:]], socket_timeout=5)
redis = sentinel.master_for("db")
figures = {"writes": 0, "counter": 0, "lost": 0, "longest_ms": 0, "heard": 0}


def repeat(action, pause):
    """Does something for ever; who fails tries again a little later."""
    while True:
        try:
            action()
        except (ConnectionError, TimeoutError):
            time.sleep(0.01)
        time.sleep(pause)


def write():
    global last
    counter = redis.incr("redis-py")
    # A counter that has not risen lacks what was acknowledged before.
    figures["lost"] += max(figures["counter"] - counter + 1, 0)
    pause_ms = int((time.monotonic() - last) * 1000)
    figures["longest_ms"] = max(figures["longest_ms"], pause_ms)
    figures["counter"] = counter
    figures["writes"] += 1
    last = time.monotonic()


def listen():
    if subscriber.get_message(ignore_subscribe_messages=True, timeout=1):
        figures["heard"] += 1


last = time.monotonic()
subscriber = redis.pubsub()
subscriber.subscribe("beats")
for action, pause in ((write, 0.001), (listen, 0), (lambda: redis.publish("beats", "beat"), BEAT)):
    threading.Thread(target=repeat, args=(action, pause), daemon=True).start()
while True:
    print(json.dumps(figures, separators=(",", ":")), flush=True)
    time.sleep(BEAT)
