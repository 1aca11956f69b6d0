"""Runs etcd and a Kubernetes API server that knows the Prometheus Operator's kinds. It needs no root, and has no controllers.

with control_plane(folder) as api:
    api.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}})
"""

import http.client
import json
import secrets
import ssl
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from servers import eventually, free_port

Object = dict[str, Any]

PROGRAMS = ["etcd", "kube-apiserver", "openssl"]
SERVICE_NETWORK = "10.96.0.0/16"
# The address of the Service `kubernetes`, at which pods reach the API server.
SERVICE_ADDRESS = "10.96.0.1"
OPERATOR_GROUP = "monitoring.coreos.com"
OPERATOR_KINDS = {
    "ServiceMonitor": "v1",
    "PodMonitor": "v1",
    "Probe": "v1",
    "PrometheusRule": "v1",
    "Prometheus": "v1",
    "ScrapeConfig": "v1alpha1",
    "AlertmanagerConfig": "v1alpha1",
}


def plural(kind: str) -> str:
    name = kind.lower()
    if name == "endpoints":
        return name
    return name[:-1] + "ies" if name.endswith("y") else name + ("es" if name.endswith("s") else "s")


def path_of(item: Object) -> str:
    """The URL path of an object. One that belongs to a namespace must name it."""
    version, metadata = item["apiVersion"], item["metadata"]
    namespace = f"/namespaces/{metadata['namespace']}" if "namespace" in metadata else ""
    return f"/{'apis' if '/' in version else 'api'}/{version}{namespace}/{plural(item['kind'])}/{metadata['name']}"


