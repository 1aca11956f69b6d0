#!/usr/bin/env python3
"""Sends all metric types with exemplars through scraping, recording, federation, remote write and remote read.

A Prometheus and a Pharos scrape the same seeded samples, and pass them to another Prometheus and another Pharos. Each of the three
pairs with a Pharos must have the results of the two Prometheus servers.
"""

import argparse
import json
import threading
import time
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from exposed_types import OPENMETRICS, PROTOBUF, Process, history, openmetrics, protobuf
from servers import Server, Servers, eventually, servers

KINDS = ["prometheus", "pharos"]
FEATURES = ["exemplar-storage", "exemplar-storage,st-storage,use-start-timestamps,type-and-unit-labels"]
WRITES = {"write1": "prometheus.WriteRequest", "write2": "io.prometheus.write.v2.Request"}
HISTOGRAMS = {"scrape_native_histograms": True, "convert_classic_histograms_to_nhcb": True}
JOBS: dict[str, dict[str, bool]] = {"protobuf": {"scrape_native_histograms": True}, "protobuf-nhcb": HISTOGRAMS, "text": {}, "text-nhcb": HISTOGRAMS}
RECORDED = ["orders_total", "size", "size_bucket", "latency", "weighted"]
SCRAPES = 8
# Equal counts can differ in their last digits, if they were added in another order.
DIGITS = 10
Results = dict[str, Any]


