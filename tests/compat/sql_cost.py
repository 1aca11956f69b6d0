#!/usr/bin/env python3
"""Measures the CPU time of grouped aggregates in SQL and in PromQL, and the memory of a node during exports.

It passes if SQL returns the same values for at most twice the CPU time, and no export adds more than `--growth-mib`.
Needs a release build and `pip install cramjam numpy pyarrow`.
"""

import argparse
import http.client
import math
import shutil
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from urllib.parse import urlencode

import numpy as np
import pyarrow as pa
import pyarrow.parquet
from cardinality import now_ms, send
from servers import Server, eventually, servers
from small_tenants import cpu_seconds
from wire import field

# All samples are within one hour, so they stay in the head and no sealing disturbs the measurements.
SAMPLES, INTERVAL_MS, BUCKET_MS = 1200, 3000, 300_000
SERIES_PER_REQUEST = 100
JOBS = 20


def load(node: Server, count: int, start_ms: int) -> None:
    template = b"".join(field(2, field(1, 0.0) + field(2, start_ms + at * INTERVAL_MS)) for at in range(SAMPLES))
    samples, noise = np.frombuffer(template, np.uint8).reshape(SAMPLES, -1).copy(), np.random.default_rng(1)

    def series(number: int) -> bytes:
        labels = {"__name__": "load", "id": str(number % 100), "instance": f"host-{number // 100}", "job": f"job-{number % JOBS}"}
        samples[:, 3:11] = noise.integers(0, 100, SAMPLES).astype("<f8").view(np.uint8).reshape(SAMPLES, 8)
        return field(1, b"".join(field(1, field(1, name) + field(2, text)) for name, text in labels.items()) + samples.tobytes())

    for first in range(0, count, SERIES_PER_REQUEST):
        status, answer = send([node], 0, b"".join(map(series, range(first, min(count, first + SERIES_PER_REQUEST)))))
        assert status == 204, (status, answer)


def cpu_of(node: Server, work: Callable[[], object]) -> float:
    """Returns the CPU time of one run. The kernel counts it in ticks, so a short query is repeated."""
    before, runs = cpu_seconds(node), 0
    while cpu_seconds(node) - before < 0.3:
        work()
        runs += 1
    return (cpu_seconds(node) - before) / runs


def compare(node: Server, start_ms: int, function: str, bucket_ms: int | None) -> float:
    length_ms = SAMPLES * INTERVAL_MS
    width_ms = bucket_ms or length_ms
    groups = "job" if bucket_ms is None else f"job, date_bin('{bucket_ms} milliseconds', ts)"
    sql = partial(node.data, "/api/v1/sql", query=f"SELECT {function}(value) FROM load GROUP BY {groups} ORDER BY {groups}")
    # A PromQL window includes its end, and a bucket its start.
    steps = {"start": (start_ms + width_ms - 1) / 1000, "end": (start_ms + length_ms - 1) / 1000, "step": width_ms / 1000}
    promql = partial(node.data, "/api/v1/query_range", query=f"{function} by (job) ({function}_over_time(load[{width_ms}ms]))", nocache=1, **steps)
    expected = [float(value) for series in promql()["result"] for _, value in series["values"]]
    assert all(math.isclose(a, b) for [a], b in zip(sql()["rows"], expected, strict=True))
    of_sql, of_promql = map(min, zip(*((cpu_of(node, sql), cpu_of(node, promql)) for _ in range(3))))
    print(f"{function} by {groups}: SQL {of_sql:.3f} s, PromQL {of_promql:.3f} s of CPU, ratio {of_sql / of_promql:.2f}", flush=True)
    return of_sql / of_promql


def exported_rows(node: Server, kind: str) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", node.port)
    connection.request("GET", "/api/v1/sql?" + urlencode({"query": "SELECT * FROM load", "format": kind}))
    response = connection.getresponse()
    assert response.status == 200, response.read()
    if kind == "arrow":
        return sum(batch.num_rows for batch in pa.ipc.open_stream(response))
    with tempfile.TemporaryFile() as file:
        shutil.copyfileobj(response, file)
        return pyarrow.parquet.read_metadata(file).num_rows


def export(node: Server, kind: str, rows: int) -> float:
    began, memory = time.monotonic(), [node.memory_mib()]
    with ThreadPoolExecutor(1) as client:
        exported = client.submit(exported_rows, node, kind)
        while not exported.done():
            time.sleep(0.05)
            memory.append(node.memory_mib())
    assert exported.result() == rows, exported.result()
    course = ", ".join(f"{memory[(len(memory) - 1) * quarter // 4]:.0f}" for quarter in range(5))
    print(f"{kind}: {rows} rows in {time.monotonic() - began:.1f} s; MiB at each quarter: {course}; peak {max(memory):.0f}", flush=True)
    return max(memory) - memory[0]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("--rows", type=int, default=100_000_000)
    parser.add_argument("--growth-mib", type=int, default=200)
    options = parser.parse_args()
    count, start_ms = math.ceil(options.rows / SAMPLES), now_ms() // BUCKET_MS * BUCKET_MS - SAMPLES * INTERVAL_MS
    with servers() as group:
        node = group.pharos(options.pharos, "--query.timeout=5m", "--object-store.ship-interval=0").ready()
        eventually("SQL is available", lambda: node.ask("GET", "/api/v1/sql?query=SELECT+1")[0] == 200)
        load(node, count, start_ms)
        ratios = [compare(node, start_ms, *case) for case in [("sum", None), ("max", None), ("avg", BUCKET_MS)]]
        growth = [export(node, kind, count * SAMPLES) for kind in ["arrow", "parquet"]]
    if max(ratios) > 2 or max(growth) > options.growth_mib:
        raise SystemExit("a goal was missed")


if __name__ == "__main__":
    main()
