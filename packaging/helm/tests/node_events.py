"""What happens to the nodes of a release, and the check of its placement."""

import collections
import time
from concurrent.futures import ThreadPoolExecutor

from kubernetes import NODES, attempt, create, cut_off, get, run, wait
from release import Release

DRAIN = ["kubectl", "drain", "--delete-emptydir-data"]


def is_spread(release: Release) -> bool:
    """Whether every shard is whole, and no node or zone has two of its copies or most of its witnesses."""
    reports = list(release.reports().values())
    _, shards, replicas = map(int, reports[0]["shape"].split())
    primaries = [report for report in reports if report["is_serving"] == "true"]
    for primary in primaries:
        copies = [it for it in reports if it["node"] in primary["copies"].split()]
        witnesses = [it for it in reports if f"{it['witness']}@" in primary["witnesses"]]
        for place in "host", "zone":
            most = max(collections.Counter(it[place] for it in witnesses).values())
            if len({it[place] for it in copies}) != replicas + 1 or 2 * most >= len(witnesses):
                return False
    return len(primaries) == shards


def cut_node(release: Release) -> None:
    """A primary's pod first stays Running, and then Terminating, as after Kubernetes has evicted it."""
    pod = release.primaries()[0]
    node = get("pod", pod)["spec"]["nodeName"]
    with cut_off(f"10.244.{node[-1]}.0/24"):
        run("kubectl", "wait", "--for=condition=Ready=Unknown", f"node/{node}", "--timeout=2m")
        run("kubectl", "delete", "pod", pod, "--wait=false")
        time.sleep(20)
        assert "deletionTimestamp" in get("pod", pod)["metadata"]
    wait("the pod is replaced", lambda: "deletionTimestamp" not in attempt("kubectl", "get", "pod", pod, "-o", "json").stdout)


def drain_two_nodes(release: Release) -> None:
    run("kubectl", "cordon", *NODES[:2])
    with ThreadPoolExecutor() as threads:
        drains = list(threads.map(lambda node: attempt(*DRAIN, "--timeout=30s", node), NODES[:2]))
    assert any(it.returncode and "disruption budget" in it.stderr for it in drains), drains
    status = get("statefulset", release.full_name)["status"]
    assert status["readyReplicas"] == status["replicas"] - 1, status
    run("kubectl", "uncordon", *NODES)


def drain_each_node(release: Release) -> None:
    """Only the disruption budget keeps one drain from following the other too soon."""
    for node in NODES:
        run(*DRAIN, "--timeout=5m", node)
        run("kubectl", "uncordon", node)


def crowd_shard(release: Release) -> None:
    """Moves a replica to the node of its primary, and waits for the manager's exchange."""
    reports = release.reports()
    replica = next(pod for pod, report in reports.items() if report["primary"])
    node = next(it["host"] for it in reports.values() if it["node"] == reports[replica]["primary"])
    run("kubectl", "cordon", *NODES)
    run("kubectl", "delete", "pod", replica, "--wait=false")
    wait("the new pod", lambda: attempt("kubectl", "get", "pod", replica, "-o", "jsonpath={.status.phase}").stdout == "Pending")
    create("v1", "Binding", {"name": replica}, target={"kind": "Node", "name": node})
    run("kubectl", "uncordon", *NODES)
    release.settle()
    assert not is_spread(release)
    wait("the exchange", lambda: is_spread(release))
