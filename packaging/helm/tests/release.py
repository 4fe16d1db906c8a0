"""A Helm release on the test cluster."""

import json
import tempfile
from pathlib import Path
from typing import Any

import redis

from kubernetes import attempt, create, get, process_of, run, wait

REPOSITORY = Path(__file__).resolve().parents[3]
CHART = str(REPOSITORY / "packaging/helm/holdfast")
# All nodes share one small machine.
DEFAULTS = "image.pullPolicy=Never,resources.requests.cpu=10m,resources.requests.memory=64Mi"


class Release:
    def __init__(self, name: str, values: str, app: str = "holdfast") -> None:
        self.name, self.full_name, self.chart = name, f"{name}-{app}", CHART
        self.selector = f"app.kubernetes.io/instance={name},app.kubernetes.io/name={app},app.kubernetes.io/component=server"
        self.options: dict[str, Any] = {"password": f"secret of {name}"}
        self.values = f"{DEFAULTS},auth.password=secret of {name},{values}"
        self.tls: list[str] = []
        self.volumes = [self.add_volume(pod) for pod in range(12)]
        self.provision(f"{self.full_name}-backup-spool")

    def add_volume(self, pod: int) -> Path:
        return self.provision(f"data-{self.full_name}-{pod}")

    def provision(self, claim: str) -> Path:
        """Stands in for a provisioner of network volumes, and for fsGroup."""
        path = Path(tempfile.mkdtemp(dir="/opt"))
        path.chmod(0o777)
        spec = {
            "capacity": {"storage": "100Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "test",
            "hostPath": {"path": str(path)},
            "claimRef": {"namespace": "default", "name": claim},
        }
        create("v1", "PersistentVolume", {"generateName": f"{self.name}-"}, spec=spec)
        return path

    def command(self, values: str = "") -> list[str]:
        values = f"{self.values},{values}".strip(",")
        return ["helm", "upgrade", "--install", self.name, self.chart, "--set", values, "--timeout", "10m"]

    def apply(self, values: str = "", *options: str) -> None:
        """Installs or upgrades, without waiting for the pods."""
        self.values += f",{values}" if values else ""
        run(*self.command(), *options)

    def remove(self) -> None:
        run("helm", "uninstall", "--ignore-not-found", self.name)
        selector = f"app.kubernetes.io/instance={self.name}"
        run("kubectl", "delete", "deployments,statefulsets,jobs", "--wait=false", "-l", selector)
        run("kubectl", "delete", "pods", "--grace-period=1", "--wait=false", "-l", selector)

    def add_application(self) -> int:
        """Starts the sidecar example on node-0. Returns the PID of its application."""
        text = (REPOSITORY / "examples/kubernetes/sidecar.yaml").read_text(encoding="utf-8")
        text = text.replace("shop-", f"{self.name}-")
        example = json.loads(run("kubectl", "create", "--dry-run=client", "-o", "json", "-f", "-", stdin=text))
        example["metadata"]["labels"] = {"app.kubernetes.io/instance": self.name}
        example["spec"]["template"]["spec"]["nodeName"] = "node-0"
        run("kubectl", "create", "-f", "-", stdin=json.dumps(example))
        run("kubectl", "rollout", "status", f"deployment/{self.name}-application", "--timeout=2m")
        wait("the example's counter", lambda: self.connect().exists("visits"))
        return process_of(get("pods", "-l", f"app={self.name}-application")["items"][0]["metadata"]["name"])

    def pods(self) -> dict[str, str]:
        """The address of each server's pod."""
        return {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in get("pods", "-l", self.selector)["items"]}

    def connect(self, host: str = "", timeout: float = 10, port: int = 6379) -> redis.Redis:
        """To a pod's address, or else to the Service."""
        host = host or f"{self.full_name}.default.svc.cluster.local"
        timeouts = {"socket_timeout": timeout, "socket_connect_timeout": 0.2}
        return redis.Redis(host, port, single_connection_client=True, **timeouts, **self.options)

    def states(self) -> dict[str, dict[str, Any]]:
        return {pod: self.connect(host).info("deployment") for pod, host in self.pods().items()}

    def reports(self) -> dict[str, dict[str, str]]:
        """What each server reports to the manager."""
        script = 'REDISCLI_AUTH=$PEER_PASSWORD holdfast cli -e --user holdfast-peer "$@" DEPLOYMENT REPORT'
        texts = {pod: attempt("kubectl", "exec", pod, "--", "sh", "-c", script, "sh", *self.tls).stdout for pod in self.pods()}
        return {pod: dict(line.split(":", 1) for line in text.splitlines() if ":" in line) for pod, text in texts.items()}

    def primaries(self) -> list[str]:
        return [pod for pod, state in self.states().items() if state["deployment_role"] == "primary"]

    def settle(self) -> None:
        """Waits until the rollout has ended, and the deployment is as declared."""
        run("kubectl", "rollout", "status", f"statefulset/{self.full_name}", "--timeout=5m")
        count = get("statefulset", self.full_name)["spec"]["replicas"]

        def is_settled() -> bool:
            states = [(it["deployment_state"], it["deployment_ready"]) for it in self.states().values()]
            return states == [("ok", 1)] * count

        wait("the deployment is as declared", is_settled)

    def logs(self) -> str:
        pods = run("kubectl", "get", "pods", "-o", "wide")
        return pods + run("kubectl", "logs", "-l", f"app.kubernetes.io/instance={self.name}", "--prefix", "--tail=25", "--ignore-errors")
