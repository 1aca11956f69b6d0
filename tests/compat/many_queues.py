#!/usr/bin/env python3
"""Lets Pharos scrape a real node_exporter beside a large target, while a real Prometheus writes to it through many queues.

It passes if no scrape is missed, the samples of each queue equal those of its sender, and queries of the scraped series return
what they do in a second Prometheus. Needs a release build.
"""

import argparse
import itertools
import json
import time

from agents import start_nodes, summed, value_of
from servers import Server, eventually, servers
from state_metrics import Target, scrape_config

PUSHED_METRICS = "node_(cpu|memory|network)_.*"
# The two scrapers see different values of most metrics, but not of these.
SCRAPED = [
    'count by (__name__) ({job="node"})',
    'node_memory_MemTotal_bytes{job="node"} or node_uname_info{job="node"}',
    "scrape_samples_scraped{job!='pushed'}",
    "sum by (namespace) (kube_pod_metric_0)",
    'count by (__name__) ({job="large", namespace="team-7"})',
    'kube_pod_metric_19{pod=~"app-3-.*"}',
]


def results(server: Server, expression: str, at: float) -> dict[str, object]:
    """Returns the samples of each series, without the label of the queue."""
    found = server.data("/api/v1/query", query=expression, time=at)["result"]
    return {str(sorted((it["metric"] | {"queue": ""}).items())): it.get("values") or it["value"] for it in found}


def queue(number: int, node: Server) -> dict:
    relabel = [{"source_labels": ["__name__"], "regex": PUSHED_METRICS, "action": "keep"}, {"target_label": "queue", "replacement": str(number)}]
    return {"url": f"http://127.0.0.1:{node.port}/api/v1/write", "write_relabel_configs": relabel, "metadata_config": {"send": False}}


def check_scrapes(node: Server, interval: int) -> None:
    for job in ["node", "large"]:
        [found] = node.data("/api/v1/query", query=f'up{{job="{job}"}}[1h]')["result"]
        times = [at for at, _ in found["values"]]
        longest = max(later - at for at, later in itertools.pairwise(times))
        print(f"{job}: {len(times)} scrapes, at most {longest:.1f} s apart")
        assert {value for _, value in found["values"]} == {"1"} and longest < 1.5 * interval, found


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for program in ["pharos", "prometheus", "node_exporter"]:
        parser.add_argument(program)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--series", type=int, default=1_000_000)
    parser.add_argument("--queues", type=int, default=600)
    parser.add_argument("--interval", type=int, default=15, help="in seconds")
    parser.add_argument("--scrapes", type=int, default=8)
    options = parser.parse_args()

    with Target(options.series) as target, servers() as group:
        exporter = group.start([options.node_exporter, "--web.listen-address=127.0.0.1:{port}"])
        address = f"127.0.0.1:{exporter.port}"
        config = json.dumps(scrape_config(options.interval, node=address, large=target.address))
        reference = group.prometheus(options.prometheus, config=config).ready()
        nodes = start_nodes(group, options.pharos, options.nodes, config=config)
        queues = [queue(number, node) for number, node in zip(range(options.queues), itertools.cycle(nodes))]
        sender = group.prometheus(options.prometheus, config=json.dumps(scrape_config(options.interval, pushed=address) | {"remote_write": queues})).ready()

        patience = 120 + options.scrapes * options.interval
        eventually("the sender has scraped", lambda: value_of(sender, "count_over_time(up[1h])") >= options.scrapes, patience)
        at = int(time.time()) + 1
        for scraper in [nodes[0], reference]:
            eventually("both targets are scraped", lambda: value_of(scraper, 'count(up{job!="pushed"})', time=at) == 2, 10)
        for expression in SCRAPED:
            assert results(nodes[-1], expression, at) == results(reference, expression, at) != {}, expression
        reference.kill()

        selector = f'__name__=~"{PUSHED_METRICS}", job="pushed"'
        sent = results(sender, f"{{{selector}}}[1h]", at)
        for number, node in zip(range(options.queues), itertools.cycle(nodes[::-1])):
            eventually(f"queue {number} is stored", lambda: results(node, f'{{{selector}, queue="{number}"}}[1h]', at) == sent, 30)

        check_scrapes(nodes[0], options.interval)
        retried = sender.metric("prometheus_remote_storage_samples_retried_total")
        print(f"{options.queues} queues of {len(sent)} series are equal, over {summed(nodes, 'pharos_http_connections'):.0f} connections; {retried:.0f} samples were retried")


if __name__ == "__main__":
    main()