def definition(kind: str) -> Object:
    """A CustomResourceDefinition that accepts any fields. Unlike the operator's own, it validates nothing and fills in no defaults."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    version = {"name": OPERATOR_KINDS[kind], "served": True, "storage": True, "schema": schema, "subresources": {"status": {}}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural(kind)}.{OPERATOR_GROUP}"},
        "spec": {"group": OPERATOR_GROUP, "scope": "Namespaced", "names": {"kind": kind, "plural": plural(kind)}, "versions": [version]},
    }


def operator_object(kind: str, namespace: str, name: str, spec: Object) -> Object:
    version = f"{OPERATOR_GROUP}/{OPERATOR_KINDS[kind]}"
    return {"apiVersion": version, "kind": kind, "metadata": {"namespace": namespace, "name": name}, "spec": spec}


class Authority:
    """A certificate authority, whose certificate is `ca.crt` in its folder."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir(parents=True)
        self.folder = folder
        self.certificate, self.key = self._create("ca", "-subj", "/CN=Test authority", "-addext", "keyUsage=keyCertSign")

    def issue(self, name: str, *hosts: str) -> tuple[Path, Path]:
        """Returns a certificate and its key. Each host starts with `DNS:` or `IP:`."""
        extensions = ["-addext", f"subjectAltName={','.join(hosts)}", "-addext", "basicConstraints=CA:FALSE"]
        return self._create(name, "-subj", f"/CN={name}", "-CA", str(self.certificate), "-CAkey", str(self.key), *extensions)

    def _create(self, name: str, *options: str) -> tuple[Path, Path]:
        certificate, key = self.folder / f"{name}.crt", self.folder / f"{name}.key"
        command = ["openssl", "req", "-x509", "-days", "7", "-noenc", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        subprocess.run([*command, "-out", certificate, "-keyout", key, *options], check=True, capture_output=True)
        return certificate, key


class ControlPlane:
    """The two servers, and an administrator's access to them. `flags` are added to those of the API server."""

    def __init__(self, folder: Path, address: str, flags: list[str]) -> None:
        self.folder, self.address, self.port = folder, address, free_port()
        self.url = f"https://{address}:{self.port}"
        self.authority = Authority(folder / "certificates")
        self.certificate, self.key = self.authority.issue("api", f"IP:{address}", f"IP:{SERVICE_ADDRESS}", "DNS:kubernetes.default.svc")
        self.token = secrets.token_hex(16)
        (folder / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig = self.write_kubeconfig("admin", self.token)
        self._flags = flags
        self._etcd = f"http://127.0.0.1:{free_port()}"
        self._processes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, *command: object) -> None:
        """Starts a process that ends with the control plane. Its output goes to `NAME.log`."""
        with (self.folder / f"{name}.log").open("a") as log:
            self._processes[name] = subprocess.Popen([str(word) for word in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def stop(self, *names: str) -> None:
        """Kills the named processes, or all of them. After SIGTERM, an API server would wait a minute for its watchers."""
        for name in names or reversed(list(self._processes)):
            process = self._processes.pop(name)
            process.kill()
            process.wait()

    def assert_running(self) -> None:
        for name, process in self._processes.items():
            assert process.poll() is None, f"{name} has ended:\n{(self.folder / f'{name}.log').read_text()[-2000:]}"

    def start_etcd(self) -> None:
        peers = f"http://127.0.0.1:{free_port()}"
        clients = [f"--listen-client-urls={self._etcd}", f"--advertise-client-urls={self._etcd}"]
        members = [f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}", f"--initial-cluster=default={peers}"]
        self.start("etcd", "etcd", f"--data-dir={self.folder / 'etcd'}", *clients, *members)

    def start_api_server(self) -> None:
        """After `stop("kube-apiserver")`, this starts it again with the same port and objects."""
        flags = {
            "etcd-servers": self._etcd,
            "bind-address": self.address,
            "advertise-address": self.address,
            "secure-port": self.port,
            # Endpoints may not have a loopback address.
            "endpoint-reconciler-type": "none" if self.address.startswith("127.") else "lease",
            "tls-cert-file": self.certificate,
            "tls-private-key-file": self.key,
            "token-auth-file": self.folder / "tokens.csv",
            "authorization-mode": "RBAC",
            "service-cluster-ip-range": SERVICE_NETWORK,
            "service-account-issuer": "https://kubernetes.default.svc",
            "service-account-key-file": self.certificate,
            "service-account-signing-key-file": self.key,
        }
        self.start("kube-apiserver", "kube-apiserver", *(f"--{name}={value}" for name, value in flags.items()), *self._flags)
        self.wait_for("/readyz")

    def wait_for(self, path: str) -> None:
        def is_served() -> bool:
            self.assert_running()
            return self.ask("GET", path)[0] == 200

        eventually(f"the API server serves {path}", is_served, 300)

    def define(self, *kinds: str) -> None:
        """Installs the definitions of these kinds of the operator."""
        self.apply(*map(definition, kinds))
        for kind in kinds:
            self.wait_for(f"/apis/{OPERATOR_GROUP}/{OPERATOR_KINDS[kind]}/{plural(kind)}")

    def ask(self, method: str, path: str, body: Object | None = None, content_type: str = "application/json") -> tuple[int, bytes]:
        """Sends a request as the administrator. The status is 0 if there is no response."""
        context = ssl.create_default_context(cafile=self.authority.certificate)
        connection = http.client.HTTPSConnection(self.address, self.port, context=context, timeout=60)
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": content_type}
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException) as error:
            return 0, str(error).encode()
        finally:
            connection.close()

    def call(self, method: str, path: str, body: Object | None = None, content_type: str = "application/json") -> Object:
        """Sends a request that has to succeed."""
        status, response = self.ask(method, path, body, content_type)
        assert 200 <= status < 300, (method, path, status, response)
        return dict(json.loads(response))

    def get(self, path: str) -> Object:
        return self.call("GET", path)

    def apply(self, *items: Object) -> None:
        """Creates or updates objects, like `kubectl apply --server-side`."""
        for item in items:
            self.call("PATCH", f"{path_of(item)}?fieldManager=tests&force=true", item, "application/apply-patch+yaml")

    def delete(self, *items: Object) -> None:
        for item in items:
            self.call("DELETE", path_of(item))

    def token_of(self, namespace: str, service_account: str) -> str:
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{service_account}/token"
        return str(self.call("POST", path, {"spec": {"expirationSeconds": 86400}})["status"]["token"])

    def write_kubeconfig(self, name: str, token: str) -> Path:
        path = self.folder / f"{name}.kubeconfig"
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": name}}],
            "clusters": [{"name": "test", "cluster": {"server": self.url, "certificate-authority": str(self.authority.certificate)}}],
            "users": [{"name": name, "user": {"token": token}}],
        }
        path.touch(mode=0o600)
        path.write_text(json.dumps(config))
        return path


@contextmanager
def control_plane(folder: Path, *flags: str, address: str = "127.0.0.1", kinds: Iterable[str] = OPERATOR_KINDS) -> Iterator[ControlPlane]:
    """Starts a control plane in `folder` that defines these of the operator's kinds, and kills it at the end."""
    api = ControlPlane(folder, address, list(flags))
    try:
        api.start_etcd()
        api.start_api_server()
        api.define(*kinds)
        yield api
    finally:
        api.stop()
