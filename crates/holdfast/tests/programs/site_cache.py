"""Django's cache by `django-redis`, which knows no clusters: counters, values that are made once, a
balance under a lock, and keys that are deleted by a pattern.

What was acknowledged is there, also after the server has died and was started again. What was not
answered may have been carried out.
"""

import collections
import itertools
import threading
import time

from django.conf import settings
from redis.backoff import NoBackoff
from redis.retry import Retry
from starter import PORT, finish
from workers import calm_since, now, work_through_a_death

ROUNDS = 30
WORKERS = 6
COUNTERS = 3
# Keys that are deleted at once.
KEYS = 20
# How long the lock is valid, in seconds.
TTL = 5

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": "redis://127.0.0.1:%d/1" % PORT,
            "TIMEOUT": 3600,
            "OPTIONS": {
                "SOCKET_TIMEOUT": 5,
                # redis-py would ask again by itself, and tell nobody.
                "CONNECTION_POOL_KWARGS": {"retry": Retry(NoBackoff(), 0)},
            },
        }
    }
)

from django.core.cache import cache  # noqa: E402, it takes the settings
from django_redis.exceptions import ConnectionInterrupted  # noqa: E402
from redis.exceptions import LockError, RedisError  # noqa: E402

# How often something was acknowledged, and how often there was no answer.
acknowledged, unanswered = collections.Counter(), collections.Counter()
made = {}
figures = {"counted": 0, "unanswered": 0, "wrong": 0}
guard = threading.Lock()


def until_answered(what, ask):
    """Asks until there is an answer."""
    while True:
        then = now()
        try:
            reply = ask()
            with guard:
                acknowledged[what] += 1
            return reply
        except (ConnectionInterrupted, RedisError):
            if calm_since(then):
                raise
            with guard:
                unanswered[what] += 1
            time.sleep(0.02)


def wrong(is_wrong):
    with guard:
        figures["wrong"] += bool(is_wrong)


def pay_in():
    """Adds to a balance in two steps, under a lock."""
    with cache.lock("safe", timeout=TTL, sleep=0.005):
        cache.set("balance", cache.get("balance") + 1)


def pay_in_safely():
    then = now()
    try:
        pay_in()
    except LockError as error:
        # It has ended while the server was away.
        if calm_since(then):
            raise
        raise ConnectionInterrupted(None) from error


def work(worker):
    for number in itertools.count():
        counter = "counter:%d" % (number % COUNTERS)
        until_answered(counter, lambda: cache.incr(counter))

        # Whoever comes first makes the value for all.
        name, mine = "made:%d" % number, "%d:%d" % (worker, number)
        value = until_answered("made", lambda: cache.get_or_set(name, lambda: mine))
        with guard:
            first = made.setdefault(name, value)
        wrong(value != first)

        until_answered("balance", pay_in_safely)

        if number % 3 == worker % 3:
            then = now()
            keys = ["old:%d:%d" % (worker, n) for n in range(KEYS)]
            until_answered("old", lambda: cache.set_many(dict.fromkeys(keys, number)))
            deleted = until_answered("old", lambda: cache.delete_pattern("old:%d:*" % worker))
            wrong(calm_since(then) and deleted < KEYS)
            wrong(until_answered("old", lambda: cache.get_many(keys)))
        yield


def main():
    names = ["counter:%d" % number for number in range(COUNTERS)] + ["balance"]
    cache.set_many(dict.fromkeys(names, 0))
    back_ms = work_through_a_death([work(number) for number in range(WORKERS)], ROUNDS)
    lost = twice = 0
    for name in names:
        value = cache.get(name)
        lost += max(acknowledged[name] - value, 0)
        twice += max(value - acknowledged[name] - unanswered[name], 0)
        figures["counted"] += value
    figures["unanswered"] = sum(unanswered.values())
    # Nobody has deleted them.
    wrong(any(cache.get(name) != value for name, value in made.items()))
    finish(back_ms=back_ms, **figures, lost=lost, twice=twice)


main()
