"""A store of sessions: hashes that expire.

What is read is what was acknowledged last; sessions keep their time to live, and those whose time is
over are gone.
"""

import random
import sys
import time

from program import PATIENCE, Client, figures, tags, through_a_kill

PORT = int(sys.argv[1])
TAGS = tags("session")
THREADS, SESSIONS, TTL = 3, 9, 600
SHORT_MS = 1500

stored = {}
written = wrong = 0


def user(number):
    """Nobody else writes to these sessions."""
    keys = ["%s:%d:%d" % (TAGS[n % 3], number, n) for n in range(SESSIONS)]

    def body(client):
        global written, wrong
        dice = random.Random(number)
        for n in range(1 << 30):
            key = keys[n % SESSIONS]
            session = stored.setdefault(key, {})
            field, value = "field:%d" % dice.randrange(8), "value:%d" % n
            if field in session and n % 4 == 0:
                client.call("hdel", key, field)
                del session[field]
            else:
                client.call("hset", key, mapping={field: value, "seen": str(n)})
                session.update({field: value, "seen": str(n)})
            client.call("expire", key, TTL)
            written += 1
            # Of the first primary at the time of the kill, as a rule written to its predecessor.
            other = dice.choice([key for key in keys if key in stored])
            wrong += client.call("hgetall", other) != stored[other]
            yield True

    return body


def main():
    client = Client(PORT, socket_timeout=5)
    brief = [tag + "brief" for tag in TAGS]
    for key in brief:
        client.call("hset", key, "field", "value")
        client.call("pexpire", key, SHORT_MS)
    over = time.monotonic() + SHORT_MS / 1000
    through_a_kill(PORT, [user(number) for number in range(THREADS)])
    lost = sum(client.call("hgetall", key) != session for key, session in stored.items())
    ttls = [client.call("ttl", key) for key in stored]
    # They go when their time is over, on whichever node.
    while time.monotonic() < over + PATIENCE and any(client.call("exists", key) for key in brief):
        pass
    figures(
        written=written,
        wrong=wrong,
        lost=lost,
        endless=sum(not TTL - 2 * PATIENCE < ttl <= TTL for ttl in ttls),
        overdue=sum(client.call("exists", key) for key in brief),
    )


main()
