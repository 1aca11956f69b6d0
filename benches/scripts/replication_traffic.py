#!/usr/bin/env python3
"""Measures the bytes that three nodes send each other for a sample, by the order of the series in requests.

200 hosts report the values of one scrape, with timestamps of their own. The series are known before the measurement
begins. Needs `pip install cramjam`.
"""

import argparse
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from cardinality import now_ms, start_cluster
from cramjam import snappy
from servers import Server, servers
from wire import field

HOSTS, SAMPLES_PER_REQUEST, WRITERS, SHARDS = 200, 2000, 4, 4
INTERVAL_MS, IDLE_SECONDS = 15_000, 10


def sent_bytes(nodes: list[Server]) -> float:
    return sum(node.metric("pharos_rpc_sent_bytes_total") for node in nodes)


def write_round(nodes: list[Server], series: list[tuple[int, bytes, float]], start_ms: int) -> None:
    """Sends a sample of each series. Three rounds in a row send each request to every node."""

    def write(first: int) -> None:
        samples = series[first : first + SAMPLES_PER_REQUEST]
        body = b"".join(field(1, labels + field(2, field(1, value) + field(2, start_ms + offset_ms))) for offset_ms, labels, value in samples)
        status, response = nodes[(first + start_ms // INTERVAL_MS) % len(nodes)].write(bytes(snappy.compress_raw(body)))
        assert status == 204, response

    with ThreadPoolExecutor(WRITERS) as writers:
        list(writers.map(write, range(0, len(series), SAMPLES_PER_REQUEST)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("scrape", type=Path, help="a file with the metrics of an exporter")
    options, rng = parser.parse_args(), random.Random(1)
    values = [float(line.rpartition(" ")[2]) for line in options.scrape.read_text().splitlines() if line and line[0] != "#"]
    series = []
    for host, offset_ms in enumerate(sorted(rng.sample(range(INTERVAL_MS), HOSTS))):
        for number, value in enumerate(values):
            labels = {"__name__": f"m{number}", "instance": str(host), "job": "node"}
            series.append((offset_ms, b"".join(field(1, field(1, name) + field(2, text)) for name, text in labels.items()), value))
    orders = {
        "by target": series,
        f"by target within {SHARDS} shards": sorted(series, key=lambda _: rng.randrange(SHARDS)),
        "shuffled": rng.sample(series, len(series)),
    }
    with servers() as group:
        nodes, times = start_cluster(group, options.pharos, 4096), iter(range(now_ms() - 20 * INTERVAL_MS, now_ms(), INTERVAL_MS))
        for _ in nodes:
            write_round(nodes, series, next(times))
        for name, ordered in orders.items():
            before = sent_bytes(nodes)
            write_round(nodes, ordered, next(times))
            print(f"{name}: {(sent_bytes(nodes) - before) / len(series):.1f} bytes per sample")
        before = sent_bytes(nodes)
        time.sleep(IDLE_SECONDS)
        print(f"without samples: {(sent_bytes(nodes) - before) / IDLE_SECONDS / 1000:.0f} kB per second")


if __name__ == "__main__":
    main()
