"""Clients that write through a release's Service, and know what was acknowledged."""

import itertools
import threading
import time

import redis

from release import Release, wait

# Each shard of three or four has one of these keys.
KEYS = ["{b}log", "{c}log", "{d}log", "{a}log"]
POPULATION = [f"key:{number}" for number in range(20_000)]
# Above the lease, as the manual advises.
TIMEOUT = 1.3


class Writers:
    def __init__(self, release: Release) -> None:
        self.release, self.is_running = release, True
        release.connect().mset(dict.fromkeys(POPULATION, "value"))
        self.acknowledged: dict[str, list[int]] = {key: [] for key in KEYS}
        self.last_success = dict.fromkeys(KEYS, time.monotonic())
        # The longest time between two acknowledged writes, and the longest request.
        self.gap = self.wait = 0.0
        self.errors: list[str] = []
        for key in KEYS:
            threading.Thread(target=self.write, args=[key], daemon=True).start()

    def write(self, key: str) -> None:
        client = None
        for number in itertools.takewhile(lambda _: self.is_running, itertools.count()):
            try:
                if not client or client.get_connection_kwargs()["password"] != self.release.options["password"]:
                    client = self.release.connect(timeout=TIMEOUT)
                began = time.monotonic()
                client.rpush(key, number)
                now = time.monotonic()
                self.acknowledged[key].append(number)
                self.gap, self.wait = max(self.gap, now - self.last_success[key]), max(self.wait, now - began)
                self.last_success[key] = now
            except redis.RedisError as error:
                self.errors.append(str(error) if isinstance(error, redis.ResponseError) else type(error).__name__)
                client = None
            time.sleep(0.03)

    def verify(self) -> tuple[float, float, list[str]]:
        """Checks that nothing is lost. Returns the gap, the wait and the errors since the last call."""
        now = time.monotonic()
        wait("all keys are written", lambda: min(self.last_success.values()) > now)
        result = self.gap, self.wait, self.errors
        self.gap, self.wait, self.errors = 0.0, 0.0, []
        client = self.release.connect()
        assert client.exists(*POPULATION) == len(POPULATION), "keys are missing"
        for key, numbers in self.acknowledged.items():
            lost = set(numbers) - set(map(int, client.lrange(key, 0, -1)))
            assert not lost, f"{key} has lost {sorted(lost)}"
        return result
