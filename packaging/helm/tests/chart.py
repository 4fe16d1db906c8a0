"""chart.py DIRECTORY [TEST ...]: the chart's tests. `run` fills the directory, and starts this next to Kubernetes."""

import collections
import json
import math
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import events
import kubernetes
import node_events
import procedures
from kubernetes import attempt, run, wait
from release import CHART, Release
from writer import Writers

# In seconds. PLANNED limits a single request, and the others the time without a write.
PLANNED, SCALING, FAILURE, ANY = 0.3, 1.0, 2.0, math.inf
BACKUP = "backup.location=/backups,backup.volume.emptyDir.sizeLimit=1Gi"
# These keys exist only for the tests.
PUBLIC_KEY = "age16ysv0xkc9zjth8u9yjt9t5zu9l4e6lzddqn6fze5uq0rrnm6pspqtaf2q8"
SECRET_KEY = "AGE-SECRET-KEY-1NJ2EEZ6GYV3392QWDNSJPQ666DWUXHJFZYM0ZK3LREMQF4ZYE07QFJ6EYC"
too_slow: list[str] = []
Step = tuple[str, float, Callable[[Release], None]]

UPDATES: list[Step] = [("helm upgrade", PLANNED, events.upgrade), ("rollout restart", PLANNED, events.restart)]
FAILURES: list[Step] = [
    ("primary killed and force-deleted", FAILURE, events.force_delete_primary),
    ("primary force-deleted", FAILURE, events.force_delete_running_primary),
    ("primary's network cut", FAILURE, events.cut_primary),
]
VOLUMES: list[Step] = [
    ("all pods deleted", ANY, events.delete_all_pods),
    ("one volume deleted", PLANNED, events.delete_volume),
]


def report(release: Release, name: str, seconds: float, limit: float, more: str = "") -> None:
    print(f"{release.name:<14} {name:<34} {seconds:6.2f} s  {'TOO SLOW' if seconds > limit else 'ok':<8}  {more}")
    too_slow.extend([f"{release.name}: {name}"] * (seconds > limit))


@contextmanager
def installed(release: Release, install: Callable[[Release], None] = Release.apply) -> Iterator[Release]:
    began = time.monotonic()
    install(release)
    try:
        wait("the first write", lambda: release.connect().set("first", 1))
        report(release, "install", time.monotonic() - began, 30)
        release.settle()
        yield release
    except Exception:
        print(release.logs())
        raise
    finally:
        release.remove()


def go_through(release: Release, steps: list[Step], has_sidecar: bool = False) -> None:
    """With a sidecar, the limits apply only to its clients, and those must get no error."""
    clients = [Writers(release), *([Writers(release, release.add_application())] if has_sidecar else [])]
    for name, limit, event in steps:
        began = time.monotonic()
        event(release)
        release.settle()
        for writers in clients:
            gap, longest_request, errors = writers.verify()
            counts = dict(collections.Counter(errors)) or "no errors"
            details = f"{writers.route}: gap {gap:.2f} s, settled after {time.monotonic() - began:.0f} s, {counts}"
            seconds = longest_request if limit == PLANNED else gap
            report(release, name, seconds, limit if writers is clients[-1] else ANY, details)
            assert not (writers.application and errors), details
    for writers in clients:
        writers.is_running = False


def scale(shards: int, replicas: int) -> Step:
    return f"shards {shards}, replicas {replicas}", SCALING, lambda it: events.scale(it, shards, replicas)


def check_backup(release: Release) -> None:
    """The log must reach the present, through all earlier events."""
    now, pod = time.time() * 1000, f"deployment/{release.full_name}-backup"
    backup = ["kubectl", "exec", pod, "--", "holdfast", "backup"]
    wait("the log", lambda: json.loads(run(*backup, "list", "--json", "/backups"))[-1]["until"] > now, 60)
    run(*backup, "verify", "/backups")
    gaps = [line for line in run("kubectl", "logs", pod).splitlines() if "has a gap" in line]
    print(f"{release.name:<14} backup: {len(gaps)} gaps", *gaps, sep="\n")