class Target(ThreadingHTTPServer):
    """Gives each scraper the same sequence of scrapes, and then repeats the last one."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Exposition)
        self.scrapes: list[list[Process]] = []
        self.served = Counter[str]()

    def handle_error(self, request: Any, client_address: Any) -> None:
        """A scraper that gives up only repeats the last scrape, or shows as a difference."""


class Exposition(BaseHTTPRequestHandler):
    server: Target

    def do_GET(self) -> None:
        scrapes, served = self.server.scrapes, self.server.served
        processes = scrapes[min(served[self.path], len(scrapes) - 1)] if scrapes else []
        served[self.path] += bool(scrapes)
        content_type, body = (PROTOBUF, protobuf(processes)) if "protobuf" in self.path else (OPENMETRICS, openmetrics(processes))
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


def source_config(kind: str, target: Target, sinks: list[Server], rules: str) -> dict[str, Any]:
    targets = [{"targets": [f"127.0.0.1:{target.server_port}"]}]
    return {
        "global": {"scrape_interval": "2s", "evaluation_interval": "4s", "external_labels": {"source": kind, "via": "read"}},
        "rule_files": [rules],
        "scrape_configs": [{"job_name": job, "metrics_path": f"/{kind}/{job}", "static_configs": targets, **keys} for job, keys in JOBS.items()],
        "remote_write": [
            {
                "url": f"http://127.0.0.1:{sink.port}/api/v1/write",
                "protobuf_message": message,
                "send_exemplars": True,
                "send_native_histograms": True,
                "write_relabel_configs": [{"target_label": "via", "replacement": via}],
                "queue_config": {"batch_send_deadline": "1s"},
            }
            for sink in sinks
            for via, message in WRITES.items()
        ],
    }


def sink_config(sources: list[Server]) -> dict[str, Any]:
    federation = {
        "job_name": "federation",
        "scrape_interval": "5s",
        "metrics_path": "/federate",
        "params": {"match[]": ['{process!=""}']},
        "honor_labels": True,
        "static_configs": [{"targets": [f"127.0.0.1:{source.port}" for source in sources]}],
        "metric_relabel_configs": [{"target_label": "via", "replacement": "federation"}],
    }
    reads = [{"url": f"http://127.0.0.1:{it.port}/api/v1/read", "read_recent": True, "required_matchers": {"via": "read"}} for it in sources]
    return {"scrape_configs": [federation | HISTOGRAMS], "remote_read": reads}


def rounded(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: rounded(inner) for key, inner in value.items()}
    if isinstance(value, list):
        return [rounded(inner) for inner in value]
    is_number = isinstance(value, str) and value.removeprefix("-")[:1].isdigit() and "." in value
    return f"{float(value):.{DIGITS}g}" if is_number else value


def results(sink: Server, source: str, end: float) -> Results:
    """Returns what a sink has of a source, by path, query and series."""
    found: Results = {}

    def add(what: str, labels: dict[str, str], value: object) -> None:
        found[f"{what} {sorted((name, text) for name, text in labels.items() if name != 'source')}"] = rounded(value)

    for via in [*WRITES, "read", "federation"]:
        of_path = f'source="{source}",via="{via}",process!=""'
        scraped = f'{{{of_path},__name__!~"recorded:.*"}}'
        # Recording and federation happen at times of each server's own, so only their last values are comparable.
        for series in sink.data("/api/v1/query", query=f"{{{of_path}}}")["result"]:
            add(f"{via}: last", series["metric"], (series.get("value") or series["histogram"])[1])
        if via == "federation":
            continue

        for series in sink.data("/api/v1/query", query=f"{scraped}[1h]")["result"]:
            add(f"{via}: samples", series.pop("metric"), series)
        for series in sink.data("/api/v1/query_exemplars", query=scraped, start=0, end=end + 3600):
            add(f"{via}: exemplars", series["seriesLabels"], series["exemplars"])
        for name in RECORDED:
            for function in ["increase", "resets"]:
                for series in sink.data("/api/v1/query", query=f"{function}({name}{{{of_path}}}[5m])", time=end)["result"]:
                    add(f"{via}: {function} of {name}", series.pop("metric"), series)
    return found


def reload(server: Server, config: dict[str, Any]) -> None:
    (server.folder / "config").write_text(json.dumps(config))
    assert server.ask("POST", "/-/reload") == (200, b"")


def start(run: Servers, arguments: argparse.Namespace, features: str) -> list[Server]:
    flags = [f"--enable-feature={features}", "--web.enable-lifecycle", "--web.enable-remote-write-receiver"]
    flags += [f"--web.remote-write-receiver.accepted-protobuf-messages={message}" for message in WRITES.values()]
    theirs = run.prometheus(arguments.prometheus, *flags, "--scrape.discovery-reload-interval=1s")
    return [theirs.ready(), run.pharos(arguments.pharos, *flags).ready()]


def differences(sinks: list[Server], end: float) -> tuple[Results, list[str]]:
    expected = results(sinks[0], "prometheus", end)
    lines = []
    for source, sink in [(1, 0), (0, 1), (1, 1)]:
        found = results(sinks[sink], KINDS[source], end)
        differing = (key for key in sorted(found | expected) if found.get(key) != expected.get(key))
        lines += [f"{KINDS[source]} to {KINDS[sink]}, {key}\n  expected {expected.get(key)}\n  found    {found.get(key)}" for key in differing]
    return expected, lines


def compare(run: Servers, target: Target, arguments: argparse.Namespace, features: str) -> bool:
    sources, sinks = start(run, arguments, features), start(run, arguments, features)
    # Prometheus sends only the samples that are newer than its remote write queue.
    first_ms = 1000 * (int(time.time()) + 10)
    times_ms = range(first_ms, first_ms + 1000 * SCRAPES, 1000)
    end = times_ms[-1] / 1000

    rule_file = run.folder / "rules.yml"
    rule_file.write_text("groups: []")
    for kind, source, sink in zip(KINDS, sources, sinks, strict=True):
        reload(source, source_config(kind, target, sinks, str(rule_file)))
        reload(sink, sink_config(sources))
    if time.time() > first_ms / 1000:
        raise SystemExit("the reloads took too long")
    time.sleep(first_ms / 1000 - time.time())
    target.scrapes = history(arguments.seed, times_ms, arguments.processes)

    eventually("all scrapes are served", lambda: sum(count > SCRAPES + 1 for count in target.served.copy().values()) == len(KINDS) * len(JOBS))

    # Rules that ran earlier would leave results that depend on their timing.
    rules = [{"record": f"recorded:{name}", "expr": f"sum without (instance) (rate({name}[5m] @ {end}))"} for name in RECORDED]
    rule_file.write_text(json.dumps({"groups": [{"name": "rates", "rules": rules}]}))
    assert all(source.ask("POST", "/-/reload")[0] == 200 for source in sources)
    paths = 'count by (via) ({__name__=~"recorded:.+",source="prometheus"})'
    eventually("recorded series have arrived", lambda: len(sinks[0].data("/api/v1/query", query=paths)["result"]) == len(WRITES) + 1)

    deadline = time.monotonic() + arguments.patience
    while True:
        time.sleep(5)
        expected, lines = differences(sinks, end)
        if not lines or time.monotonic() > deadline:
            break

    counts = Counter(key.partition(" [")[0].partition(" of ")[0] for key in expected)
    print(f"{features}: {len(lines)} of 3 x {len(expected)} results differ", *lines[: arguments.shown], dict(counts), sep="\n")
    return not lines and all(counts[key] for key in ["write1: exemplars", "write2: exemplars", "read: samples", "federation: last"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("prometheus", help="Prometheus 3.17 or later")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--processes", type=int, default=3)
    parser.add_argument("--patience", type=float, default=90, help="seconds after which results must be equal")
    parser.add_argument("--shown", type=int, default=10, help="number of differences to print")
    arguments = parser.parse_args()

    are_equal = []
    for features in FEATURES:
        with Target() as target, servers() as run:
            threading.Thread(target=target.serve_forever, daemon=True).start()
            are_equal.append(compare(run, target, arguments, features))
            target.shutdown()
    raise SystemExit(not all(are_equal))


if __name__ == "__main__":
    main()
