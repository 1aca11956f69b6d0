#!/usr/bin/env python3
"""Measures the requests to the object store and the local disk space that ADR 37 and docs/format/chunk.md report.

Three nodes ship current samples. Three others first idle, and then seal, compact and downsample a day of samples. It
takes about eight minutes, and needs `pip install cramjam`.
"""

import argparse
import random
import re
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from cardinality import is_at_rest, now_ms, own_metric, send, start_cluster
from servers import Server, eventually, servers
from wire import field

PARTITIONS = 24
TARGETS = 240
SERIES = 1200
BLOCKS = 12
BLOCK_MS = 2 * 3_600_000
SHIP_SECONDS = 5
PHASE_SECONDS = 60
CHECKPOINTS_SECONDS = 10
COMPACTION_SECONDS = 150
OPERATION = re.compile(r'^pharos_object_store_operations_total\{operation="(\w+)".* (\d+)$', re.MULTILINE)


def write(nodes: list[Server], times_ms: Iterable[int]) -> None:
    """Writes counters whose increments are random."""
    encoded, times_ms = [], list(times_ms)
    for at in range(SERIES):
        labels = {"__name__": f"counter_{at // TARGETS}", "instance": f"host-{at % TARGETS}", "job": "app"}
        fields = [field(1, field(1, name) + field(2, text)) for name, text in labels.items()]
        fields += [field(2, field(1, float(ts // 150 % 10**8 + random.randrange(100))) + field(2, ts)) for ts in times_ms]
        encoded.append(field(1, b"".join(fields)))
    status, response = send(nodes, 0, b"".join(encoded))
    assert status == 204, response


def requests(nodes: list[Server]) -> Counter[str]:
    counts: Counter[str] = Counter()
    for node in nodes:
        for operation, count in OPERATION.findall(node.ask("GET", "/metrics")[1].decode()):
            counts[operation] += int(count)
    return counts


def report(nodes: list[Server], unit: str, units: float, work: Callable[[], None]) -> None:
    before, began = requests(nodes), time.monotonic()
    work()
    counts = {name: round(count / units, 2) for name, count in (requests(nodes) - before).items()}
    print(f"requests per {unit}, in {time.monotonic() - began:.0f} s: {counts}", flush=True)


def write_blocks(nodes: list[Server], start_ms: int) -> None:
    """Writes one more block than is sealed. Only the first has a sample every 15 seconds."""
    for minute in range(0, 120, 10):
        write(nodes, range(start_ms + minute * 60_000, start_ms + (minute + 10) * 60_000, 15_000))
    time.sleep(CHECKPOINTS_SECONDS)
    chunk_bytes = sum(file.stat().st_size for file in nodes[0].folder.glob("data/**/chunks*/*"))
    print(f"chunk files: {chunk_bytes / (SERIES * BLOCK_MS / 15_000):.1f} bytes per sample and replica", flush=True)
    for block in range(1, BLOCKS + 1):
        write(nodes, range(start_ms + block * BLOCK_MS, start_ms + (block + 1) * BLOCK_MS, BLOCK_MS // 4))
    eventually("the blocks are sealed", lambda: own_metric(nodes[0], "prometheus_tsdb_head_truncations_total") >= BLOCKS * PARTITIONS, 600)
    time.sleep(COMPACTION_SECONDS)


def write_steadily(nodes: list[Server]) -> None:
    until = time.monotonic() + PHASE_SECONDS
    while time.monotonic() < until:
        write(nodes, [now_ms()])
        time.sleep(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    pharos = parser.parse_args().pharos
    with servers() as group:
        nodes = start_cluster(group, pharos, 2048, "", f"--object-store.ship-interval={SHIP_SECONDS}s")
        eventually("the replicas are placed", lambda: is_at_rest(nodes[0]))
        write_steadily(nodes)
        report(nodes, "partition and shipping interval", PARTITIONS * PHASE_SECONDS / SHIP_SECONDS, lambda: write_steadily(nodes))
    with servers() as group:
        nodes = start_cluster(group, pharos, 2048, "", "--object-store.ship-interval=0", "--storage.checkpoint-interval=2s", "--storage.downsampling")
        eventually("the replicas are placed", lambda: is_at_rest(nodes[0]))
        report(nodes, "idle node and minute", len(nodes) * PHASE_SECONDS / 60, lambda: time.sleep(PHASE_SECONDS))
        start_ms = (now_ms() // (BLOCKS * BLOCK_MS) - 3) * BLOCKS * BLOCK_MS
        report(nodes, "tenant, partition and block", PARTITIONS * BLOCKS, lambda: write_blocks(nodes, start_ms))


if __name__ == "__main__":
    main()
