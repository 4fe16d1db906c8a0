"""A Celery worker, and as a script its producer. The output and the end are those of jobs.js."""

import itertools
import os
import select
import sys
import time
from urllib.parse import quote

from celery import Celery
from kombu.exceptions import OperationalError

app = Celery("jobs", broker=f"redis://:{quote(os.environ['REDISCLI_AUTH'])}@{os.environ['HOST']}")
app.conf.update(
    task_acks_late=True,
    # kombu 5.5's own retry raises AttributeError if the new connection is closed too.
    task_publish_retry=False,
    worker_redirect_stdouts=False,
    broker_transport_options={"visibility_timeout": 5, "socket_timeout": 3, "socket_connect_timeout": 0.5},
)


@app.task(name="work")
def work(number: int) -> None:
    time.sleep(0.02)
    os.write(1, f"done {number}\n".encode())


if __name__ == "__main__":
    for number in itertools.takewhile(lambda _: not select.select([sys.stdin], [], [], 0.05)[0], itertools.count()):
        try:
            work.delay(number)
            os.write(1, f"queued {number}\n".encode())
        except OperationalError:
            pass
