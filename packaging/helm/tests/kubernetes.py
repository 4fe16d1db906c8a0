"""The test cluster that `nodes` has started."""

import json
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import redis

# The servers run on these nodes, and the clients on node-0.
NODES = ["node-1", "node-2", "node-3"]


def attempt(*command: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, input=stdin, text=True, capture_output=True, timeout=900, check=False)


def run(*command: str, stdin: str = "") -> str:
    result = attempt(*command, stdin=stdin)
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


def get(*words: str) -> Any:
    return json.loads(run("kubectl", "get", *words, "-o", "json"))


def create(version: str, kind: str, metadata: dict[str, Any], **fields: Any) -> None:
    text = json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **fields})
    run("kubectl", "create", "-f", "-", stdin=text)


def containerd(node: str, *words: str) -> str:
    return run("ctr", "--address", f"/opt/{node}/run/containerd/containerd.sock", "-n", "k8s.io", *words)


def process_of(pod: str) -> int:
    """The PID of a pod's first container."""
    found = get("pod", pod)
    container = found["status"]["containerStatuses"][0]["containerID"].split("//")[1]
    tasks = (line.split() for line in containerd(found["spec"]["nodeName"], "tasks", "list").splitlines())
    return next(int(task[1]) for task in tasks if task[0] == container)


def prepare(images: list[str]) -> None:
    for node in "node-0", *NODES:
        for image in images:
            containerd(node, "images", "import", image)
    metadata = {"name": "test", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    create("storage.k8s.io/v1", "StorageClass", metadata, provisioner="example.com/test", allowVolumeExpansion=True)


@contextmanager
def cut_off(network: str) -> Iterator[None]:
    """The router silently drops the packets from and to these addresses."""
    chains = [("prerouting", "saddr"), ("postrouting", "daddr")]
    rules = "".join(f"chain {hook} {{ type filter hook {hook} priority 0; ip {end} {network} drop; }}\n" for hook, end in chains)
    run("nft", "-f", "-", stdin=f"table ip cut {{\n{rules}}}")
    try:
        yield
    finally:
        run("nft", "delete", "table", "ip", "cut")
