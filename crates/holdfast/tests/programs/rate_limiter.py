"""A rate limiter, of two kinds: a counter for each window, and a log of what was let through.

Neither ever lets through more than the limit. The counter lets through less only by the attempts
that were repeated because no answer came. Time is counted in requests, so that the limits are
reached on a machine of any speed.
"""

import collections
import itertools
import sys
import threading

from redis.exceptions import AskError, ConnectionError, MovedError, TryAgainError

from program import Client, figures, tags, through_a_kill

PORT = int(sys.argv[1])
TAGS = tags("limit")
# A window of the counter, and how many it lets through.
WINDOW, LIMIT = 300, 40
# The same of the log.
SPAN, LOGGED = 25, 10

lock = threading.Lock()
asked, passed, repeated = (collections.Counter() for _ in range(3))
logged = {tag: [] for tag in TAGS}
requests = itertools.count()
refused = 0


def counted(client):
    """Several threads share these windows."""
    while True:
        for tag in TAGS:
            key = "%s:%d" % (tag, next(requests) // WINDOW)
            hits = client.call("incr", key)
            unanswered = client.unanswered
            if hits == 1:
                client.call("expire", key, 60)
            with lock:
                asked[key] += 1
                passed[key] += hits <= LIMIT
                repeated[key] += unanswered
        yield True


def transact(client, key, now, name):
    """The hits before this one, in one transaction: the library has none for clusters."""
    manager = client.redis.nodes_manager
    node = client.redis.get_node_from_key(key)
    pipe = client.redis.get_redis_connection(node).pipeline(transaction=True)
    pipe.zremrangebyscore(key, "-inf", now - SPAN)
    pipe.zcard(key)
    pipe.zadd(key, {name: now})
    pipe.expire(key, 60)
    try:
        return pipe.execute()[1]
    except (MovedError, AskError, ConnectionError) as error:
        manager.initialize()
        raise TryAgainError(str(error))


def window_log(client):
    """Alone with its keys, so that its clock orders the hits."""
    global refused
    for now in itertools.count():
        for tag in TAGS:
            key, name = tag + "log", "hit:%d" % now
            before = client.until_done(lambda: transact(client, key, now, name))
            if before < LOGGED:
                logged[tag].append(now)
            else:
                client.call("zrem", key, name)
                refused += 1
        yield True


def most_within(times):
    """The most hits within any span."""
    most = first = 0
    for last, now in enumerate(times):
        while times[first] <= now - SPAN:
            first += 1
        most = max(most, last + 1 - first)
    return most


def main():
    through_a_kill(PORT, [counted, counted, counted, window_log])
    short = sum(passed[key] < min(LIMIT, asked[key]) - repeated[key] for key in asked)
    figures(
        asked=sum(asked.values()),
        passed=sum(passed.values()),
        excess=sum(passed[key] > LIMIT for key in asked),
        full=sum(passed[key] == LIMIT for key in asked),
        short=short,
        logged=sum(len(times) for times in logged.values()),
        refused=refused,
        most=max(most_within(times) for times in logged.values()),
    )


main()
