"""Tasks of Celery, Huey, Dramatiq or RQ, each on one server: some fail at first, and some are to
be done later.

Every acknowledged task is done, and its result is right. Only those that were on their way to a
worker when the server died may be gone, since these libraries take them off its list first: they
are asked for again. Many more wait at the server then.
"""

import collections
import contextlib
import datetime
import logging
import math
import os
import subprocess
import sys
import threading
import time

from redis import Redis
from redis.exceptions import RedisError
from starter import PATIENCE, PORT, finish, within
from workers import calm_since, now, work_through_a_death

ROUNDS = 6
CLIENTS = 8
# How many tasks are done at a time.
CONCURRENCY = 4
# Tasks that wait when the server dies, and how long each takes, in seconds.
WAITING = 100
LONG = 0.05
# How often a task fails that does not succeed at once.
FAILURES = 2
# Of a task that is to be done later, in seconds.
DELAY = 1
# How soon a task is taken up again that a worker has left behind, and how long a client waits for a
# result before he asks again, in seconds.
LEFT = 2
LIMIT = 15
URL = "redis://127.0.0.1:%d/0" % PORT

# When each task was carried out.
phases = collections.defaultdict(list)
guard = threading.Lock()
figures = {"done": 0, "retried": 0, "again": 0, "missed": 0, "lost": 0, "twice": 0, "wrong": 0}
figures["early"] = 0


class NotYet(Exception):
    """Why a task is to be tried again."""


def note(number, early):
    """Notes that a task is carried out: how often it was before."""
    with guard:
        phases[number].append(now())
        figures["early"] += early
        return len(phases[number]) - 1


def carry_out(number, fails, due, takes):
    """Does a task."""
    time.sleep(takes)
    if note(number, time.time() < due) < fails:
        raise NotYet
    return number * number


def supervise_a_worker():
    """Runs a worker in a process of its own, again when it ends, and notes what it tells."""
    command = [sys.executable, "-B", "-W", "ignore", *sys.argv, "worker"]
    while True:
        worker = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        for line in worker.stdout:
            note(*map(int, line.split()))


def tell_supervisor(number, due):
    """Tells that a task is carried out: in one piece, whatever other threads write."""
    os.write(1, b"%d %d\n" % (number, time.time() < due))


class OfCelery:
    """Celery, with Redis as the broker and for the results. Its worker is a process of its own,
    which its supervisor starts again when it ends."""

    passing = (RedisError, OSError)

    def __init__(self):
        from celery import Celery
        from kombu.exceptions import OperationalError

        self.passing += (OperationalError,)
        self.app = Celery("tasks", broker=URL, backend=URL)
        self.app.conf.update(
            broker_connection_retry_on_startup=True,
            # A task that a worker has left behind is done by another one soon.
            broker_transport_options={
                "visibility_timeout": LEFT,
                "unacked_restore_interval": 1,
                "unacked_restore_throttle": 1,
                "unacked_mutex_expire": 1,
            },
            worker_redirect_stdouts=False,
        )

        @self.app.task(bind=True, max_retries=FAILURES)
        def square(self, number, fails, due, takes):
            time.sleep(takes)
            tell_supervisor(number, due)
            if self.request.retries < fails:
                raise self.retry(countdown=0.05)
            return number * number

        self.task = square

    def start(self):
        threading.Thread(target=supervise_a_worker, daemon=True).start()

    def work(self):
        options = ["--pool=threads", "--concurrency=%d" % CONCURRENCY, "--loglevel=CRITICAL"]
        self.app.worker_main(["--quiet", "worker", *options])

    def ask(self, args, delay):
        return self.task.apply_async(args, countdown=delay or None)

    @staticmethod
    def result(asked):
        # One that could not be put back for another try has failed.
        return asked.result if asked.successful() else None


class OfHuey:
    """Huey and its consumer."""

    passing = (RedisError,)

    def __init__(self):
        from huey import RedisHuey
        from huey.exceptions import TaskException

        self.failure = TaskException
        huey = RedisHuey("tasks", url=URL)
        self.task = huey.task(retries=FAILURES)(carry_out)
        self.start = huey.create_consumer(workers=CONCURRENCY, max_delay=0.1).start

    def ask(self, args, delay):
        return self.task.schedule(args, delay=delay) if delay else self.task(*args)

    def result(self, asked):
        try:
            return asked.get()
        except self.failure:
            # It will be tried again.
            asked.reset()
            return None


class OfDramatiq:
    """Dramatiq. When the server was away its worker is replaced: what was on its way to the old one
    is done by another one only."""

    def __init__(self):
        import dramatiq
        from dramatiq.errors import BrokerConnectionError
        from dramatiq.results import ResultMissing

        self.passing, self.missing = (RedisError, BrokerConnectionError), ResultMissing
        dramatiq.set_broker(self.broker())
        self.task = dramatiq.actor(
            carry_out, max_retries=FAILURES, min_backoff=50, max_backoff=100, store_results=True
        )

    @staticmethod
    def broker():
        from dramatiq.brokers.redis import RedisBroker
        from dramatiq.results import Results
        from dramatiq.results.backends import RedisBackend

        # It looks all the time after what workers have left behind that are gone.
        broker = RedisBroker(url=URL, heartbeat_timeout=1000 * LEFT, maintenance_chance=10**6)
        broker.add_middleware(Results(backend=RedisBackend(url=URL)))
        return broker

    def start(self):
        threading.Thread(target=self.supervise, daemon=True).start()

    def supervise(self):
        server, run, worker = Redis(port=PORT), None, None
        while True:
            with contextlib.suppress(RedisError):
                last, run = run, server.info("server")["run_id"]
                if run != last:
                    worker = self.replace(worker)
            time.sleep(0.1)

    def replace(self, old):
        """Starts a worker, instead of an old one if there is any."""
        from dramatiq import Worker

        if old:
            old.stop()
        broker = self.broker()
        broker.declare_actor(self.task)
        worker = Worker(broker, worker_threads=CONCURRENCY)
        worker.start()
        return worker

    def ask(self, args, delay):
        return self.task.send_with_options(args=args, delay=1000 * delay or None)

    def result(self, asked):
        try:
            return asked.get_result()
        except self.missing:
            return None


