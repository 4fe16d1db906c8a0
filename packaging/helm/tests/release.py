"""A Helm release on the test node."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis

CHART = str(Path(__file__).resolve().parent.parent / "holdfast")
# All pods share one small node.
DEFAULTS = "image.pullPolicy=Never,resources.requests.cpu=10m,resources.requests.memory=64Mi"


def run(*command: str, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=900, check=False)
    if result.returncode:
        raise AssertionError(f"{' '.join(command)}: {result.stdout}{result.stderr}")
    return result.stdout


def wait(what: str, holds: Callable[[], object], seconds: float = 240) -> None:
    """Polls a condition, which may fail to reach the servers meanwhile."""
    deadline, error = time.monotonic() + seconds, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except (redis.RedisError, KeyError) as caught:
            error = caught
        time.sleep(0.5)
    raise AssertionError(f"not within {seconds} s: {what} ({error!r})")


class Release:
    def __init__(self, name: str, values: str) -> None:
        self.name, self.full_name = name, f"{name}-holdfast"
        self.selector = f"app.kubernetes.io/instance={name},app.kubernetes.io/component=server"
        self.options: dict[str, Any] = {"password": f"secret of {name}"}
        self.values = f"{DEFAULTS},auth.password=secret of {name},{values}"
        self.tls: list[str] = []
        self.volumes = [self.add_volume(pod) for pod in range(12)]

    def add_volume(self, pod: int) -> Path:
        """Stands in for a provisioner."""
        path = Path(tempfile.mkdtemp(dir="/var/lib"))
        os.chown(path, 999, 999)
        spec = {
            "capacity": {"storage": "8Gi"},
            "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": str(path)},
            "claimRef": {"namespace": "default", "name": f"data-{self.full_name}-{pod}"},
        }
        metadata = {"generateName": f"{self.name}-"}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
        run("kubectl", "create", "-f", "-", stdin=json.dumps(volume))
        return path

    def apply(self, values: str = "") -> None:
        """Installs or upgrades, without waiting for the pods."""
        self.values += f",{values}" if values else ""
        run("helm", "upgrade", "--install", self.name, CHART, "--set", self.values, "--timeout", "10m")

    def remove(self) -> None:
        run("helm", "uninstall", self.name)
        run("kubectl", "delete", "pods", "--grace-period=1", "--wait=false", "-l", f"app.kubernetes.io/instance={self.name}")

    def pods(self) -> dict[str, str]:
        """The address of each server's pod."""
        pods = json.loads(run("kubectl", "get", "pods", "-l", self.selector, "-o", "json"))["items"]
        return {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in pods}

    def connect(self, host: str = "", timeout: float = 10) -> redis.Redis:
        """To a pod's address, or else to the Service."""
        host = host or f"{self.full_name}.default.svc.cluster.local"
        timeouts = {"socket_timeout": timeout, "socket_connect_timeout": 0.2}
        return redis.Redis(host, single_connection_client=True, **timeouts, **self.options)

    def states(self) -> dict[str, dict[str, Any]]:
        return {pod: self.connect(host).info("deployment") for pod, host in self.pods().items()}

    def primaries(self) -> list[str]:
        return [pod for pod, state in self.states().items() if state["deployment_role"] == "primary"]

    def settle(self) -> None:
        """Waits until the rollout has ended, and the deployment is as declared."""
        run("kubectl", "rollout", "status", f"statefulset/{self.full_name}", "--timeout=10m")
        count = int(run("kubectl", "get", "statefulset", self.full_name, "-o", "jsonpath={.spec.replicas}"))

        def is_settled() -> bool:
            states = [(it["deployment_state"], it["deployment_ready"]) for it in self.states().values()]
            return states == [("ok", 1)] * count

        wait("the deployment is as declared", is_settled)

    def logs(self) -> str:
        return run("kubectl", "logs", "-l", self.selector, "--prefix", "--tail=25", "--ignore-errors")
