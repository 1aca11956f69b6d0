#!/usr/bin/env python3
"""Counts the traffic, WAL syncs and Raft entries of a cluster that is idle, then scrapes, and then also records rules.

Each target has 60 series and is scraped every 15 s. A rule records 20 series of each, every 30 s. Counts need no release build.
"""

import argparse
import json
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from servers import Server, eventually, free_port, servers

SERIES_PER_TARGET = 60
RECORDED_PER_TARGET = 20
PERIOD_SECONDS = 30
COUNTERS = {"bytes": "pharos_rpc_sent_bytes_total", "syncs": "pharos_log_batches_total", "entries": "pharos_raft_entries_total"}


class Exporter(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle(self) -> None:
        # The nodes are killed at the end.
        with suppress(ConnectionResetError):
            super().handle()

    def do_GET(self) -> None:
        names = ["recorded_total" if at < RECORDED_PER_TARGET else "other_total" for at in range(SERIES_PER_TARGET)]
        lines = [f'{name}{{container="main",handler="/api/{at}"}} {int(time.time()) * (at + 1)}\n' for at, name in enumerate(names)]
        body = "".join(lines).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def log_message(self, format: str, *arguments: object) -> None:
        pass


def configure(nodes: list[Server], config: dict) -> None:
    for node in nodes:
        (node.folder / "config").write_text(json.dumps(config))
        assert node.ask("POST", "/-/reload")[0] == 200


def wait_for(node: Server, expression: str, count: int) -> None:
    eventually(f"{expression} has {count} series", lambda: node.data("/api/v1/query", query=f"count({expression}) == {count}")["result"])


def report(name: str, nodes: list[Server]) -> None:
    def read() -> dict[str, float]:
        return {unit: sum(node.metric(counter) for node in nodes) for unit, counter in COUNTERS.items()}

    before = read()
    began = time.monotonic()
    time.sleep(PERIOD_SECONDS)
    seconds = time.monotonic() - began
    print(f"{name}, per second:", ", ".join(f"{(value - before[unit]) / seconds:,.0f} {unit}" for unit, value in read().items()), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--partitions", type=int, default=24)
    parser.add_argument("--targets", type=int, default=1200)
    options = parser.parse_args()
    exporter = ThreadingHTTPServer(("127.0.0.1", 0), Exporter)
    threading.Thread(target=exporter.serve_forever, daemon=True).start()
    with servers() as group:
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(options.nodes)]
        flags = ["--web.enable-lifecycle", f"--object-store=file://{group.folder}/objects", "--cluster.name=test"]
        flags += [f"--cluster.partitions={options.partitions}", f"--cluster.initial-nodes={','.join(addresses)}"]
        nodes = [group.pharos(options.pharos, *flags, f"--cluster.listen-address={address}") for address in addresses]
        eventually("all is well", lambda: not any(node.ready().data("/api/v1/status/cluster")["problems"] for node in nodes))
        report("idle", nodes)

        labels = [{"instance": f"10.0.{at // 250}.{at % 250}:8080", "namespace": f"team-{at % 20}", "pod": f"app-7d9f8c6b5-{at:05}"} for at in range(options.targets)]
        targets = [{"targets": [f"127.0.0.1:{exporter.server_port}"], "labels": own} for own in labels]
        config = {"global": {"scrape_interval": "15s", "evaluation_interval": "30s"}, "scrape_configs": [{"job_name": "pods", "static_configs": targets}]}
        configure(nodes, config)
        wait_for(nodes[0], "count_over_time(up[1m]) > 1", options.targets)
        report("scraping", nodes)

        rule = {"record": "handler:recorded:rate1m", "expr": "rate(recorded_total[1m])"}
        (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": [rule]}]}))
        configure(nodes, config | {"rule_files": [f"{group.folder}/rules.yml"]})
        wait_for(nodes[0], rule["record"], options.targets * RECORDED_PER_TARGET)
        # Neither end of the period may fall into an evaluation.
        time.sleep(PERIOD_SECONDS / 3)
        report("with rules", nodes)


if __name__ == "__main__":
    main()