def replica_set() -> None:
    with installed(Release("set", f"{BACKUP},dashboard.enabled=true,auth.users.app=~app:* +@read")) as release:
        go_through(release, UPDATES + FAILURES + VOLUMES + [scale(1, 3), scale(1, 2)])
        run("helm", "test", release.name)
        check_backup(release)
        assert "http://127.0.0.1:8379/" in run("kubectl", "logs", f"deployment/{release.full_name}-dashboard")
        assert "~app:*" in run("kubectl", "exec", f"{release.full_name}-0", "--", "holdfast", "cli", "ACL", "GETUSER", "app")


def cluster() -> None:
    with installed(Release("cluster", f"{BACKUP},shards=3,replicas=1")) as release:
        go_through(release, UPDATES + FAILURES + VOLUMES + [scale(4, 1), scale(3, 1), scale(3, 2)])
        run("helm", "test", release.name)
        check_backup(release)


def node_failures() -> None:
    cut: Step = ("node cut off", FAILURE, node_events.cut_node)
    crowd: Step = ("two copies on one node", FAILURE, node_events.crowd_shard)
    drains: list[Step] = [
        ("two nodes drained at once", FAILURE, node_events.drain_two_nodes),
        ("each node drained", FAILURE, node_events.drain_each_node),
    ]
    for name, values, steps in ("nodes-set", "shards=1", [cut]), ("nodes-cluster", "shards=3,replicas=1", [cut, crowd]):
        with installed(Release(name, values)) as release:
            assert node_events.is_spread(release), release.reports()
            go_through(release, steps + drains, has_sidecar=True)


def mistakes() -> None:
    steps: list[Step] = [
        ("wrong directive", FAILURE, procedures.upgrade_with_typo),
        ("wrong directive, without hooks", ANY, procedures.upgrade_with_typo_without_hooks),
        ("kubectl scale to one pod", ANY, procedures.scale_with_kubectl),
    ]
    for name, values in ("typo-set", "shards=1"), ("typo-cluster", "shards=3,replicas=1"):
        with installed(Release(name, values)) as release:
            go_through(release, steps)
    run(*"kubectl create secret generic applied --from-literal=password=applied --from-literal=peer-password=peer".split())
    release = Release("applied", "shards=3,replicas=1,auth.existingSecret=applied")
    release.options["password"] = "applied"
    procedures.run_hook_as_argo_cd(release)
    with installed(release, procedures.apply_with_kubectl):
        go_through(release, [("kubectl apply with fewer shards", ANY, procedures.apply_fewer_shards)])


def lost_majority() -> None:
    with installed(Release("lost", "shards=1")) as release:
        began = time.monotonic()
        procedures.recover_from_lost_majority(release)
        report(release, "two volumes lost, and recovered", time.monotonic() - began, ANY)


def platform() -> None:
    """A namespace with a quota, and a user ID that the image does not know, as on OpenShift."""
    run("kubectl", "create", "quota", "test", "--hard=limits.cpu=100")
    limits = "resources.limits.cpu=1,tools.resources.limits.cpu=1"
    values = f'{limits},podSecurityContext.runAsUser=50000,podSecurityContext.runAsGroup=0,config=rename-command CONFIG ""'
    steps: list[Step] = [
        ("reads from replicas", PLANNED, procedures.read_from_replicas),
        ("maintenance notification", PLANNED, procedures.receive_notification),
        ("larger volumes", PLANNED, procedures.grow_volumes),
    ]
    for name, shape, smaller in ("team-set", "replicas=3", scale(1, 2)), ("team-cluster", "shards=3,replicas=1", scale(2, 1)):
        with installed(Release(name, f"{values},{shape}")) as release:
            go_through(release, [*steps, smaller])
            run("helm", "test", release.name)
    run("kubectl", "delete", "quota", "test")


def upgrade_from_release() -> None:
    def upgrade(release: Release) -> None:
        run("helm", "upgrade", release.name, CHART, "--reuse-values", "--set", "image.tag=")

    def roll_back(release: Release) -> None:
        run("helm", "rollback", release.name)

    for name, values in ("old-set", "shards=1"), ("old-cluster", "shards=3,replicas=1"):
        release = Release(name, f"{values},{BACKUP},image.tag=old,config=timeout 0")
        release.chart = f"{sys.argv[1]}/previous-chart"
        with installed(release):
            go_through(release, [("upgrade from 0.4", FAILURE, upgrade), ("rollback to 0.4", FAILURE, roll_back)])


