"""How programs in Python speak with whoever started them, and wait: as starter.js says."""

import json
import os
import sys
import time

PORT, IN_CLUSTER = int(sys.argv[1]), sys.argv[2] == "cluster"
# A hash tag in each third of the slots: the first is what the first primary begins with.
TAGS = ["{b}", "{c}", "{a}"]
# The most seconds that anything may take.
PATIENCE = 50


def within(seconds, done):
    """Whether something has become true in time."""
    end = time.monotonic() + seconds
    while not done():
        if time.monotonic() > end:
            return False
        time.sleep(0.005)
    return True


def until(what, done):
    if not within(PATIENCE, done):
        sys.exit("not in time: " + what)


def told():
    """Waits for a line of whoever started the program."""
    if not sys.stdin.readline():
        sys.exit("nobody tells what happens")


def through_a_death(back):
    """Has a primary killed; how long it took until `back`, in milliseconds. All is well then."""
    print("working", flush=True)
    told()
    killed = time.monotonic()
    back()
    took = time.monotonic() - killed
    print("back", flush=True)
    told()
    return int(took * 1000)


def finish(**figures):
    """The last thing a program does; what its libraries have open does not keep it."""
    print("figures", json.dumps(figures, separators=(",", ":")), flush=True)
    os._exit(0)
