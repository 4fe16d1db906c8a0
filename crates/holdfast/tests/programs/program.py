"""What the programs beside it have in common: a client that repeats what was not acknowledged, and
threads that work through the death of a primary.

A program says 'working' on a line when every thread has done its rounds, waits for a line that tells
of the kill, does as many rounds again, and ends with a line of figures.
"""

import itertools
import json
import logging
import sys
import threading
import time
import traceback

from redis.cluster import RedisCluster
from redis.crc import key_slot
from redis.exceptions import (
    BusyLoadingError,
    ClusterDownError,
    ClusterError,
    ConnectionError,
    RedisClusterException,
    TimeoutError,
    TryAgainError,
)

# Rounds of each thread before the kill, and after it.
ROUNDS = 100
# The most seconds that anything may take.
PATIENCE = 55
# What may happen to a request while a primary is replaced. Any other error is a failure.
PASSING = (
    BusyLoadingError,
    ClusterDownError,
    ClusterError,
    ConnectionError,
    RedisClusterException,
    TimeoutError,
    TryAgainError,
)


class Unanswered(logging.Handler):
    """Counts the attempts of each thread that were left without an answer: they may have been carried
    out. The library repeats them by itself, and tells of it in its log only."""

    def __init__(self):
        super().__init__()
        self.of_thread = threading.local()
        self.total = 0

    def emit(self, record):
        kind = record.msg
        lost = isinstance(kind, type) and issubclass(kind, (ConnectionError, TimeoutError))
        if lost and not issubclass(kind, BusyLoadingError):
            self.of_thread.count = self.count() + 1
            self.total += 1

    def count(self):
        return getattr(self.of_thread, "count", 0)


UNANSWERED = Unanswered()
LOG = logging.getLogger("redis.cluster")
LOG.propagate = False
LOG.addHandler(UNANSWERED)
# What it says of nodes that it could not make while it throws them away.
sys.unraisablehook = lambda _: None


class Client:
    """A cluster's client for one thread."""

    errors = 0

    def __init__(self, port, **options):
        self.redis = RedisCluster(host="127.0.0.1", port=port, decode_responses=True, **options)
        # How many attempts of the last call were left without an answer.
        self.unanswered = 0

    def until_done(self, ask):
        """Asks until there is an answer."""
        before, end = UNANSWERED.count(), time.monotonic() + PATIENCE
        while True:
            try:
                reply = ask()
                self.unanswered = UNANSWERED.count() - before
                return reply
            except PASSING:
                Client.errors += 1
                if time.monotonic() > end:
                    raise
                time.sleep(0.02)

    def call(self, method, *args, **options):
        """One command, until it is acknowledged."""
        return self.until_done(lambda: getattr(self.redis, method)(*args, **options))


def tags(name):
    """A hash tag in each third of the slots: the first is what the first primary begins with."""
    found = {}
    for n in itertools.count():
        tag = "{%s%d}" % (name, n)
        found.setdefault(min(key_slot(tag.encode()) // 5461, 2), tag)
        if len(found) == 3:
            return [found[third] for third in range(3)]


def say(*words):
    print(*words, flush=True)


class Threads:
    """Threads that work in rounds: a body is a generator, and what it yields says whether the round
    counts."""

    def __init__(self, port, bodies):
        self.port = port
        self.over = False
        self.failed = []
        self.rounds = [0] * len(bodies)
        self.changed = threading.Condition()
        self.threads = [
            threading.Thread(target=self.work, args=each, daemon=True) for each in enumerate(bodies)
        ]
        for thread in self.threads:
            thread.start()

    def work(self, index, body):
        try:
            for counts in body(Client(self.port, socket_timeout=5)):
                with self.changed:
                    self.rounds[index] += bool(counts)
                    self.changed.notify_all()
                if self.over:
                    return
        except BaseException:
            with self.changed:
                self.failed.append(traceback.format_exc())
                self.changed.notify_all()

    def until_worked(self):
        """Waits until every thread has done its rounds."""
        with self.changed:
            goals = [done + ROUNDS for done in self.rounds]
            ready = self.changed.wait_for(
                lambda: self.failed or all(done >= goal for done, goal in zip(self.rounds, goals)),
                PATIENCE,
            )
            if self.failed or not ready:
                sys.exit("".join(self.failed) or "rounds: %s of %s" % (self.rounds, goals))

    def end(self):
        self.over = True
        for thread in self.threads:
            thread.join(PATIENCE)
            if thread.is_alive():
                sys.exit("a thread does not end")
        if self.failed:
            sys.exit("".join(self.failed))


def through_a_kill(port, bodies):
    """Lets the bodies work until a primary has been killed and replaced."""
    threads = Threads(port, bodies)
    threads.until_worked()
    say("working")
    if not sys.stdin.readline():
        sys.exit("nobody tells of a kill")
    threads.until_worked()
    threads.end()


def figures(**of_program):
    of_program.update(unanswered=UNANSWERED.total, errors=Client.errors)
    say("figures", json.dumps(of_program, separators=(",", ":")))
