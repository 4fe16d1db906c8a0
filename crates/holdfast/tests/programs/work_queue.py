"""A work queue: jobs are pushed at either end, workers move them to a list of what is being done, and
take them off it when they are done.

Every acknowledged job is done at least once. One whose move was not answered waits in the list of
what is being done, and is put back at the end. Somebody also waits, all the time, at a list in which
nothing comes until the primary has been replaced.
"""

import collections
import sys
import threading
import time

from program import PATIENCE, Client, figures, tags, through_a_kill

PORT = int(sys.argv[1])
TAGS = tags("queue")
# Of each queue; few, so that workers often wait for the next.
PENDING = 8

pushed, done = set(), collections.Counter()
permits = {tag: threading.Semaphore(PENDING) for tag in TAGS}


def producer(tag):
    def body(client):
        jobs, n = tag + "jobs", 0
        while True:
            if not permits[tag].acquire(timeout=1):
                yield False
                continue
            n += 1
            job = "%s:%d" % (tag, n)
            client.call("rpush" if n % 2 else "lpush", jobs, job)
            pushed.add(job)
            yield True

    return body


def finish(job, tag):
    done[job] += 1
    if done[job] == 1:
        permits[tag].release()


def worker(tag):
    def body(client):
        while True:
            job = client.call("blmove", tag + "jobs", tag + "doing", 1, "LEFT", "RIGHT")
            if job is not None:
                finish(job, tag)
                client.call("lrem", tag + "doing", 1, job)
            yield job is not None

    return body


class Patient(threading.Thread):
    """Waits at a list of the primary that dies."""

    def __init__(self):
        super().__init__(daemon=True)
        self.key, self.got = TAGS[0] + "quiet", None
        self.client = Client(PORT, client_name="patient", socket_timeout=PATIENCE)
        self.start()

    def run(self):
        self.got = self.client.call("blpop", self.key, PATIENCE)

    def until_it_waits(self, client):
        node = client.redis.get_node_from_key(self.key)
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            clients = client.redis.client_list(target_nodes=node)
            if any(each["name"] == "patient" and "b" in each["flags"] for each in clients):
                return
        sys.exit("nobody waits")


def drain(client, tag):
    """Puts back what is being done by nobody, and does what is left; how much was put back."""
    returned = 0
    while client.call("lmove", tag + "doing", tag + "jobs", "LEFT", "RIGHT") is not None:
        returned += 1
    while (job := client.call("lpop", tag + "jobs")) is not None:
        finish(job, tag)
    return returned


def main():
    client, patient = Client(PORT, socket_timeout=5), Patient()
    patient.until_it_waits(client)
    through_a_kill(PORT, [make(tag) for make in (producer, worker) for tag in TAGS])
    asleep = patient.got is None
    client.call("rpush", patient.key, "at last")
    patient.join(PATIENCE)
    returned = sum(drain(client, tag) for tag in TAGS)
    left = sum(client.call("llen", tag + name) for tag in TAGS for name in ("jobs", "doing"))
    figures(
        pushed=len(pushed),
        lost=len(pushed - set(done)),
        twice=sum(times > 1 for times in done.values()),
        returned=returned,
        left=left,
        woken=int(asleep and patient.got == (patient.key, "at last")),
    )


main()
