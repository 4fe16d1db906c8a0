"""Sends Celery tasks until the server's memory is full, and then lets a worker do all of them.

Prints how many were added and done. The argument is the server's port.
"""

import json
import os
import sys

from celery import Celery

PAYLOAD = "x" * 50_000

app = Celery(broker=f"redis://127.0.0.1:{sys.argv[1]}/0")
figures = {"added": 0, "done": 0}


@app.task(name="work")
def work(_payload):
    figures["done"] += 1
    if figures["done"] == figures["added"]:
        os.write(1, json.dumps(figures).encode())
        os._exit(0)


try:
    while True:
        work.delay(PAYLOAD)
        figures["added"] += 1
except Exception as error:
    if "maxmemory" not in str(error):
        raise

app.worker_main(["--quiet", "worker", "--pool", "solo"])
sys.exit("the worker has stopped")
