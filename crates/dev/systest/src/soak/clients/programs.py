"""redis-py, Celery and RQ with default settings. programs.rs describes the output."""

import itertools
import os
import sys
import time
from typing import Callable

import redis
from celery import Celery
from rq import Queue

app = Celery("programs", broker="redis://127.0.0.1")


def report(line: str) -> None:
    """Writes past Celery's redirection of the standard output."""
    os.write(1, f"{line}\n".encode())


@app.task(name="work")
def work(job: int) -> None:
    report(f"done {job}")


def repeat(event: str, pause: float, request: Callable[[int], object]) -> None:
    for number in itertools.count(1):
        try:
            reply = request(number)
            report(f"{event} {reply if event == 'counted' else number}")
        except Exception as error:
            report(f"error {error!r}")
            time.sleep(0.1)
        time.sleep(pause)


def main(library: str) -> None:
    client = redis.Redis()
    queue = Queue(connection=client)
    if library == "redis-py":
        repeat("counted", 0.005, lambda _: client.incr("redis-py"))
    elif library == "celery":
        repeat("sent", 0.05, work.delay)
    else:
        repeat("sent", 0.3, lambda job: queue.enqueue("os.write", 1, f"done {job}\n".encode()))


if __name__ == "__main__":
    main(sys.argv[1])
