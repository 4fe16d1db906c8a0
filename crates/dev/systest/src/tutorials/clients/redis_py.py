"""What clients.rs says, with redis-py. It subscribes again by itself, in a cluster at the same
node."""

import logging
import sys
import time

from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import RedisClusterException, RedisError
from redis.sentinel import Sentinel

role, mode, key, *ports = sys.argv[1:]
# It logs what it tries again by itself, and what it says of nodes that it throws away half made.
logging.disable()
sys.unraisablehook = lambda _: None


def connect():
    # Longer than BRPOP waits.
    options = {"socket_timeout": 5}
    if mode == "sentinel":
        places = [("127.0.0.1", int(port)) for port in ports]
        return Sentinel(places, **options).master_for("mymaster")
    nodes = [ClusterNode("127.0.0.1", int(port)) for port in ports]
    return RedisCluster(startup_nodes=nodes, **options)


def say(*words):
    print(*words, flush=True)


def until_done(ask):
    """Asks a client until it is done. In a cluster it cannot ask others once a node is dead that it
    knows as the first: a new client can."""
    global redis
    while True:
        try:
            redis = redis or connect()
            return ask(redis)
        except (RedisError, RedisClusterException) as error:
            say("error", type(error).__name__, error)
            if isinstance(error, RedisClusterException):
                redis = None
            time.sleep(0.05)


def push():
    until_done(lambda redis: redis.set(key + "session", "who", ex=600))
    number = 0
    while True:
        number += 1
        until_done(lambda redis: redis.lpush(key + "jobs", number))
        say("pushed", number)
        until_done(lambda redis: redis.publish(key + "news", number))
        left = until_done(lambda redis: redis.pttl(key + "session"))
        say("ends", int(time.time() * 1000) + left)
        time.sleep(0.02)


def pop():
    while True:
        job = until_done(lambda redis: redis.brpop(key + "jobs", timeout=2))
        if job is not None:
            say("popped", int(job[1]))


def hear():
    subscriber = until_done(lambda redis: redis.pubsub())
    until_done(lambda _: subscriber.subscribe(key + "news"))
    say("subscribed")
    while True:
        message = until_done(
            lambda _: subscriber.get_message(ignore_subscribe_messages=True, timeout=1)
        )
        if message is not None:
            say("heard", int(message["data"]))


redis = None
{"push": push, "pop": pop, "hear": hear}[role]()
