#!/usr/bin/env python3
"""Measures the time from the request of a large scrape until a query sees it, beside Prometheus.

It measures the first scrape, a later one, and the first after a failed scrape, a `kill -9` and a failover. It fails if a query
sees a part of a scrape. The systems run in turn. Needs a release build.
"""

import argparse
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from agents import start_nodes, value_of
from servers import Server, eventually, servers

METRICS_PER_POD = 20
# Each selector is read on its own, so the results differ if a query sees a part of a scrape.
STATE = " or ".join(f'label_replace({name}, "of", "{name}", "", "")' for name in ["first_line", "up", "last_line"])


class Target(ThreadingHTTPServer):
    """Resembles kube-state-metrics. Its first and its last line have the number of the scrape, from 1."""

    def __init__(self, series: int) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.requested_at: list[float] = []
        self.fails = False

        pods = range(series // METRICS_PER_POD)
        uids = (f"{pod * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}" for pod in pods)
        labels = [f'{{namespace="team-{pod % 50}",pod="app-{pod % 200}-{uid[:9]}-{uid[-5:]}",uid="{uid}"}} {pod % 7}\n' for pod, uid in zip(pods, uids)]
        self.lines = b"".join(f"kube_pod_metric_{metric}".join(["", *labels]).encode() for metric in range(METRICS_PER_POD))
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Target

    def do_GET(self) -> None:
        self.server.requested_at.append(time.monotonic())
        number = len(self.server.requested_at)
        self.send_response(500 if self.server.fails else 200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        try:
            for piece in [] if self.server.fails else [b"first_line %d\n" % number, self.server.lines, b"last_line %d\n" % number]:
                self.wfile.write(piece)
        except OSError:
            pass  # The scraper was killed.

    def log_message(self, *_: object) -> None:
        pass


def scrape_config(interval_seconds: int, **addresses: str) -> dict:
    times = {"scrape_interval": f"{interval_seconds}s", "scrape_timeout": f"{min(interval_seconds, 10)}s"}
    return {"global": times, "scrape_configs": [{"job_name": job, "static_configs": [{"targets": [address]}]} for job, address in addresses.items()]}


def visible_scrape(node: Server) -> int:
    """Returns the number of the scrape that a query sees, or 0 if the target is down."""
    found = {it["metric"]["of"]: int(it["value"][1]) for it in node.data("/api/v1/query", query=STATE)["result"]}
    number = found.get("last_line", 0)
    assert (found.get("first_line", 0), found.get("up", 0)) == (number, min(number, 1)), f"a query saw a part of a scrape: {found}"
    return number


def watch(event: str, nodes: list[Server], target: Target, number: int) -> None:
    """Queries the nodes in turn until they show the scrape with this number, a later one, or the failure of the target."""
    eventually("the target is scraped", lambda: len(target.requested_at) >= number)
    began = target.requested_at[number - 1]
    cpu_before = sum(node.cpu_seconds() for node in nodes)
    queries = 0

    while time.monotonic() < began + 120:
        queries += 1
        shown = visible_scrape(nodes[queries % len(nodes)])
        if shown == 0 if target.fails else shown >= number:
            cpu = sum(node.cpu_seconds() for node in nodes) - cpu_before
            print(f"  {event}: {time.monotonic() - began:.2f} s, {cpu:.2f} s of CPU, {queries} queries", flush=True)
            return
        time.sleep(0.02)
    raise SystemExit(f"{event}: the scrape has not become visible")


def measure(nodes: list[Server], target: Target, series: int) -> None:
    target.fails = False
    watch("first scrape", nodes, target, len(target.requested_at) + 1)
    watch("later scrape", nodes, target, len(target.requested_at) + 1)
    target.fails = True
    watch("failed scrape", nodes, target, len(target.requested_at) + 1)
    target.fails = False
    watch("after the failed scrape", nodes, target, len(target.requested_at) + 1)

    for node in nodes:
        node.kill()
    number = len(target.requested_at) + 1
    began = time.monotonic()
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready()
    print(f"  ready after kill -9: {time.monotonic() - began:.2f} s")
    watch("after the restart", nodes, target, number)

    if len(nodes) > 1:
        [owner] = [node for node in nodes if node.metric("prometheus_target_scrape_pool_targets") == 1]
        owner.kill()
        nodes = [node for node in nodes if node is not owner]
        watch("after the failover", nodes, target, len(target.requested_at) + 1)
    assert value_of(nodes[0], "count(kube_pod_metric_7)") == series // METRICS_PER_POD


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--prometheus")
    parser.add_argument("--nodes", type=int, nargs="*", default=[1, 3], help="the sizes of Pharos")
    parser.add_argument("--series", type=int, default=1_000_000)
    parser.add_argument("--interval", type=int, default=10, help="in seconds")
    options = parser.parse_args()

    for size in [*options.nodes, *([None] if options.prometheus else [])]:
        print("Prometheus" if size is None else f"Pharos, {size} nodes")
        with Target(options.series) as target, servers() as group:
            # The first scrape must not succeed before the queries can begin.
            target.fails = True
            config = json.dumps(scrape_config(options.interval, large=target.address))
            nodes = [group.prometheus(options.prometheus, config=config).ready()] if size is None else start_nodes(group, options.pharos, size, config=config)
            measure(nodes, target, options.series)
            target.shutdown()


if __name__ == "__main__":
    main()
