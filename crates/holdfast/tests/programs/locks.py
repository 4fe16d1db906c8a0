"""Contenders for two accounts, by the locks of redis-py, of `redlock-py`, of `pottery` or of
`python-redis-lock`.

While a lock is valid nobody else gets it, and every contender has its turns. What a cluster has
acknowledged may die with a primary: around the kill it promises nothing.
"""

import logging
import sys
import threading
import time

import redis
from redis.cluster import RedisCluster
from redis.exceptions import LockError, RedisError
from starter import IN_CLUSTER, PORT, TAGS, finish
from workers import calm_since, now, work_through_a_death

ROUNDS = 20
CONTENDERS = 6
# How long a lock is valid, in seconds.
TTL = 2
# In the slot of the server that dies.
ACCOUNTS = [TAGS[0] + name for name in ("one", "other")]


class OfRedisPy:
    """redis-py's own."""

    gone = LockError

    def __init__(self, client, name):
        self.lock = client.lock(name, timeout=TTL, sleep=0.005)

    def acquire(self):
        return self.lock.acquire()

    def extend(self):
        self.lock.extend(TTL, replace_ttl=True)

    def release(self):
        self.lock.release()


class OfRedlockPy:
    """That of `redlock-py`: it cannot be extended, and does not tell whether it was still valid."""

    gone = ()
    extend = None

    def __init__(self, client, name):
        from redlock import Redlock

        self.locks, self.name = Redlock([client], retry_count=10, retry_delay=0.005), name

    def acquire(self):
        self.lock = self.locks.lock(self.name, TTL * 1000)
        return self.lock

    def release(self):
        self.locks.unlock(self.lock)


class OfPottery:
    """Pottery's Redlock."""

    def __init__(self, client, name):
        from pottery import ExtendUnlockedLock, Redlock, ReleaseUnlockedLock

        self.gone = (ExtendUnlockedLock, ReleaseUnlockedLock)
        self.lock = Redlock(key=name, masters={client}, auto_release_time=TTL)

    def acquire(self):
        return self.lock.acquire()

    def extend(self):
        self.lock.extend()

    def release(self):
        self.lock.release()


class OfPythonRedisLock:
    """That of `python-redis-lock`, whose contenders wait at a list."""

    def __init__(self, client, name):
        import redis_lock

        self.gone = redis_lock.NotAcquired
        # It also takes what only behaves like the client that it knows.
        self.lock = redis_lock.Lock(client, name, expire=TTL, strict=False)

    def acquire(self):
        return self.lock.acquire()

    def extend(self):
        self.lock.extend()

    def release(self):
        self.lock.release()


KINDS = {
    "redis-py": OfRedisPy,
    "redlock-py": OfRedlockPy,
    "pottery": OfPottery,
    "python-redis-lock": OfPythonRedisLock,
}
KIND = KINDS[sys.argv[3]]

# Until when each account is held, and since which phase.
held = dict.fromkeys(ACCOUNTS, (0, 0))
figures = {"taken": 0, "failed": 0, "expired": 0, "shared": 0}
guard = threading.Lock()


def count(figure):
    with guard:
        figures[figure] += 1


def enter(account, asked):
    """Notes that somebody may use an account, as long as the lock is valid that was asked for."""
    with guard:
        until, since = held[account]
        promised = calm_since(since) or not IN_CLUSTER
        figures["shared"] += until > time.monotonic() and promised
        figures["taken"] += 1
        held[account] = (asked + TTL, now())


def take_turn(lock, account, extends):
    """Uses an account under its lock."""
    asked = time.monotonic()
    if not lock.acquire():
        return False
    enter(account, asked)
    time.sleep(0.001)
    if extends and lock.extend:
        asked = time.monotonic()
        lock.extend()
        held[account] = (asked + TTL, now())
        time.sleep(0.001)
    held[account] = (0, 0)
    lock.release()
    return True


def contend(number):
    if IN_CLUSTER:
        client = RedisCluster(host="127.0.0.1", port=PORT, socket_timeout=5)
    else:
        client = redis.Redis(port=PORT, socket_timeout=5)
    account = ACCOUNTS[number % 2]
    turns = 0
    while True:
        lock, then = KIND(client, account), now()
        try:
            if not take_turn(lock, account, turns % 3 == 0):
                continue
        except lock.gone:
            # While all servers are well, somebody else has it.
            count("shared" if calm_since(then) else "expired")
        except RedisError:
            if calm_since(then):
                raise
            count("failed")
            time.sleep(0.01)
            continue
        turns += 1
        yield


def main():
    # Libraries tell there what is counted here.
    logging.disable()
    back_ms = work_through_a_death([contend(number) for number in range(CONTENDERS)], ROUNDS)
    finish(back_ms=back_ms, **figures)


main()
