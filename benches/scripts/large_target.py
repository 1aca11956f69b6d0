#!/usr/bin/env python3
"""Measures the time from the request of a large scrape until a query sees it, beside Prometheus.

It measures the first scrape, a later one, and the first after a failed scrape, a `kill -9` and a failover. It fails if a query
sees a part of a scrape. The systems run in turn. Needs a release build.
"""

import argparse
import json
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from agents import start_nodes, value_of
from servers import Server, eventually, servers
from state_metrics import METRICS_PER_POD, Target, scrape_config

# Each selector is read on its own, so the results differ if a query sees a part of a scrape.
STATE = " or ".join(f'label_replace({name}, "of", "{name}", "", "")' for name in ["first_line", "up", "last_line"])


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
