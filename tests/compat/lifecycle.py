#!/usr/bin/env python3
"""Follows real samples from their scrape until their raw files expire, on one node and on three. It takes about 80 minutes.

Both clusters scrape a node exporter, take remote write from a Prometheus, and keep their files in SeaweedFS. Aggregates over
the first minutes are read from the heads, and must be the same once only downsampled files are left. The programs
`prometheus`, `prometheus-node-exporter` and `weed` must be in PATH.
"""

import argparse
import json
import math
import time
from functools import partial

from backup_copies import start_s3
from servers import Server, Servers, eventually, free_port, servers

FLAGS = [
    "--cluster.partitions=2",
    "--storage.seal-interval=1m",
    "--storage.tsdb.retention.time=30m",
    "--storage.retention.resolution-5m=30d",
    "--storage.retention.resolution-1h=1y",
]
METRICS = ["up", "node_load1", "node_memory_MemFree_bytes", "node_cpu_seconds_total"]
FUNCTIONS = ["count_over_time", "sum_over_time", "min_over_time", "max_over_time"]
WINDOW_SECONDS = 300


def scraping(job: str, exporter: Server) -> dict[str, object]:
    return {"scrape_configs": [{"job_name": job, "scrape_interval": "15s", "static_configs": [{"targets": [f"127.0.0.1:{exporter.port}"]}]}]}


def start_clusters(group: Servers, pharos: str) -> list[Server]:
    """Returns the single node, and a member of the cluster of three."""
    collectors = ["--collector.disable-defaults", "--collector.cpu", "--collector.loadavg", "--collector.meminfo"]
    exporter = group.start(["prometheus-node-exporter", "--web.listen-address=127.0.0.1:{port}", *collectors])
    start = partial(group.pharos, pharos, *FLAGS, config=json.dumps(scraping("scraped", exporter)), environment=start_s3(group))
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    common = ["--object-store=s3://test/three", "--cluster.name=three", f"--cluster.initial-nodes={','.join(peers)}"]
    members = [start(*common, f"--cluster.listen-address={peer}") for peer in peers]
    entries = [start("--object-store=s3://test/one").ready(), members[0].ready()]
    destinations = [{"url": f"http://127.0.0.1:{node.port}/api/v1/write"} for node in entries]
    group.prometheus("prometheus", config=json.dumps(scraping("pushed", exporter) | {"remote_write": destinations})).ready()
    return entries


def aggregates(node: Server, at: float) -> dict[str, float]:
    expressions = [f"{function}({name}[1h])" for function in FUNCTIONS for name in METRICS]
    return {
        f"{expression} {sorted(found['metric'].items())}": float(found["value"][1])
        for expression in expressions
        for found in node.data("/api/v1/query", query=expression, time=at)["result"]
    }


def has_expired(node: Server, at: float) -> bool:
    time.sleep(20)
    return not node.data("/api/v1/query", query="up[1h]", time=at, resolution="raw")["result"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    arguments = parser.parse_args()
    with servers() as group:
        entries = start_clusters(group, arguments.pharos)
        end = math.ceil((time.time() + 120) / WINDOW_SECONDS) * WINDOW_SECONDS
        time.sleep(end + 60 - time.time())
        from_heads = [aggregates(node, end) for node in entries]
        for name, node, before in zip(["one node", "three nodes"], entries, from_heads):
            assert all(any(job in key for key in before) for job in ["scraped", "pushed"]), before
            eventually("the raw files have expired", partial(has_expired, node, end), 90 * 60)
            after = aggregates(node, end)
            assert after.keys() == before.keys(), (name, after.keys() ^ before.keys())
            wrong = {key: (value, after[key]) for key, value in before.items() if not math.isclose(value, after[key], rel_tol=1e-12)}
            assert not wrong, (name, wrong)
            assert not node.data("/api/v1/status/cluster")["problems"], name
            print(f"{name}: all {len(before)} aggregates are the same without the raw files", flush=True)


if __name__ == "__main__":
    main()
