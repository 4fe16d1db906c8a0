"""Clients that write through a release's Service or a sidecar proxy, and know what was acknowledged."""

import ctypes
import itertools
import threading
import time

import redis

from kubernetes import wait
from release import Release

# Each shard of three or four has one of these tags.
TAGS = ["{b}", "{c}", "{d}", "{a}"]
POPULATION = [f"key:{number}" for number in range(20_000)]
# Above the lease, as the manual advises. A sidecar's client needs no timeout.
TIMEOUT, SIDECAR_TIMEOUT = 1.3, 60


class Writers:
    def __init__(self, release: Release, application: int | None = None) -> None:
        """With the PID of an application, the clients run in its pod and use its sidecar."""
        self.release, self.application, self.is_running = release, application, True
        self.route = "sidecar" if application else "Service"
        keys = [tag + self.route for tag in TAGS]
        release.connect().mset(dict.fromkeys(POPULATION, "value"))
        self.acknowledged: dict[str, list[int]] = {key: [] for key in keys}
        self.last_success = dict.fromkeys(keys, time.monotonic())
        # The longest time between two acknowledged writes, and the longest request.
        self.gap = self.wait = 0.0
        self.errors: list[str] = []
        for key in keys:
            threading.Thread(target=self.write, args=[key], daemon=True).start()

    def connect(self) -> redis.Redis:
        if not self.application:
            return self.release.connect(timeout=TIMEOUT)
        with open(f"/proc/{self.application}/ns/net", "rb") as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
        return self.release.connect("127.0.0.1", SIDECAR_TIMEOUT)

    def write(self, key: str) -> None:
        client = None
        for number in itertools.takewhile(lambda _: self.is_running, itertools.count()):
            try:
                if not client or client.get_connection_kwargs()["password"] != self.release.options["password"]:
                    client = self.connect()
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
        """Checks that nothing is lost or repeated. Returns the gap, the wait and the errors since the last call."""
        now = time.monotonic()
        wait("all keys are written", lambda: min(self.last_success.values()) > now)
        result = self.gap, self.wait, self.errors
        self.gap, self.wait, self.errors = 0.0, 0.0, []
        client = self.release.connect()
        assert client.exists(*POPULATION) == len(POPULATION), "keys are missing"
        for key, numbers in self.acknowledged.items():
            acknowledged, stored = set(numbers), list(map(int, client.lrange(key, 0, -1)))
            assert acknowledged <= set(stored), f"{key} has lost {sorted(acknowledged - set(stored))}"
            assert len(stored) == len(set(stored)), f"{key} has a write twice"
        return result