def dependency() -> None:
    """A parent chart has one alias of the chart of 0.3, has to go through 0.4, and ends with two of this chart."""
    with tempfile.TemporaryDirectory() as parent:

        def depend_on(chart: str, *aliases: str) -> None:
            shutil.rmtree(f"{parent}/charts", ignore_errors=True)
            shutil.copytree(chart, f"{parent}/charts/holdfast")
            entries = [{"name": "holdfast", "version": "*", "alias": it, "condition": f"{it}.enabled"} for it in aliases]
            Path(parent, "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": entries}))

        first, second = Release("parent", "shards=1,image.tag=old"), Release("parent", "enabled=true", app="jobs")
        for release, alias in (first, "cache"), (second, "jobs"):
            release.chart, release.values = parent, ",".join(f"{alias}.{it}" for it in release.values.split(","))
        depend_on(f"{sys.argv[1]}/old-chart", "cache")
        with installed(first):
            depend_on(CHART, "cache", "jobs")
            assert "to 0.4.0 first" in attempt(*first.command(second.values)).stderr
            depend_on(f"{sys.argv[1]}/previous-chart", "cache")
            first.apply("cache.nameOverride=holdfast")
            first.settle()
            depend_on(CHART, "cache", "jobs")
            values = f"{second.values},cache.image.tag="
            go_through(first, [("a second alias", PLANNED, lambda it: it.apply(values))])
            second.settle()
            assert second.connect().dbsize() == 0


def without_volumes() -> None:
    """Two releases, of which one is restarted while the other is watched."""
    values = "persistence.enabled=false,auth.password=same"
    removals: list[Step] = [
        ("all pods of a shard deleted", ANY, procedures.delete_shard),
        ("kubectl scale to half", ANY, procedures.scale_without_volumes),
    ]
    releases = [Release("bare-set", values), Release("bare-cluster", f"{values},shards=3,replicas=1")]
    for release in releases:
        release.options["password"] = "same"
    with installed(releases[0]) as first, installed(releases[1]) as second:
        for release, other in (first, second), (second, first):
            other.connect().set(f"only-{other.name}", 1)
            go_through(release, UPDATES + FAILURES[:1] + (removals if release is second else []))
            assert other.connect().exists(f"only-{other.name}") and not release.connect().exists(f"only-{other.name}")
        for release in first, second:
            events.delete_all_pods(release)
        for release in first, second:
            release.settle()
            assert release.connect().set("again", 1)
        assert len({state["deployment_id"] for it in releases for state in it.states().values()}) == 2


def rotation() -> None:
    for name, values in ("tls-set", "shards=1"), ("tls-cluster", "shards=2,replicas=1"):
        with tempfile.TemporaryDirectory() as authority:
            run(*f"openssl req -x509 -nodes -subj /CN=CA -keyout {authority}/ca.key -out {authority}/ca.crt".split())
            release = Release(name, f"{values},{BACKUP},tls.secret={name}-tls")
            release.options |= {"ssl": True, "ssl_ca_certs": f"{authority}/ca.crt"}
            release.tls = ["--tls", "--cacert", "/tls/ca.crt"]
            events.issue_certificate(release, authority, 1)
            with installed(release):
                certificate = ("new certificate", PLANNED, lambda it, at=authority: events.rotate_certificate(it, at))
                go_through(release, [certificate, ("new password", PLANNED, events.rotate_password)])
                run("helm", "test", release.name)
                check_backup(release)


