"""Sessions of PHP under locks, by php-redis: visitors who ask for several pages at once.

Each page counts in its session, and none of them gets in another's way: no two see the same count,
and no session is forgotten. What was not answered may have been counted.
"""

import collections
import http.client
import os
import re
import subprocess
import threading

from starter import PATIENCE, PORT, finish
from workers import calm_since, now, work_through_a_death

ROUNDS = 30
SESSIONS = 3
# Pages that each visitor has open.
PAGES = 3

# The counts that each session has told, and how often it did not answer.
counts, unanswered = collections.defaultdict(list), collections.Counter()
guard = threading.Lock()


def serve():
    """Starts PHP's own server, which ends with this program; its port."""
    page = os.path.join(os.path.dirname(os.path.abspath(__file__)), "sessions.php")
    command = ["setpriv", "--pdeathsig", "KILL", "php", "-S", "127.0.0.1:0", page]
    environment = dict(os.environ, REDIS_PORT=str(PORT))
    server = subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True)
    # It takes a free port, and tells which.
    for line in server.stderr:
        if found := re.search(r"http://127\.0\.0\.1:(\d+)", line):
            threading.Thread(target=server.stderr.read, daemon=True).start()
            return int(found[1])
    raise RuntimeError("PHP does not serve")


def ask(port, session):
    """The status and the text of a page."""
    page = http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE)
    page.request("GET", "/", headers={"Cookie": "PHPSESSID=" + session})
    response = page.getresponse()
    return response.status, response.read().decode()


def visit(port, session):
    while True:
        then = now()
        status, text = ask(port, session)
        if status == 200:
            with guard:
                counts[session].append(int(text))
            yield
        elif calm_since(then):
            raise RuntimeError("%d: %s" % (status, text))
        else:
            with guard:
                unanswered[session] += 1


def main():
    # Such a server answers one after the other, so that each page has its own.
    visits = [
        visit(serve(), "visitor%d" % session) for session in range(SESSIONS) for _ in range(PAGES)
    ]
    back_ms = work_through_a_death(visits, ROUNDS)
    lost = twice = 0
    for session, told in counts.items():
        twice += len(told) - len(set(told))
        # One after the other counts, but for those that did not answer.
        lost += max(len(told) - max(told), 0)
        twice += max(max(told) - len(told) - unanswered[session], 0)
    counted = sum(map(len, counts.values()))
    finish(back_ms=back_ms, counted=counted, unanswered=unanswered.total(), lost=lost, twice=twice)


main()
