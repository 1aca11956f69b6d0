"""Generates several days of samples as remote-write requests, and compares the results of queries over them."""

import math
import struct
import time
from collections.abc import Iterator
from random import Random
from typing import Any

from cramjam import snappy

from servers import Server
from wire import field, varint

MINUTE_MS, HOUR_MS, DAY_MS = 60_000, 3_600_000, 86_400_000
STALE = b"\x09" + struct.pack("<Q", 0x7FF0000000000002)
INSTANCES = 12
BOUNDS = ["0.1", "0.5", "1.0", "5.0", "+Inf"]
QUERIES = [
    "temperature",
    "timestamp(requests_total)",
    "rate(requests_total[5m])",
    "sum by (job) (increase(requests_total[3h]))",
    "resets(requests_total[6h])",
    "max_over_time(temperature[1h])",
    "avg_over_time(temperature[2h])",
    "quantile_over_time(0.9, temperature[1h])",
    "count by (instance) (pod_up)",
    "sum(count_over_time(pod_up[1h]))",
    "histogram_quantile(0.9, sum by (le) (rate(wait_seconds_bucket[30m])))",
    "size_bytes",
    "sum(rate(size_bytes[30m]))",
    "histogram_quantile(0.5, rate(size_bytes[1h]))",
    "histogram_count(size_bytes) / on (instance) requests_total",
]


def began_ms(days: int) -> int:
    return (time.time_ns() // 10**6 // DAY_MS - days - 1) * DAY_MS


def series(name: str, instance: int, content: bytes, **more: str) -> bytes:
    labels = sorted({"__name__": name, "instance": f"host-{instance}", "job": f"job-{instance % 3}", **more}.items())
    return field(1, b"".join(field(1, field(1, label) + field(2, text)) for label, text in labels) + content)


def sample(at_ms: int, value: float | None) -> bytes:
    return field(2, (STALE if value is None else field(1, float(value))) + field(2, at_ms))


def histogram(at_ms: int, counts: list[int]) -> bytes:
    deltas = [count - before for count, before in zip(counts, [0, *counts])]
    zigzag = b"".join(varint(2 * delta if delta >= 0 else -2 * delta - 1) for delta in deltas)
    buckets = field(11, field(2, len(counts))) + field(12, zigzag)
    return field(4, field(1, sum(counts)) + field(3, sum(counts) * 1.5) + buckets + field(15, at_ms))


def requests(start_ms: int, days: int, seed: int) -> Iterator[bytes]:
    """Yields one request per minute.

    The data has counters with resets and gaps, gauges with NaN, series churn, and classic and native histograms.
    """
    chance = Random(seed)
    totals, buckets = [0] * INSTANCES, [[0] * len(BOUNDS) for _ in range(INSTANCES)]
    for minute in range(days * 24 * 60):
        request = []
        for host in (host for host in range(INSTANCES) if chance.random() > 0.01):
            at_ms = start_ms + minute * MINUTE_MS + host * 1000 + chance.randrange(20)
            if chance.random() < 0.002:
                totals[host], buckets[host] = 0, [0] * len(BOUNDS)
            totals[host] += chance.randrange(1, 100)
            buckets[host] = counts = [count + chance.randrange(9) for count in buckets[host]]
            pod, age = divmod(minute + 17 * host, 200)
            request += [
                series("requests_total", host, sample(at_ms, totals[host])),
                series("temperature", host, sample(at_ms, math.nan if chance.random() < 0.001 else chance.gauss(20, 5))),
                series("pod_up", host, sample(at_ms, None if age == 199 else 1), pod=f"pod-{pod}"),
                series("size_bytes", host, histogram(at_ms, counts)),
                *(series("wait_seconds_bucket", host, sample(at_ms, sum(counts[: at + 1])), le=bound) for at, bound in enumerate(BOUNDS)),
            ]
        yield b"".join(request)


def write(server: Server, start_ms: int, days: int, seed: int) -> None:
    for request in requests(start_ms, days, seed):
        status, answer = server.write(bytes(snappy.compress_raw(request)))
        assert status == 204, (status, answer)


def answers(server: Server, start_ms: int, end_ms: int) -> dict[str, list[Any]]:
    """Returns all raw samples, and each query's result at a step that downsampled files can serve and one they cannot.
    """
    found = {"all samples": server.data("/api/v1/query", query=f'{{job=~"job-.*"}}[{end_ms - start_ms + 1}ms]', time=end_ms / 1000)}
    for query in QUERIES:
        for step in (3600, 433):
            found[f"{query}, step {step}"] = server.data("/api/v1/query_range", query=query, start=start_ms / 1000, end=end_ms / 1000, step=step)
    return {name: sorted(data["result"], key=lambda one: sorted(one["metric"].items())) for name, data in found.items()}


def is_same(one: Any, other: Any, tolerance: float) -> bool:
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(is_same(one[key], other[key], tolerance) for key in one)
    if isinstance(one, list) and isinstance(other, list):
        return len(one) == len(other) and all(is_same(*pair, tolerance) for pair in zip(one, other))
    try:
        return one == other or math.isclose(float(one), float(other), rel_tol=tolerance)
    except (TypeError, ValueError):
        return False


def compare(what: str, expected: dict[str, list[Any]], found: dict[str, list[Any]]) -> None:
    """Exits if the results differ.

    Raw samples must be bit-identical. Other results have a tolerance, because the order of summation is not fixed.
    """
    wrong = [name for name in expected if not expected[name] or not is_same(expected[name], found[name], 0 if name == "all samples" else 1e-12)]
    if wrong:
        raise SystemExit(f"{what}: no answer or another one to {wrong}")
    points = {name: sum(len(one.get("values", [])) + len(one.get("histograms", [])) for one in result) for name, result in expected.items()}
    print(f"{what}: {points.pop('all samples')} samples and {sum(points.values())} points of {len(points)} queries are equal", flush=True)


def total(server: Server, metric: str) -> float:
    """Returns the sum of the server's own metrics whose lines start with `metric`."""
    return sum(float(line.split()[-1]) for line in server.ask("GET", "/metrics")[1].decode().splitlines() if line.startswith(metric))


def is_compacted(node: Server) -> bool:
    return total(node, "pharos_storage_compaction_written_bytes_total") > 0 and total(node, "pharos_storage_compaction_pending_files") == 0


def restarted(node: Server) -> Server:
    """Kills and restarts the node, which clears its results cache."""
    node.kill()
    node.start()
    return node.ready()
