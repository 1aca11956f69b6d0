#!/usr/bin/env python3
"""Runs three nodes with default settings on real time, then destroys all disks and restores them from the object store.

The nodes scrape node_exporter and pods that are replaced every ten minutes, take native histograms by remote write, and
notify a webhook. The default duration includes a seal and a renewal of the shipped WAL. Fails if the restored cluster
lacks a sample that is more than five minutes older than the loss, or returns one that the old cluster did not have.
"""

import argparse
import json
import shutil
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import cramjam
from servers import Server, Servers, eventually, free_port, servers
from wire import field, varint

LOSS_MAX_SECONDS = 300
POD_SECONDS = 600
PODS = 20
HISTOGRAMS = 20
RULES = """
groups:
  - name: soak
    rules:
      - {record: "job:pod_work:rate5m", expr: "sum by (job) (rate(pod_work_total[5m]))"}
      - {alert: Always, expr: "vector(1)"}
      - {alert: YoungPod, expr: "pod_age_seconds < 180"}
"""
SELECTORS = ['{job="pods"}', "pushed_seconds", "ALERTS", '{job="node",__name__=~"node_cpu.*|node_memory.*|up"}']

Samples = dict[tuple[str, float], Any]


def serve(notifications: list[Any]) -> int:
    """Starts a server that is both the pods and the webhook, and returns its port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            slot = int(self.path.rpartition("=")[2])
            generation, age = divmod(time.time() + slot * POD_SECONDS / PODS, POD_SECONDS)
            pod = f'pod="app-{slot}-{generation:.0f}"'
            lines = [f"pod_age_seconds{{{pod}}} {age}", *(f'pod_work_total{{{pod},kind="{kind}"}} {age * kind}' for kind in range(10))]
            self.respond("\n".join([*lines, ""]).encode())

        def do_POST(self) -> None:
            notifications.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.respond(b"")

        def respond(self, body: bytes) -> None:
            self.send_response_only(200)
            self.send_header("Content-Type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(body)

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def start_nodes(run: Servers, pharos: str, port: int, exporter: Server) -> list[Server]:
    (run.folder / "rules.yml").write_text(RULES)
    receiver = {"name": "hook", "webhook_configs": [{"url": f"http://127.0.0.1:{port}/"}]}
    (run.folder / "alertmanager.yml").write_text(json.dumps({"route": {"receiver": "hook", "group_by": ["alertname"]}, "receivers": [receiver]}))
    pods = [{"targets": [f"127.0.0.1:{port}"], "labels": {"instance": str(slot), "__param_slot": str(slot)}} for slot in range(PODS)]
    config = {
        "global": {"scrape_interval": "15s", "evaluation_interval": "15s"},
        "rule_files": [str(run.folder / "rules.yml")],
        "scrape_configs": [
            {"job_name": "pods", "static_configs": pods},
            {"job_name": "node", "static_configs": [{"targets": [f"127.0.0.1:{exporter.port}"]}]},
        ],
    }
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--object-store=file://{run.folder}/objects", f"--alertmanager.config.file={run.folder}/alertmanager.yml"]
    flags += ["--cluster.name=soak", f"--cluster.initial-nodes={','.join(peers)}"]
    nodes = [run.pharos(pharos, *flags, f"--cluster.listen-address={peer}", config=json.dumps(config)) for peer in peers]
    return [node.ready() for node in nodes]


def histograms(at_ms: int, count: int) -> bytes:
    """Encodes a Remote Write 1.0 request with histograms that each have `count` observations in one bucket."""
    histogram = field(1, count) + field(3, float(count)) + field(6, 0) + field(11, field(2, 1)) + field(12, varint(2 * count)) + field(15, at_ms)
    request = b""
    for instance in range(HISTOGRAMS):
        labels = [("__name__", "pushed_seconds"), ("instance", str(instance))]
        request += field(1, b"".join(field(1, field(1, name) + field(2, value)) for name, value in labels) + field(4, histogram))
    return bytes(cramjam.snappy.compress_raw(request))


def read(node: Server, start: float, end: float) -> Samples:
    samples = {}
    for selector in SELECTORS:
        for series in node.data("/api/v1/query", query=f"{selector}[{end - start:.0f}s]", time=end)["result"]:
            labels = json.dumps(series["metric"], sort_keys=True)
            samples.update({(labels, at): value for at, value in series.get("values", []) + series.get("histograms", [])})
    return samples


def chains(objects: Path) -> set[str]:
    """Returns the base objects of the shipped WAL, of which each chain has one."""
    return {str(path) for path in (objects / "wal-v1").rglob("*base*")}


def restore(nodes: list[Server], objects: Path) -> None:
    cluster_id = json.loads((objects / "v1/cluster.json").read_text())["cluster"]
    for node in nodes:
        shutil.rmtree(node.folder / "data")
        node.command.append(f"--object-store.restore-from={cluster_id}")
        node.start()
    eventually("the restore has ended", lambda: all(node.ask("GET", "/-/ready")[0] == 200 for node in nodes), 600)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("--exporter", default="prometheus-node-exporter", help="the program of node_exporter")
    parser.add_argument("--minutes", type=float, default=150)
    options = parser.parse_args()
    with servers() as run:
        notifications: list[Any] = []
        objects = run.folder / "objects"
        exporter = run.start([options.exporter, "--web.listen-address=127.0.0.1:{port}"])
        nodes = start_nodes(run, options.pharos, serve(notifications), exporter)
        start = time.time()
        acknowledged: list[float] = []
        refused = 0
        seen_chains: set[str] = set()
        while time.time() < start + options.minutes * 60:
            at_ms = int(time.time() * 1000)
            if nodes[len(acknowledged) % 3].write(histograms(at_ms, len(acknowledged) + 1))[0] == 204:
                acknowledged.append(at_ms / 1000)
            else:
                refused += 1
            seen_chains |= chains(objects)
            time.sleep(15)
        sealed = sum(node.metric("pharos_storage_samples_sealed_total") for node in nodes)
        print(f"{len(acknowledged)} writes acknowledged, {refused} refused, {len(notifications)} notifications, {sealed:.0f} samples sealed")
        print(f"{len(seen_chains)} chains of the shipped WAL, of which {len(chains(objects))} are current")
        print(f"Anonymous memory: {', '.join(f'{node.memory_mib():.0f} MiB' for node in nodes)}", flush=True)
        end = time.time() - 10
        before = read(nodes[0], start - 60, end)
        for node in nodes:
            node.kill()
        lost_at = time.time()
        restore(nodes, objects)
        print(f"The restore took {time.time() - lost_at:.0f} s")
        after = read(nodes[1], start - 60, end)
        missing = [at for _, at in before.keys() - after.keys()]
        loss_seconds = lost_at - min(missing, default=lost_at)
        print(f"{len(before)} samples before the loss; {len(missing)} are missing, the oldest from {loss_seconds:.0f} s before it")
        pushed = [at for labels, at in before if "pushed_seconds" in labels]
        assert all(pushed.count(at) == HISTOGRAMS for at in acknowledged if at < end), "an acknowledged histogram was not returned"
        wrong = [(key, before.get(key), value) for key, value in after.items() if before.get(key) != value]
        assert not wrong, f"the restored cluster returned {len(wrong)} wrong samples, such as (key, before, after): {wrong[:5]}"
        assert loss_seconds <= LOSS_MAX_SECONDS and notifications


if __name__ == "__main__":
    main()
