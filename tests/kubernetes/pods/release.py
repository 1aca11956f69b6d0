"""Operates a Helm release named `pharos`, as the manual says."""

import base64
import json
import subprocess
from pathlib import Path

from cluster import BUCKET, WAIT_SECONDS_MAX, wait_until
from control_plane import ControlPlane, Object

CHART = Path("deploy/helm/pharos").resolve()
NODES = "app.kubernetes.io/name=pharos"
TIMEOUT = f"--timeout={WAIT_SECONDS_MAX}s"


class Release:
    """A release in a new namespace that enforces the strictest rules for pods."""

    def __init__(self, api: ControlPlane, namespace: str) -> None:
        self.api, self.namespace = api, namespace
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        api.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace, "labels": labels}})

    def attempt(self, program: str, *arguments: object, text: str = "") -> subprocess.CompletedProcess[str]:
        command = [program, f"--kubeconfig={self.api.kubeconfig}", f"--namespace={self.namespace}", *map(str, arguments)]
        return subprocess.run(command, input=text, capture_output=True, text=True, timeout=3 * WAIT_SECONDS_MAX)

    def run(self, program: str, *arguments: object, text: str = "") -> str:
        done = self.attempt(program, *arguments, text=text)
        assert done.returncode == 0, f"{done.args}\n{done.stderr}\n{self.attempt('kubectl', 'get', 'pods').stdout}"
        return done.stdout

    def kubectl(self, *arguments: object) -> str:
        return self.run("kubectl", *arguments)

    def install(self, chart: Path, tag: str, **values: object) -> None:
        required = {"image": {"tag": tag, "pullPolicy": "Never"}, "objectStore": {"url": f"s3://test/{self.namespace}", **BUCKET}}
        self.run("helm", "install", "pharos", chart, "--values=-", "--wait", TIMEOUT, text=json.dumps(required | values))
        self.wait_for_rollout()

    def upgrade(self, **values: object) -> None:
        """Upgrades to this tree's chart, and changes only these values."""
        self.run("helm", "upgrade", "pharos", CHART, "--reuse-values", "--values=-", "--wait", TIMEOUT, text=json.dumps(values))
        self.wait_for_rollout()

    def history(self) -> list[Object]:
        return list(json.loads(self.run("helm", "history", "pharos", "--output=json")))

    def deployed_revision(self) -> int:
        return int(max(entry["revision"] for entry in self.history() if entry["status"] == "deployed"))

    def create_secret(self, name: str, files: dict[str, str]) -> None:
        self.api.apply({"apiVersion": "v1", "kind": "Secret", "metadata": {"namespace": self.namespace, "name": name}, "stringData": files})

    def create_certificate(self, host: str) -> str:
        """Creates a Secret as cert-manager would, and returns its name."""
        certificate, key = self.api.authority.issue(host, f"DNS:{host}")
        files = {"tls.crt": certificate, "tls.key": key, "ca.crt": self.api.authority.certificate}
        self.create_secret("web", {name: file.read_text() for name, file in files.items()})
        return "web"

    def generated_token(self) -> str:
        secret = self.api.get(f"/api/v1/namespaces/{self.namespace}/secrets/pharos-operator-token")
        return base64.b64decode(secret["data"]["token"]).decode()

    def service_address(self) -> str:
        return str(self.api.get(f"/api/v1/namespaces/{self.namespace}/services/pharos")["spec"]["clusterIP"])

    def pods(self) -> dict[str, Object]:
        found = self.api.get(f"/api/v1/namespaces/{self.namespace}/pods?labelSelector={NODES}")["items"]
        return {pod["metadata"]["name"]: pod for pod in found}

    def pod_uids(self) -> set[str]:
        return {pod["metadata"]["uid"] for pod in self.pods().values()}

    def wait_for_rollout(self) -> None:
        """Waits until all pods are up to date and available. None of their containers may have crashed."""

        def is_done() -> bool:
            found = self.api.get(f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/pharos")
            status, pods = found["status"], self.pods().values()
            for container in (container for pod in pods for container in pod["status"].get("containerStatuses", [])):
                assert container["restartCount"] == 0, container
            counts = {len(pods), status.get("updatedReplicas"), status.get("availableReplicas")}
            is_stopping = any("deletionTimestamp" in pod["metadata"] for pod in pods)
            is_observed = status.get("observedGeneration") == found["metadata"]["generation"]
            return is_observed and not is_stopping and counts == {found["spec"]["replicas"]}

        wait_until("all pods are up to date and available", is_done)

    def remove(self) -> None:
        """Kills the pods first, because without a successor most would wait for their permission to stop."""
        self.kubectl("delete", "statefulset", "pharos", "--cascade=orphan")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        self.run("helm", "uninstall", "pharos")