def backups() -> None:
    """The encrypted log outlasts the deletion of all pods, including its own, and passes the scheduled rehearsal."""

    def delete_everything(release: Release) -> None:
        run("kubectl", "delete", "pods", "--wait=false", "-l", f"app.kubernetes.io/instance={release.name},app.kubernetes.io/component=backup")
        events.delete_all_pods(release)

    run("kubectl", "create", "secret", "generic", "keys", f"--from-literal=identity={SECRET_KEY}")
    for name, shape in ("saved-set", "shards=1"), ("saved-cluster", "shards=3,replicas=1"):
        directory = Path(tempfile.mkdtemp(dir="/opt"))
        directory.chmod(0o777)
        values = f"backup.location=/backups,backup.volume.hostPath.path={directory},backup.recipients[0]={PUBLIC_KEY}"
        values += ",backup.rehearsal.schedule=@yearly,backup.rehearsal.existingSecret=keys"
        with installed(Release(name, f"{shape},{values}")) as release:
            wait("a backup", lambda at=directory: any(at.glob("manifests/*.json")), 120)
            go_through(release, [UPDATES[1], ("all pods deleted", ANY, delete_everything)])
            run("kubectl", "rollout", "status", f"deployment/{release.full_name}-backup", "--timeout=3m")
            check_backup(release)
            assert len(list(directory.glob("manifests/*.json"))) == 1, "the log has a gap"
            run("kubectl", "create", "job", name, f"--from=cronjob/{release.full_name}-rehearsal")
            run("kubectl", "wait", "--for=condition=Complete", f"job/{name}", "--timeout=2m")
            print(run("kubectl", "logs", f"job/{name}"))
            assert json.loads((directory / "checks/rehearsal.json").read_text(encoding="utf-8"))["seconds"] > 0


def is_in_aof(release: Release, job: str) -> bool:
    aof = b"".join(path.read_bytes() for path in release.volumes[0].glob("appendonlydir/*.incr.aof"))
    return f'"argsrepr": "({job},)"'.encode() in aof


@contextmanager
def log_directory() -> Iterator[str]:
    """After a failure, prints what its programs have logged besides their jobs."""
    with tempfile.TemporaryDirectory() as directory:
        try:
            yield directory
        except AssertionError:
            for path in Path(directory).iterdir():
                print(re.sub(r"(queued|done) \d+\n", "", path.read_text(encoding="utf-8")))
            raise


def job_queues() -> None:
    here = Path(__file__).parent
    programs = [
        ("BullMQ", f"node {here}/jobs.js"),
        ("Celery", f"{sys.executable} {here}/jobs.py"),
        ("Celery", f"{sys.executable} -m celery --app jobs --quiet worker --concurrency 2"),
    ]
    with installed(Release("jobs", "shards=1")) as release, log_directory() as directory:
        host = f"{release.full_name}.default.svc.cluster.local"
        environment = os.environ | {"HOST": host, "REDISCLI_AUTH": release.options["password"]}
        processes = []
        for name, command in programs:
            with open(Path(directory, name), "a", encoding="utf-8") as log:
                processes.append(subprocess.Popen(command.split(), stdin=subprocess.PIPE, stdout=log, stderr=log, env=environment))

        def jobs(name: str, state: str) -> set[str]:
            return set(re.findall(rf"{state} (\d+)\n", Path(directory, name).read_text(encoding="utf-8")))

        for event in None, *[events.upgrade] * 10, events.force_delete_primary:
            event and event(release)
            release.settle()
            for name in "BullMQ", "Celery":
                count = len(jobs(name, "done"))
                wait(f"{name} works", lambda it=name, count=count: len(jobs(it, "done")) > count + 20)
                # Celery pops a job and then records it. A crash in between loses that job, as on Redis.
                in_doubt = int(name == "Celery" and event is events.force_delete_primary)
                queued = jobs(name, "queued")
                wait(f"{name}'s jobs are done", lambda it=name, n=in_doubt, due=queued: len(due - jobs(it, "done")) <= n)
                # The remaining job may still be on its way to the worker, and to the AOF of that server.
                wait("its write", lambda it=name, due=queued: all(is_in_aof(release, job) for job in due - jobs(it, "done")))
                missing = queued - jobs(name, "done")
                print(f"{release.name:<14} {name}: {len(queued - missing)} of {len(queued)} jobs are done")
        for process in processes:
            process.terminate()


def main() -> None:
    suites = [replica_set, cluster, node_failures, mistakes, platform, upgrade_from_release, dependency]
    tests = {it.__name__: it for it in (*suites, without_volumes, backups, rotation, job_queues, lost_majority)}
    if unknown := set(sys.argv[2:]) - set(tests):
        sys.exit(f"there is no test {unknown.pop()}; choose from {', '.join(tests)}")
    kubernetes.prepare([f"{sys.argv[1]}/{name}.tar" for name in ("new", "old")])
    for name in sys.argv[2:] or tests:
        tests[name]()
    sys.exit(f"too slow: {'; '.join(too_slow)}" if too_slow else 0)


if __name__ == "__main__":
    main()
