#!/usr/bin/env python3
"""Lets ten rules fire for every pod at once, and measures the memory and CPU until all alerts are notified and afterwards.

The defaults are 100,000 alerts on three nodes of 1 GB. The script fails if an alert is not notified, a node exceeds its
memory, or a write or a query fails. With --prometheus and --alertmanager, it measures those under the same load.

Each alert also has two series. A first phase therefore records as many series, whose memory is reported separately.

With --large-texts, a tenant uploads one group of 100 rules instead, each of which expands to 15 MB over 100 pods. Few of
those alerts fit into memory, and the script fails unless the receiver hears of every rule.

Needs a release build and `pip install cramjam`.
"""

import argparse
import json
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cramjam import snappy

from cardinality import Watch, now_ms, series, start_cluster
from servers import WRITE_HEADERS, Server, Servers, eventually, free_port, servers

RULES = 10
LARGE_RULES, LARGE_PODS = 100, 100
LARGE_TEXT = '{{ $labels.pod }}{{ range 150 }}{{ printf "%01000d" 0 }}{{ end }}'
TENANT = {"X-Scope-OrgID": "storm"}
ANNOTATIONS = {
    "summary": "Pod {{ $labels.namespace }}/{{ $labels.pod }} is down for rule NUMBER",
    "description": "Pod {{ $labels.pod }} of {{ $labels.namespace }} has not passed its readiness probe. Its value is {{ $value }}, "
    "and requests to it fail.",
    "runbook_url": "https://runbooks.example.org/kubernetes/pod-down",
}


