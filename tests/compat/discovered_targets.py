"""Lets three nodes with one partition discover many targets. A mock on loopback is the discovery service and every target."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from servers import Server, Servers, eventually, free_port

LABELS = 23
SCRAPED = "prometheus_target_scrape_pool_targets"
ELSEWHERE = "pharos_target_scrape_pool_targets_elsewhere"


class Handler(BaseHTTPRequestHandler):
    server: "Service"

    def do_GET(self) -> None:
        if "watch=" in self.path:
            self.server.ended.wait()
            return
        body = self.server.bodies.get(self.path.partition("?")[0], b"")
        self.send_response(200)
        self.send_header("Content-Type", "application/json" if body else "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Service(ThreadingHTTPServer):
    """Lists `count` targets for HTTP discovery, and as many pods for Kubernetes discovery."""

    def __init__(self, count: int) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.ended = threading.Event()
        groups = [{"targets": [self.address], "labels": labels_of(number)} for number in range(count)]
        pods = {"metadata": {"resourceVersion": "1"}, "items": [self.pod(number) for number in range(count)]}
        self.bodies = {"/targets": json.dumps(groups).encode(), "/api/v1/pods": json.dumps(pods).encode()}

    def pod(self, number: int) -> dict[str, Any]:
        labels = dict(list(labels_of(number).items())[:5])
        container = {"name": "app", "image": "registry.example/app:1.0", "ports": [{"name": "metrics", "containerPort": self.server_port}]}
        return {
            "metadata": {"name": f"app-{number}", "namespace": "default", "uid": f"{number:036}", "labels": labels},
            "spec": {"nodeName": f"node-{number // 50}", "containers": [container]},
            "status": {"phase": "Running", "podIP": "127.0.0.1", "hostIP": "127.0.0.1"},
        }

    def jobs(self, kind: str) -> list[dict[str, Any]]:
        if kind == "http":
            return [{"job_name": "kept", "http_sd_configs": [{"url": f"http://{self.address}/targets", "refresh_interval": "1h"}]}]

        # As with the Prometheus Operator, several jobs find each pod, and all but one drop it.
        discovery = {"kubernetes_sd_configs": [{"role": "pod", "api_server": f"http://{self.address}"}]}
        kept = {"job_name": "kept", **discovery, "relabel_configs": [{"action": "labelmap", "regex": "__meta_kubernetes_pod_label_(.+)"}]}
        return [kept, *({"job_name": f"dropped-{number}", **discovery, "relabel_configs": [{"action": "drop"}]} for number in range(9))]


def labels_of(number: int) -> dict[str, str]:
    return {"instance": f"host-{number}:9100", **{f"label_{label}": f"value-{label}-{number}" for label in range(1, LABELS)}}


@contextmanager
def serving(count: int) -> Iterator[Service]:
    with Service(count) as service:
        threading.Thread(target=service.serve_forever, daemon=True).start()
        try:
            yield service
        finally:
            service.ended.set()
            service.shutdown()


def start(group: Servers, program: str) -> list[Server]:
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--object-store=file://{group.folder}/objects", "--cluster.name=test", f"--cluster.initial-nodes={','.join(addresses)}"]
    flags += ["--cluster.partitions=1", "--web.enable-lifecycle"]
    nodes = [group.pharos(program, *flags, f"--cluster.listen-address={address}") for address in addresses]
    return [node.ready() for node in nodes]


def discover(nodes: list[Server], jobs: list[dict[str, Any]]) -> None:
    """The interval is so long that hardly any target is scraped."""
    for node in nodes:
        (node.folder / "config").write_text(json.dumps({"global": {"scrape_interval": "1d"}, "scrape_configs": jobs}))
        assert node.ask("POST", "/-/reload")[0] == 200


def wait_for_one_owner(nodes: list[Server], count: int) -> list[Server]:
    """Returns the nodes, with the owner of all targets first."""
    ordered: list[Server] = []

    def is_settled() -> bool:
        ordered[:] = sorted(nodes, key=lambda node: node.metric(ELSEWHERE))
        return ordered[0].metric(SCRAPED) == count and all(node.metric(ELSEWHERE) == count for node in ordered[1:])

    eventually("one node scrapes all targets", is_settled, 300)
    return ordered
