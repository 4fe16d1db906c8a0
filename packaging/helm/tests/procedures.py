"""An operator's mistakes, and the procedures of docs/start/kubernetes.md."""

import os
import signal

import redis

from events import delete_with_volumes
from kubernetes import attempt, get, process_of, run, wait
from release import CHART, Release

TYPO = "config=maxmemory-polcy noeviction"


def upgrade_with_typo(release: Release) -> None:
    """The hook refuses it, so even a pod that is deleted returns with the old configuration."""
    refused = attempt(*release.command(TYPO))
    assert refused.returncode and "maxmemory-polcy" in refused.stdout + refused.stderr, refused
    assert "cannot rename" in attempt(*release.command("fullnameOverride=other")).stderr
    run("kubectl", "delete", "pod", f"{release.full_name}-1")


def upgrade_with_typo_without_hooks(release: Release) -> None:
    def restarts(pod: str) -> int:
        return int(attempt("kubectl", "get", "pod", pod, "-o", "jsonpath={..restartCount}").stdout or 0)

    pods = sorted(release.pods())
    run(*release.command(TYPO), "--no-hooks")
    # By then, the kubelets would have delivered a shared configuration to the old pods.
    wait("the last pod crashes", lambda: restarts(pods[-1]) >= 2)
    os.kill(process_of(pods[0]), signal.SIGKILL)
    wait("the old pod restarts", lambda: restarts(pods[0]) == 1)
    wait("it has caught up", lambda: release.connect(release.pods()[pods[0]]).info("deployment")["deployment_ready"], 60)
    release.apply()


def kill_removed_pods(release: Release, remaining: int) -> None:
    """As Kubernetes does after ten minutes, if the deployment still needs them."""
    removed = [pod for pod in release.pods() if int(pod.rsplit("-", 1)[1]) >= remaining]
    if removed:
        run("kubectl", "delete", "pods", "--grace-period=1", "--ignore-not-found", *removed)


def scale_with_kubectl(release: Release) -> None:
    """Only the first pod remains, and says what it waits for."""
    run("kubectl", "scale", f"statefulset/{release.full_name}", "--replicas=1")
    kill_removed_pods(release, 1)
    client = release.connect(release.pods()[f"{release.full_name}-0"])
    wait("the advice", lambda: "start them again" in str(client.info("deployment")["deployment_step"]), 90)
    release.apply("", "--force-conflicts")


def recover_from_lost_majority(release: Release) -> None:
    """Two of three pods lose their volumes. The rest is "Witnesses lost" in docs/operate/outages.md."""
    survivor, *lost = sorted(release.pods())
    for pod in lost:
        os.kill(process_of(pod), signal.SIGSTOP)
    delete_with_volumes(release, lost, "--grace-period=1")

    def tool(pod: str, line: str) -> list[str]:
        return ["kubectl", "exec", pod, "--", "holdfast", *line.split()]

    recover = tool(survivor, "lossless recover --witnesses-lost --yes 127.0.0.1:6379")
    wait("the new pods have joined", lambda: all(release.states()[pod]["deployment_role"] == "spare" for pod in lost), 60)
    for pod in survivor, *lost:
        wait("it doubts its users", lambda it=pod: "cannot verify" in attempt(*tool(it, "cli ACL USERS")).stdout, 60)
    assert "lossless trust" in attempt(*recover).stderr
    for pod in survivor, *lost:
        assert "trusts its users" in run(*tool(pod, "lossless trust 127.0.0.1:6379"))
    run(*recover)
    release.settle()
    assert release.connect().get("first") == b"1"


def scale_without_volumes(release: Release) -> None:
    """Half of the pods remain, and get the data of the others."""
    name, count = f"statefulset/{release.full_name}", len(release.pods())
    run("kubectl", "scale", name, f"--replicas={count // 2}")
    wait("the pods are gone", lambda: len(release.pods()) == count // 2, 120)
    run("kubectl", "scale", name, f"--replicas={count}")


def delete_shard(release: Release) -> None:
    reports = release.reports()
    shard = next(iter(reports.values()))["shard"]
    pods = [pod for pod, report in reports.items() if report["shard"] == shard]
    old = {reports[pod]["run"] for pod in pods}
    run("kubectl", "delete", "pods", "--wait=false", *pods)
    wait("new pods", lambda: not old & {report["run"] for report in release.reports().values()}, 120)


def apply_with_kubectl(release: Release, values: str = "") -> None:
    release.values += f",{values}" if values else ""
    text = run("helm", "template", release.name, CHART, "--set", release.values, "--skip-tests", "--no-hooks")
    run("kubectl", "apply", "-f", "-", stdin=text)


def run_hook_as_argo_cd(release: Release) -> None:
    """Argo CD runs the hooks of an upgrade before the first installation too."""
    text = run("helm", "template", release.name, CHART, "--set", release.values, "--skip-tests", "--show-only", "templates/hooks.yaml")
    job = run("kubectl", "create", "-o", "name", "-f", "-", stdin=text).strip()
    run("kubectl", "wait", "--for=condition=Complete", job, "--timeout=1m")


def apply_fewer_shards(release: Release) -> None:
    """The last pods stop before their data has moved, and then return for as long as that takes."""
    name, count = f"statefulset/{release.full_name}", len(release.pods())
    apply_with_kubectl(release, "shards=2")
    kill_removed_pods(release, 4)
    wait("the pods are gone", lambda: len(release.pods()) == 4)
    run("kubectl", "scale", name, f"--replicas={count}")
    release.settle()
    apply_with_kubectl(release)
    wait("the spares are gone", lambda: len(release.pods()) == 4)


def grow_volumes(release: Release) -> None:
    refused = attempt(*release.command("persistence.size=16Gi"))
    assert "Grow the volumes" in refused.stderr, refused
    before = release.pods()
    for pod in before:
        run("kubectl", "patch", "pvc", f"data-{pod}", "-p", '{"spec": {"resources": {"requests": {"storage": "16Gi"}}}}')
    run("kubectl", "delete", "statefulset", release.full_name, "--cascade=orphan")
    release.apply("persistence.size=16Gi")
    release.settle()
    assert release.pods() == before
    assert "16Gi" in str(get("statefulset", release.full_name)["spec"]["volumeClaimTemplates"])


def read_from_replicas(release: Release) -> None:
    def served() -> int:
        replicas = [host for pod, host in release.pods().items() if pod not in release.primaries()]
        return sum(release.connect(host).info("commandstats").get("cmdstat_strlen", {}).get("calls", 0) for host in replicas)

    host = f"{release.full_name}-read.default.svc.cluster.local"
    wait("a read on a replica", lambda: release.connect(host, port=6381).strlen("key:1") == 5 and served(), 60)


def receive_notification(release: Release) -> None:
    """A client of a stopping pod is sent to the Service."""
    pod, host = next(it for it in release.pods().items() if it[0] not in release.primaries())
    connection = redis.Connection(host, 6380, socket_timeout=30, protocol=3, lib_name=None, **release.options)
    connection.send_command("CLIENT", "MAINT_NOTIFICATIONS", "ON")
    connection.read_response()
    run("kubectl", "delete", "pod", pod, "--wait=false")
    notification = connection._sock.recv(1000)
    assert b"MOVING" in notification and f"{release.full_name}.default.svc.cluster.local:6379".encode() in notification, notification
    connection.disconnect()
    wait("the new pod", lambda: release.pods()[pod] != host)