class Receiver(ThreadingHTTPServer):
    """A webhook that keeps the fingerprints and the names of the firing alerts."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", free_port()), Hook)
        self.firing: set[str] = set()
        self.names: set[str] = set()
        self.text_bytes = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Hook(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        alerts = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]
        self.server.firing.update(alert["fingerprint"] for alert in alerts if alert["status"] == "firing")
        self.server.names.update(alert["labels"]["alertname"] for alert in alerts if alert["status"] == "firing")
        self.server.text_bytes = sum(len(name + text) for part in ("labels", "annotations") for name, text in alerts[-1][part].items())
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class Probe(threading.Thread):
    """Writes a sample through one node and reads it through another, twice a second."""

    def __init__(self, nodes: list[Server]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.slowest, self.is_done = nodes, 0.0, threading.Event()
        self.failures: list[tuple[int, bytes]] = []

    def run(self) -> None:
        while not self.is_done.wait(0.5):
            self.nodes = [*self.nodes[1:], self.nodes[0]]
            began = time.monotonic()
            written = self.nodes[0].write(bytes(snappy.compress_raw(series({"__name__": "probe"}, now_ms()))))
            read = self.nodes[-1].ask("GET", "/api/v1/query?query=probe")
            self.failures += [response for response in (written, read) if response[0] not in (200, 204)]
            self.slowest = max(self.slowest, time.monotonic() - began)


def configure(group: Servers, receiver: Receiver, options: argparse.Namespace) -> None:
    def annotations(number: int) -> dict[str, str]:
        return {name: text.replace("NUMBER", str(number)) for name, text in ANNOTATIONS.items()}

    alerting = [
        {"alert": f"PodDown{n}", "expr": "pod_up == 0", "labels": {"severity": "page"}, "annotations": annotations(n)} for n in range(RULES)
    ]
    recording = [
        {"record": name, "expr": "pod_up == 2", "labels": {"alertname": f"Control{n}", "severity": "page"}}
        for n in range(RULES)
        for name in ("control", "control_for_state")
    ]
    groups = [{"name": name, "interval": f"{options.interval}s", "rules": rules} for name, rules in [("a", alerting), ("r", recording)]]
    if options.large_texts:
        large = [{"alert": f"PodDown{n}", "expr": "pod_up == 0", "annotations": {"text": f"{n} {LARGE_TEXT}"}} for n in range(LARGE_RULES)]
        groups = [{"name": "a", "interval": f"{options.interval}s", "rules": large}]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": groups}))
    route = {"receiver": "hook", "group_by": options.group_by, "group_wait": "5s", "group_interval": "15s"}
    receivers = [{"name": "hook", "webhook_configs": [{"url": f"http://127.0.0.1:{receiver.server_port}"}]}]
    (group.folder / "alertmanager.yml").write_text(json.dumps({"route": route, "receivers": receivers}))


def start_pharos(group: Servers, options: argparse.Namespace) -> tuple[list[Server], list[Server]]:
    """Returns the servers that store samples, and the others."""
    config, flag = f"rule_files: [{group.folder}/rules.yml]", f"--alertmanager.config.file={group.folder}/alertmanager.yml"
    if options.large_texts:
        config, flag = "", "--web.enable-mimir-api"
    if options.nodes == 3:
        nodes = start_cluster(group, options.pharos, options.memory_mib, config, flag)
    else:
        nodes = [group.pharos(options.pharos, flag, "--web.enable-admin-api", f"--memory.limit={options.memory_mib}MB", config=config).ready()]
    if options.large_texts:
        upload_as_tenant(group, nodes[0])
    return nodes, []


def upload_as_tenant(group: Servers, node: Server) -> None:
    limits = {"default": {"alertmanager_receivers_firewall_block_private_addresses": False}}
    rules = json.loads((group.folder / "rules.yml").read_text())["groups"][0] | {"query_offset": "0s"}
    for method, path, content in [
        ("PUT", "/api/v1/config/documents/limits.yml?expected=0", limits),
        ("POST", "/mimir/api/v1/alerts", {"alertmanager_config": (group.folder / "alertmanager.yml").read_text()}),
        ("POST", "/mimir/prometheus/config/v1/rules/n", rules),
    ]:
        request = (method, path, json.dumps(content).encode(), TENANT)
        eventually(f"{path} is accepted", lambda: node.ask(*request)[0] in range(200, 300))


def start_prometheus(group: Servers, options: argparse.Namespace) -> tuple[list[Server], list[Server]]:
    flags = [f"--config.file={group.folder}/alertmanager.yml", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    alertmanager = group.start([options.alertmanager, *flags, "--cluster.listen-address="]).ready()
    alerting = {"alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{alertmanager.port}"]}]}]}
    config = json.dumps({"rule_files": [f"{group.folder}/rules.yml"], "alerting": alerting})
    # The default queue would drop most of the alerts.
    flags = ["--web.enable-remote-write-receiver", f"--alertmanager.notification-queue-capacity={2 * options.alerts}"]
    return [group.prometheus(options.prometheus, *flags, config=config).ready()], [alertmanager]


def measure(start: Callable[..., tuple[list[Server], list[Server]]], options: argparse.Namespace) -> tuple[float, Probe]:
    """Prints the costs. Returns the highest memory of any process in MiB, and the outcome of the probe."""
    with servers() as group, Receiver() as receiver:
        configure(group, receiver, options)
        nodes, others = start(group, options)
        processes = nodes + others
        headers = WRITE_HEADERS | (TENANT if options.large_texts else {})

        def hold(value: float, is_over: Callable[[], bool]) -> None:
            """Keeps all pods at `value`, with a sample in each interval."""
            written_at = -float("inf")

            def step() -> bool:
                nonlocal written_at
                assert all(it.process.poll() is None for it in processes), "a process has died"
                if time.monotonic() >= written_at + options.interval:
                    written_at, at_ms = time.monotonic(), now_ms()
                    pods = ({"__name__": "pod_up", "namespace": f"team-{i % 100}", "pod": f"web-5d8f7c9b6-{i:05}"} for i in range(pod_count))
                    body = bytes(snappy.compress_raw(b"".join(series(labels, at_ms, float(value)) for labels in pods)))
                    eventually("the pods are written", lambda: nodes[0].ask("POST", "/api/v1/write", body, headers)[0] == 204)
                return is_over()

            eventually(f"the phase with the value {value} ends", step, options.patience)

        def settled_mib(value: float, intervals: int) -> list[float]:
            """Returns the median memory of each process during the last of these intervals."""
            until, samples = time.monotonic() + intervals * options.interval, []

            def is_over() -> bool:
                if time.monotonic() > until - options.interval:
                    samples.append([it.memory_mib() for it in processes])
                return time.monotonic() > until

            hold(value, is_over)
            return [sorted(of_one)[len(of_one) // 2] for of_one in zip(*samples, strict=True)]

        pod_count, idle, recorded = LARGE_PODS if options.large_texts else options.alerts // RULES, [], []
        if not options.large_texts:
            idle, recorded = settled_mib(1, 1), settled_mib(2, 3)
            settled_mib(1, 1)
        watches, probe = [Watch([it]) for it in processes], Probe(nodes)
        for thread in [*watches, probe]:
            thread.start()
        began, cpu_before = time.monotonic(), [it.cpu_seconds() for it in processes]
        try:
            hold(0, lambda: len(receiver.names) >= LARGE_RULES if options.large_texts else len(receiver.firing) >= pod_count * RULES)
        finally:
            print(f"{len(receiver.firing)} alerts of {len(receiver.names)} rules notified after {time.monotonic() - began:.0f} s", flush=True)
        firing = settled_mib(0, 3)
        probe.is_done.set()
        probe.join()
        for at, it in enumerate(processes):
            print(
                f"  {it.command[0]}: {firing[at]:.0f} MiB, peak {watches[at].peak_mib:.0f} MiB, "
                f"{it.cpu_seconds() - cpu_before[at]:.1f} s of CPU in {time.monotonic() - began:.0f} s"
            )
            if recorded:
                of_series, of_alert = ((new[at] - old[at]) * 2**20 / options.alerts for old, new in [(idle, recorded), (recorded, firing)])
                print(
                    f"    {of_alert:.0f} bytes for an alert with {receiver.text_bytes} bytes of text and its two series, "
                    f"{of_series:.0f} bytes for two recorded series"
                )
        print(f"  {len(probe.failures)} writes and queries failed, and the slowest pair took {probe.slowest:.1f} s")
        return max(watch.peak_mib for watch in watches), probe


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--prometheus")
    parser.add_argument("--alertmanager", default="prometheus-alertmanager")
    parser.add_argument("--alerts", type=int, default=100_000)
    parser.add_argument("--large-texts", action="store_true")
    parser.add_argument("--patience", type=int, default=900, help="seconds that a phase may take")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=3)
    parser.add_argument("--memory-mib", type=int, default=1024)
    parser.add_argument("--interval", type=int, default=30, help="seconds between evaluations")
    parser.add_argument("--group-by", nargs="*", default=["alertname"], help="the labels by which notifications are grouped")
    options = parser.parse_args()
    peak_mib, probe = measure(start_pharos, options)
    if options.prometheus:
        measure(start_prometheus, options)
    assert peak_mib <= options.memory_mib, "a node has exceeded its memory"
    assert not probe.failures, probe.failures[:3]


if __name__ == "__main__":
    main()