class OfRQ:
    """RQ, which keeps the results of each task in a stream. Its workers fork for every task."""

    passing = (RedisError,)

    def __init__(self):
        import rq

        self.rq, self.queue = rq, rq.Queue(connection=Redis(port=PORT))

    def start(self):
        for body in [self.schedule] + CONCURRENCY * [supervise_a_worker]:
            threading.Thread(target=body, daemon=True).start()

    def schedule(self):
        """A worker's own scheduler ends with its server, and leaves a lock behind for a minute."""
        from rq.scheduler import RQScheduler

        scheduler = RQScheduler([self.queue], self.queue.connection)
        scheduler.acquire_locks()
        while True:
            with contextlib.suppress(RedisError):
                scheduler.enqueue_scheduled_jobs()
            time.sleep(0.1)

    def work(self):
        with contextlib.suppress(RedisError):
            self.rq.Worker([self.queue], connection=self.queue.connection).work()

    @staticmethod
    def square(number, fails, due, takes):
        from rq import get_current_job

        time.sleep(takes)
        tell_supervisor(number, due)
        if FAILURES - get_current_job().retries_left < fails:
            raise NotYet
        return number * number

    def ask(self, args, delay):
        task, options = "__main__.OfRQ.square", {"args": args, "retry": self.rq.Retry(FAILURES)}
        if not delay:
            return self.queue.enqueue(task, **options)
        # It knows whole seconds only, and rounds down.
        due = datetime.datetime.fromtimestamp(math.ceil(time.time() + delay), datetime.UTC)
        return self.queue.enqueue_at(due, task, **options)

    @staticmethod
    def result(asked):
        # Who waits for one task reads its stream with BLOCK; many, which take long, are looked at.
        *_, takes = asked.args
        latest = asked.latest_result(timeout=0 if takes else 1)
        return latest.return_value if latest else None


class Task:
    """A task, and what came of it."""

    def __init__(self, tasks, number, takes=0):
        self.tasks, self.number, self.takes = tasks, number, takes
        self.fails = FAILURES if number % 3 == 1 else 0
        self.delay = DELAY if number % 3 == 2 else 0
        self.result = None

    def ask(self):
        self.phase = now()
        args = (self.number, self.fails, time.time() + self.delay, self.takes)
        self.asked = self.until_answered(lambda: self.tasks.ask(args, self.delay))

    def is_done(self):
        if self.result is None:
            self.result = self.until_answered(lambda: self.tasks.result(self.asked))
        return self.result is not None

    def until_answered(self, ask):
        """Asks the library until there is an answer."""
        end = time.monotonic() + PATIENCE
        while True:
            then = now()
            try:
                return ask()
            except self.tasks.passing:
                if calm_since(then) or time.monotonic() > end:
                    raise
                time.sleep(0.02)

    def ask_again(self):
        with guard:
            figures["lost" if calm_since(self.phase) else "missed"] += 1
        self.ask()


def until_done(tasks):
    """Asks for tasks again until each has a result."""

    def are_done():
        # The servers have something else to do, too.
        time.sleep(0.02)
        return all([task.is_done() for task in tasks])

    while not within(LIMIT, are_done):
        for task in tasks:
            if not task.is_done():
                task.ask_again()
    with guard:
        figures["done"] += len(tasks)
        figures["retried"] += sum(task.fails > 0 for task in tasks)
        figures["wrong"] += sum(task.result != task.number**2 for task in tasks)


def client(tasks, number):
    while True:
        task = Task(tasks, number)
        task.ask()
        until_done([task])
        number += CLIENTS
        yield


def main():
    # Libraries tell there what is counted here.
    logging.disable()
    tasks = {"celery": OfCelery, "huey": OfHuey, "dramatiq": OfDramatiq, "rq": OfRQ}[sys.argv[3]]()
    if "worker" in sys.argv:
        # It ends with its supervisor.
        threading.Thread(target=lambda: os._exit(len(os.read(0, 1))), daemon=True).start()
        return tasks.work()
    tasks.start()
    waiting = [Task(tasks, -number, LONG) for number in range(1, WAITING + 1)]

    def ask_for_all():
        for task in waiting:
            task.ask()

    clients = [client(tasks, number) for number in range(CLIENTS)]
    back_ms = work_through_a_death(clients, ROUNDS, ask_for_all)
    until_done(waiting)
    for number, each in phases.items():
        more = len(each) > (FAILURES if number % 3 == 1 else 0) + 1
        calmly = set(each) in ({0}, {2})
        figures["again"] += more and not calmly
        figures["twice"] += more and calmly
    # Each client may miss one, and each worker's result may have found no server.
    if figures["missed"] > CLIENTS + CONCURRENCY:
        figures["lost"] += figures["missed"]
    finish(back_ms=back_ms, **figures)


main()
