#!/usr/bin/env python3
"""Measures what many small tenants cost: the memory and idle CPU of each node, and the data files per tenant and block.

Each tenant writes all of its series once into an old block, and once at the current time, which closes that block. The
script fails if a sample is missing or a cost exceeds its bound. Needs a release build and `pip install cramjam`.
"""

import argparse
import json
import os
import subprocess
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cramjam import snappy

from cardinality import now_ms, own_metric, series, start_cluster
from servers import WRITE_HEADERS, Server, Servers, eventually, servers

BLOCK_MS = 2 * 3600 * 1000


def start(group: Servers, options: argparse.Namespace) -> list[Server]:
    unlimited = "--storage.max-tenants=0"
    if options.nodes == 3:
        nodes = start_cluster(group, options.pharos, options.memory_mib, "", unlimited)
        eventually("the replicas are placed", lambda: is_at_rest(nodes[0]))
    else:
        flags = [f"--memory.limit={options.memory_mib}MB", f"--object-store=file://{group.folder}/objects", "--web.enable-admin-api"]
        nodes = [group.pharos(options.pharos, unlimited, *flags).ready()]
    limits = b"default: {ingestion_tenant_shard_size: %d}" % options.shard_size
    eventually("the limits are accepted", lambda: nodes[0].ask("PUT", "/api/v1/config/documents/limits.yml?expected=0", limits)[0] == 200)
    eventually("all nodes have the limits", lambda: all(shard_size(node) == options.shard_size for node in nodes))
    return nodes


def is_at_rest(node: Server) -> bool:
    status = node.data("/api/v1/status/cluster")
    return all(len(partition["replicas"]) == 3 for partition in status["partitions"]) and status["left"]["leaders"] == 0


def shard_size(node: Server) -> int:
    return int(json.loads(node.ask("GET", "/api/v1/user_limits")[1])["ingestion_tenant_shard_size"])


def header(tenant: int) -> dict[str, str]:
    return {"X-Scope-OrgID": f"tenant-{tenant}"}


def write_all(nodes: list[Server], options: argparse.Namespace, at_ms: int) -> float:
    """Writes one sample to each series of each tenant, and returns the seconds that it took."""
    labels = ({"__name__": f"metric_{i // options.targets}", "job": "app", "instance": f"host-{i % options.targets}"} for i in range(options.series))
    body, began = bytes(snappy.compress_raw(b"".join(series(one, at_ms) for one in labels))), time.monotonic()

    def is_accepted(tenant: int) -> bool:
        status, response = nodes[tenant % len(nodes)].ask("POST", "/api/v1/write", body, WRITE_HEADERS | header(tenant))
        assert status in (204, 429, 503), (tenant, status, response)
        return status == 204

    with ThreadPoolExecutor(options.senders) as senders:
        list(senders.map(lambda tenant: eventually("a write is accepted", lambda: is_accepted(tenant)), range(options.tenants)))
    return time.monotonic() - began


def wait_sealed(nodes: list[Server], store: Path, options: argparse.Namespace) -> Counter[tuple[str, int]]:
    """Returns the number of data files of each tenant and block, once they hold all series."""
    counts: Counter[tuple[str, int]] = Counter()

    def is_sealed() -> bool:
        time.sleep(2)
        # Listing the store reads every manifest, so it waits until each tenant can have one.
        if own_metric(nodes[0], "prometheus_tsdb_head_truncations_total") < options.tenants:
            return False
        listing = subprocess.run([options.pharos, "store", "ls", "--json", store], capture_output=True, check=True)
        files = json.loads(listing.stdout)["files"]
        counts.clear()
        counts.update((file["tenant"], file["min_time_ms"] // BLOCK_MS) for file in files)
        return bool(sum(file["series"] for file in files) >= options.tenants * options.series)

    eventually("the old block is sealed", is_sealed, 900)
    return counts


def cpu_seconds(node: Server) -> float:
    user, system = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def cpu_percent(nodes: list[Server], seconds: float) -> list[float]:
    before = [cpu_seconds(node) for node in nodes]
    time.sleep(seconds)
    return [round((cpu_seconds(node) - used) / seconds * 100, 1) for node, used in zip(nodes, before, strict=True)]


def status_mb(node: Server, name: str) -> int:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{node.process.pid}/status").read_text().splitlines())
    return int(status[name].split()[0]) * 1024 // 10**6


def check_samples(nodes: list[Server], options: argparse.Namespace) -> None:
    """Reads back about a hundred tenants."""
    for tenant in range(0, options.tenants, max(options.tenants // 100, 1)):
        status, body = nodes[(tenant + 1) % len(nodes)].ask("GET", "/api/v1/query?query=%7Bjob=%22app%22%7D[1d]", b"", header(tenant))
        assert status == 200, (tenant, status, body)
        assert [len(one["values"]) for one in json.loads(body)["data"]["result"]] == [2] * options.series, f"tenant {tenant} lacks samples"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--tenants", type=int, default=10_000)
    parser.add_argument("--series", type=int, default=100, help="series of each tenant")
    parser.add_argument("--targets", type=int, default=5, help="targets of each tenant")
    parser.add_argument("--shard-size", type=int, default=1, help="ingestion_tenant_shard_size")
    parser.add_argument("--senders", type=int, default=32, help="concurrent requests")
    parser.add_argument("--memory-mib", type=int, default=2048, help="memory limit of each node")
    parser.add_argument("--settle-seconds", type=float, default=75, help="pause after sealing, for the cleanup that follows a first file")
    parser.add_argument("--idle-seconds", type=float, default=60, help="length of the CPU measurement")
    parser.add_argument("--max-rss-mb", type=int, default=1000, help="bound on the idle RSS of a node")
    parser.add_argument("--max-cpu-percent", type=float, default=5, help="bound on the idle CPU of a node, in percent of a core")
    options = parser.parse_args()
    with servers() as group:
        nodes = start(group, options)
        print(f"first writes, with registration: {write_all(nodes, options, now_ms() - 3 * BLOCK_MS):.1f} s", flush=True)
        print(f"second writes: {write_all(nodes, options, now_ms()):.1f} s", flush=True)
        began = time.monotonic()
        files = wait_sealed(nodes, group.folder / "objects", options)
        print(f"sealed after {time.monotonic() - began:.0f} s: {files.total()} data files, at most {max(files.values())} per tenant and block")
        print(f"CPU while settling, in percent of a core: {cpu_percent(nodes, options.settle_seconds)}", flush=True)
        cpu = cpu_percent(nodes, options.idle_seconds)
        rss, anonymous, peak = ([status_mb(node, name) for node in nodes] for name in ("VmRSS", "RssAnon", "VmHWM"))
        print(f"idle CPU, in percent of a core: {cpu}\nRSS in MB: {rss}, of which anonymous: {anonymous}; peak RSS: {peak}")
        check_samples(nodes, options)
        assert max(files.values()) <= (options.shard_size or options.targets), "a tenant has too many data files"
        assert max(rss) <= options.max_rss_mb, "a node uses too much memory"
        assert max(cpu) <= options.max_cpu_percent, "an idle node uses too much CPU"


if __name__ == "__main__":
    main()
