"""What happens to a release. Each event returns once it has been started."""

import os
import shutil
import signal
import tempfile
import time

from kubernetes import cut_off, process_of, run, wait
from release import Release


def upgrade(release: Release) -> None:
    release.apply(f"config=slowlog-max-len {int(time.time()) % 1000}")


def restart(release: Release) -> None:
    run("kubectl", "rollout", "restart", f"statefulset/{release.full_name}")


def force_delete_primary(release: Release) -> None:
    """The kubelet still sends SIGTERM to such a pod, so its process is killed first."""
    pod = release.primaries()[0]
    os.kill(process_of(pod), signal.SIGKILL)
    run("kubectl", "delete", "pod", pod, "--force", "--grace-period=0")


def force_delete_running_primary(release: Release) -> None:
    """Its successor starts on the same volume while it is still running."""
    run("kubectl", "delete", "pod", release.primaries()[0], "--force", "--grace-period=0")


def cut_primary(release: Release) -> None:
    with cut_off(release.pods()[release.primaries()[0]]):
        time.sleep(8)


def delete_all_pods(release: Release) -> None:
    def pod_ids() -> set[str]:
        return set(run("kubectl", "get", "pods", "-l", release.selector, "-o", "jsonpath={..metadata.uid}").split())

    # kubectl can wait forever for a pod that has been recreated.
    old = pod_ids()
    run("kubectl", "delete", "pods", "-l", release.selector, "--wait=false")
    wait("the pods are gone", lambda: not old & pod_ids())


def delete_volume(release: Release) -> None:
    delete_with_volumes(release, release.primaries()[:1])


def delete_with_volumes(release: Release, pods: list[str], *options: str) -> None:
    old = []
    for pod in pods:
        index = int(pod.rsplit("-", 1)[1])
        old.append(release.volumes[index])
        release.volumes[index] = release.add_volume(index)
        run("kubectl", "delete", "pvc", f"data-{pod}", "--wait=false")
    run("kubectl", "delete", "pods", *options, *pods)
    for path in old:
        shutil.rmtree(path)


def scale(release: Release, shards: int, replicas: int) -> None:
    release.apply(f"shards={shards},replicas={replicas}")
    release.settle()
    roles = sorted(state["deployment_role"] for state in release.states().values())
    assert roles == ["primary"] * shards + ["replica"] * shards * replicas, roles


def rotate_password(release: Release) -> None:
    old = release.options["password"]
    release.apply(f"auth.password=new,auth.previousPassword={old}")
    release.settle()
    release.options["password"] = "new"
    release.apply("auth.previousPassword=")
    release.settle()
    for pod in release.pods():
        reply = run("kubectl", "exec", pod, "--", "holdfast", "cli", *release.tls, "AUTH", old)
        assert "WRONGPASS" in reply, reply


def issue_certificate(release: Release, authority: str, serial: int) -> None:
    """Creates or replaces the TLS Secret."""
    with tempfile.TemporaryDirectory() as directory:
        request = f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node
            -CA {authority}/ca.crt -CAkey {authority}/ca.key -set_serial {serial}
            -addext basicConstraints=CA:FALSE -keyout {directory}/tls.key -out {directory}/tls.crt"""
        run(*request.split())
        shutil.copy(f"{authority}/ca.crt", directory)
        create = f"kubectl create secret generic {release.name}-tls --from-file={directory} --dry-run=client -o json"
        run("kubectl", "apply", "-f", "-", stdin=run(*create.split()))


def rotate_certificate(release: Release, authority: str) -> None:
    issue_certificate(release, authority, 77)
    for host in release.pods().values():
        client = release.connect(host)
        wait("the new certificate", lambda it=client: it.info()["tls_server_cert_serial"] == "4D")
