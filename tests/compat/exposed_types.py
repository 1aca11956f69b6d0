"""Generates the scrapes of a target that has every metric type, with exemplars, start timestamps and restarts."""

import random
from collections import Counter
from dataclasses import dataclass

from wire import delimited, field

PROTOBUF = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"
OPENMETRICS = "application/openmetrics-text; version=1.0.0"
BOUNDS = [0.1, 1.0, 2.5]
COUNTER, GAUGE, SUMMARY, UNTYPED, HISTOGRAM, GAUGE_HISTOGRAM = range(6)


@dataclass
class Process:
    """What one process has observed up to a scrape."""

    name: str
    at_ms: int
    started_ms: int
    observed: list[float]
    trace: str

    def cumulative(self) -> list[tuple[float, int]]:
        return [(bound, sum(value <= bound for value in self.observed)) for bound in [*BOUNDS, float("inf")]]

    def has_exemplar(self, bound: float) -> bool:
        return bound == next(upper for upper, _ in self.cumulative() if self.observed[-1] <= upper)


def history(seed: int, times_ms: range, processes: int) -> list[list[Process]]:
    """Returns the processes at each scrape. Some restarts show only in the start timestamp."""
    rng = random.Random(seed)
    scrapes: list[list[Process]] = [[] for _ in times_ms]
    for number in range(processes):
        started_ms, observed = times_ms.start - 60_000, list[float]()
        for scrape, at_ms in zip(scrapes, times_ms, strict=True):
            if rng.random() < 0.2:
                started_ms, observed = at_ms - rng.randint(1, times_ms.step - 1), []
            observed = observed + [rng.choice([-1, 1, 1, 1]) * 2 ** rng.uniform(-5, 3) for _ in range(rng.randint(1, 9))]
            scrape.append(Process(f"p{number}", at_ms, started_ms, observed, f'{rng.getrandbits(32):x}"\\'))
    return scrapes


def timestamp(ms: int) -> bytes:
    return field(1, ms // 1000) + field(2, ms % 1000 * 1_000_000)


def zigzag(number: int) -> int:
    return 2 * number if number >= 0 else -2 * number - 1


def exemplar(it: Process, earlier_ms: int = 0) -> bytes:
    return field(1, field(1, "trace_id") + field(2, it.trace)) + field(2, it.observed[-1]) + field(3, timestamp(it.at_ms - earlier_ms))


def classic(it: Process) -> bytes:
    buckets = (field(1, count) + field(2, bound) + field(3, exemplar(it)) * it.has_exemplar(bound) for bound, count in it.cumulative())
    return field(1, len(it.observed)) + field(2, sum(it.observed)) + b"".join(field(3, bucket) for bucket in buckets)


def native(it: Process, weight: float | None = None) -> bytes:
    """Encodes an exponential histogram. With a `weight` for each observation, it has float counts."""
    zeros = sum(abs(value) <= 0.125 for value in it.observed)
    encoded = field(2, sum(it.observed)) + field(5, 0) + field(6, 0.125)
    encoded += field(4, weight * len(it.observed)) + field(8, weight * zeros) if weight else field(1, len(it.observed)) + field(7, zeros)
    for sign, spans_field in [(-1, 9), (1, 12)]:
        indexes = (next(index for index in range(-2, 4) if sign * value <= 2.0**index) for value in it.observed if sign * value > 0.125)
        next_index = before = 0
        for index, count in sorted(Counter(indexes).items()):
            encoded += field(spans_field, field(1, zigzag(index - next_index)) + field(2, 1))
            encoded += field(spans_field + 2, weight * count) if weight else field(spans_field + 1, zigzag(count - before))
            next_index, before = index + 1, count
    return encoded + field(16, exemplar(it)) + field(16, exemplar(it, 100))


def protobuf(processes: list[Process]) -> bytes:
    def values(it: Process) -> dict[tuple[str, int], bytes]:
        count, started = len(it.observed), timestamp(it.started_ms)
        quantile = field(3, field(1, 0.5) + field(2, sorted(it.observed)[count // 2]))
        return {
            ("orders_total", COUNTER): field(3, field(1, float(count)) + field(2, exemplar(it)) + field(3, started)),
            ("level", GAUGE): field(2, field(1, it.observed[-1])),
            ("other", UNTYPED): field(5, field(1, it.observed[0])),
            ("pause", SUMMARY): field(4, field(1, count) + field(2, sum(it.observed)) + quantile + field(4, started)),
            ("size", HISTOGRAM): field(7, classic(it) + field(15, started)),
            ("queued", GAUGE_HISTOGRAM): field(7, classic(it)),
            ("latency", HISTOGRAM): field(7, native(it) + field(15, started)),
            ("weighted", HISTOGRAM): field(7, native(it, 0.25) + field(15, started)),
            ("age", GAUGE_HISTOGRAM): field(7, native(it)),
        }

    def family(name: str, kind: int, it: Process, value: bytes) -> bytes:
        metric = field(1, field(1, "process") + field(2, it.name)) + value + field(6, it.at_ms)
        return delimited(field(1, name) + field(3, kind) + field(4, metric))

    # Prometheus 3.17 reads the exemplars of only the first native histogram in a message, so each metric gets its own.
    return b"".join(family(name, kind, it, value) for it in processes for (name, kind), value in values(it).items())


def openmetrics(processes: list[Process]) -> bytes:
    def samples(it: Process) -> dict[str, list[str]]:
        def line(name: str, value: float, labels: str = "", has_exemplar: bool = False) -> str:
            trace = it.trace.replace("\\", "\\\\").replace('"', '\\"')
            tail = f' # {{trace_id="{trace}"}} {it.observed[-1]} {it.at_ms / 1000}' * has_exemplar
            return f'{name}{{process="{it.name}"{labels}}} {value} {it.at_ms / 1000}{tail}'

        def buckets(name: str) -> list[str]:
            bounds = ((str(bound).replace("inf", "+Inf"), count, it.has_exemplar(bound)) for bound, count in it.cumulative())
            return [line(f"{name}_bucket", count, f',le="{bound}"', has_exemplar) for bound, count, has_exemplar in bounds]

        count, total, started = len(it.observed), sum(it.observed), it.started_ms / 1000
        return {
            "orders counter": [line("orders_total", count, has_exemplar=True), line("orders_created", started)],
            "level gauge": [line("level", it.observed[-1])],
            "build info": [line("build_info", 1, ',version="1"')],
            "mode stateset": [line("mode", count % 2, ',mode="a"'), line("mode", 1 - count % 2, ',mode="b"')],
            "pause summary": [line("pause", total, ',quantile="0.5"'), line("pause_sum", total), line("pause_count", count)],
            "size histogram": [*buckets("size"), line("size_count", count), line("size_sum", total), line("size_created", started)],
            "queued gaugehistogram": [*buckets("queued"), line("queued_gcount", count), line("queued_gsum", total)],
        }

    families: dict[str, list[str]] = {}
    for it in processes:
        for family, lines in samples(it).items():
            families.setdefault(family, [f"# TYPE {family}"]).extend(lines)
    return "\n".join([*(line for lines in families.values() for line in lines), "# EOF\n"]).encode()
