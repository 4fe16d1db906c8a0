"""Threads that do rounds through the death of a server."""

import os
import threading
import traceback

from starter import through_a_death, until

# All servers are well in the first phase, and in the last; between them one dies.
_phase = 0


def now():
    return _phase


def calm_since(then):
    """Whether all servers have been well since this phase."""
    return then == _phase != 1


class Worker(threading.Thread):
    """Does what a generator does between two yields, round after round."""

    def __init__(self, body):
        super().__init__(daemon=True)
        self.body, self.rounds, self.over = body, 0, False

    def run(self):
        try:
            for _ in self.body:
                self.rounds += 1
                if self.over:
                    return
        except BaseException:
            traceback.print_exc()
            os._exit(1)


def work_through_a_death(bodies, rounds, just_before=lambda: None):
    """Lets workers go on until a server has died and all is well again; how long the death kept
    them, in milliseconds. They must do so many rounds before the kill, and as many when all is
    well."""
    global _phase
    workers = [Worker(body) for body in bodies]
    for worker in workers:
        worker.start()

    def go_on(count):
        goals = [(worker, worker.rounds + count) for worker in workers]
        until(
            "%d rounds of each worker" % count,
            lambda: all(worker.rounds >= goal for worker, goal in goals),
        )

    go_on(rounds)
    just_before()
    _phase = 1
    # The first round may have begun before.
    back_ms = through_a_death(lambda: go_on(2))
    _phase = 2
    go_on(rounds)
    for worker in workers:
        worker.over = True
    until("all workers end", lambda: not any(worker.is_alive() for worker in workers))
    return back_ms
