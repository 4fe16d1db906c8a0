"""Visitors of a site of Flask with Flask-Limiter, by each of its strategies.

In a window just as many pass as may. Only when a server dies it may be fewer: a request that was
not answered is asked again, and counts twice.
"""

import collections
import itertools
import logging
import threading
import time

from flask import Flask, request
from flask_limiter import Limiter
from starter import IN_CLUSTER, PORT, TAGS, finish
from workers import calm_since, now, work_through_a_death

ROUNDS = 20
VISITORS = 4
# How often each of them comes in a window, and how many of them may pass.
VISITS = 5
LIMIT = 12
STRATEGIES = ["fixed-window", "moving-window", "sliding-window-counter"]


def make_site(strategy):
    """A site that knows visitors by the names they give. Its window does not end meanwhile."""
    app = Flask(strategy)
    limiter = Limiter(
        lambda: request.headers["Visitor"],
        app=app,
        strategy=strategy,
        storage_uri="redis%s://127.0.0.1:%d" % ("+cluster" if IN_CLUSTER else "", PORT),
        storage_options={"socket_timeout": 5},
        key_prefix=strategy,
    )

    @app.get("/")
    @limiter.limit("%d per 100 day" % LIMIT)
    def welcome():
        return "welcome"

    return app


class Window:
    """What became of those who came in it."""

    def __init__(self):
        self.asked = self.passed = 0
        self.began, self.calm = now(), True


windows = collections.defaultdict(Window)
failed = 0
guard = threading.Lock()


def come(browser, window, headers):
    """Comes until there is an answer."""
    global failed
    while True:
        then = now()
        status = browser.get("/", headers=headers).status_code
        with guard:
            window.calm = window.calm and calm_since(window.began)
            if status in (200, 429):
                window.asked += 1
                window.passed += status == 200
                return
            failed += 1
        if calm_since(then):
            raise RuntimeError("the site answers with %d" % status)
        time.sleep(0.02)


def visit(sites):
    browsers = [site.test_client() for site in sites]
    for number in itertools.count():
        name = "%s%d" % (TAGS[number % len(TAGS)], number)
        for strategy, browser in zip(STRATEGIES, browsers):
            with guard:
                window = windows[strategy, name]
            for _ in range(VISITS):
                come(browser, window, {"Visitor": name})
        yield


def main():
    # Flask tells there what is counted here.
    logging.disable()
    sites = [make_site(strategy) for strategy in STRATEGIES]
    back_ms = work_through_a_death([visit(sites) for _ in range(VISITORS)], ROUNDS)
    finish(
        back_ms=back_ms,
        asked=sum(window.asked for window in windows.values()),
        passed=sum(window.passed for window in windows.values()),
        failed=failed,
        excess=sum(window.passed > LIMIT for window in windows.values()),
        short=sum(
            window.calm and window.passed < min(window.asked, LIMIT) for window in windows.values()
        ),
    )


main()
