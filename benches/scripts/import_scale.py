#!/usr/bin/env python3
"""Imports 10 and 100 million samples, and checks that the time grows in proportion and the client's memory does not.
It then imports both numbers from two replicas, of which the first lacks a tenth of the series.

The blocks have external labels, as those of Thanos do, and the larger import has more of them. Each import goes to a new
node, and must draw its progress bar on a pseudo-terminal. All series share one chunk, so the blocks are cheap to write.
"""

import argparse
import json
import os
import re
import resource
import select
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from blocks import encode_values, write_block
from servers import Server, read_if_alive, servers

BLOCK_MS = 2 * 3_600_000
START_MS = 236_160 * BLOCK_MS
SAMPLES_PER_SERIES = 500
INTERVAL_MS = BLOCK_MS // SAMPLES_PER_SERIES
METRICS = 10
# By how much the time per sample and the peak memory may grow. The machine may be busy, and allocators keep some pages.
TIME_GROWTH_MAX = 2.0
MEMORY_GROWTH_MAX = 1.5
TWO_REPLICAS_TIME_MAX = 2.5
BAR = re.compile(r"\r\x1b\[K\[[# ]+\] (\d+) %, \d+ samples")


@dataclass
class Measurement:
    samples: int
    seconds: float
    # Of the client and the node together. Unlike the time, it does not depend on what else the machine does.
    cpu_seconds: float
    peak_mib: float


def write_blocks(folder: Path, blocks: int, series: int, replica: str, offset_ms: int) -> None:
    chunk = encode_values([at * at // 7 for at in range(SAMPLES_PER_SERIES)], INTERVAL_MS)
    labels = [({"__name__": f"metric_{at % METRICS}", "job": "node", "instance": f"host-{at // METRICS}"}, 0) for at in range(series)]
    for start_ms in range(START_MS, START_MS + blocks * BLOCK_MS, BLOCK_MS):
        write_block(folder, range(start_ms + offset_ms, start_ms + BLOCK_MS, INTERVAL_MS), [chunk], labels)
    for meta in folder.glob("*/meta.json"):
        meta.write_text(json.dumps({"thanos": {"labels": {"cluster": "eu", "replica": replica}}} | json.loads(meta.read_text())))


def run_on_terminal(command: list[str]) -> tuple[str, float]:
    """Returns what the command has printed, and its peak memory in MiB."""
    reader, terminal = os.openpty()
    screen = b""
    peak_kib = 0
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=terminal, stderr=terminal) as process:
        os.close(terminal)
        # The read fails once the other side is closed.
        with suppress(OSError):
            while True:
                # The peak that `wait4` reports would include the memory of this script.
                if peak := re.search(r"VmHWM:\s*(\d+)", read_if_alive(Path(f"/proc/{process.pid}/status"))):
                    peak_kib = int(peak[1])
                if select.select([reader], [], [], 0.1)[0]:
                    if not (text := os.read(reader, 4096)):
                        break
                    screen += text
    os.close(reader)
    assert process.returncode == 0 and peak_kib, screen.decode()[-2000:]
    return screen.decode(), peak_kib / 1024


def cpu_seconds(node: Server) -> tuple[float, float]:
    """Returns what the commands that have ended and the node have used so far."""
    clients = resource.getrusage(resource.RUSAGE_CHILDREN)
    return clients.ru_utime + clients.ru_stime, node.cpu_seconds()


def stored_samples(node: Server, block: int) -> int:
    # `count_over_time` drops the name, so one query for all metrics would have series with equal labels.
    queries = (f'sum(count_over_time(metric_{number}{{cluster="eu", replica=""}}[{BLOCK_MS}ms]))' for number in range(METRICS))
    at = (START_MS + (block + 1) * BLOCK_MS - 1) / 1000
    results = (node.data("/api/v1/query", query=query, time=at)["result"] for query in queries)
    return sum(int(element["value"][1]) for result in results for element in result)


def measure(pharos: str, samples: int, series: int, replicas: int = 1) -> Measurement:
    block_samples = series * SAMPLES_PER_SERIES
    blocks = max(round(samples / block_samples), 2)
    with servers() as group:
        folder = group.folder / "blocks"
        if replicas == 2:
            write_blocks(folder, blocks, series - series // 10, "a", 0)
        write_blocks(folder, blocks, series, "b", INTERVAL_MS // 3)
        node = group.pharos(pharos, "--storage.tsdb.retention.time=10y").ready()
        began = time.monotonic()
        cpu_before = cpu_seconds(node)
        screen, peak_mib = run_on_terminal([pharos, "import", str(folder), "--replica-label=replica", f"--url=http://127.0.0.1:{node.port}"])
        of_client, of_node = (after - before for before, after in zip(cpu_before, cpu_seconds(node)))
        measured = Measurement(blocks * block_samples, time.monotonic() - began, of_client + of_node, peak_mib)
        print(f"{measured.samples} samples in {blocks} blocks of {replicas} replicas: {measured.seconds:.1f} s")
        print(f"  the client used {of_client:.1f} CPU seconds and peaked at {peak_mib:.0f} MiB, the node {of_node:.1f} CPU seconds", flush=True)
        assert len(set(BAR.findall(screen))) > 1, f"no progress bar has advanced: {screen[-2000:]!r}"
        assert f"imported {measured.samples} samples" in screen, screen[-2000:]
        assert [stored_samples(node, block) for block in range(blocks)] == [block_samples] * blocks
    return measured


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("--small", type=int, default=10_000_000, help="samples of the first import, rounded to at least two blocks")
    parser.add_argument("--large", type=int, default=100_000_000, help="samples of the second import")
    parser.add_argument("--series", type=int, default=10_000, help=f"series in each block, each with {SAMPLES_PER_SERIES} samples")
    options = parser.parse_args()
    small, large = (measure(options.pharos, samples, options.series) for samples in (options.small, options.large))
    small_pair, large_pair = (measure(options.pharos, samples, options.series, replicas=2) for samples in (options.small, options.large))

    time_growth = large.cpu_seconds / large.samples / (small.cpu_seconds / small.samples)
    memory_growth = max(large.peak_mib / small.peak_mib, large_pair.peak_mib / small_pair.peak_mib)
    print(f"the CPU time per sample has changed by a factor of {time_growth:.2f}, and the peak memory by {memory_growth:.2f}")
    print(f"two replicas take {large_pair.seconds / large.seconds:.2f} times as long as one, and {large_pair.cpu_seconds / large.cpu_seconds:.2f} times the CPU time")
    assert time_growth <= TIME_GROWTH_MAX
    assert memory_growth <= MEMORY_GROWTH_MAX
    assert large_pair.cpu_seconds <= TWO_REPLICAS_TIME_MAX * large.cpu_seconds
    assert large_pair.seconds <= TWO_REPLICAS_TIME_MAX * large.seconds


if __name__ == "__main__":
    main()
