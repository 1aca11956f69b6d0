"""Gives the same samples to a Prometheus, which keeps them all, and to a Pharos, which keeps only downsampled data of most."""

import json
import math
import struct
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from urllib.parse import urlencode

from samples import ADMIN, HOUR, MINUTE, ONE_PARTITION, label_fields, series, write
from servers import Server, Servers, eventually
from thanos_blocks import STALE
from wire import field, varint

DAY = 24 * HOUR
# A time in 2022 at which the longest files begin, with blocks of ten minutes, a day or two weeks.
BEGIN = 19_152 * DAY
SAMPLES_PER_REQUEST = 20_000

Points = dict[tuple[str, int], float]


@dataclass
class Series:
    labels: dict[str, str]
    samples: list[tuple[int, float]]
    # The values are then the counts of native histograms.
    is_native: bool = False


@dataclass
class Target:
    """A scrape target. All times are in hours from `BEGIN`, and no scrape is at a multiple of five seconds."""

    name: str
    interval: int
    lives: Sequence[tuple[float, float]]
    restarts: Sequence[float] = ()
    has_markers: bool = True

    def series(self, metric: str, value_at: Callable[[float, float], float], is_native: bool = False, **labels: str) -> Series:
        """`value_at` gets the seconds since `BEGIN`, and those at which the process has started."""
        offset = 1_300 + sum(self.name.encode()) % 3 * 1_000
        samples = []
        for first, end in self.lives:
            times = range(at(first) // self.interval * self.interval + offset, at(end), self.interval)
            for time in times:
                seconds = (time + time // self.interval % 7 - BEGIN) / 1000
                started = max([-1e6, *(hours * 3600 for hours in self.restarts if hours * 3600 < seconds)])
                samples.append((time + time // self.interval % 7, float(value_at(seconds, started))))
            samples += [(times[-1] + self.interval, STALE)] * self.has_markers
        return Series({"__name__": metric, "job": "j", "instance": self.name, **labels}, samples, is_native)


def at(hours: float) -> int:
    return BEGIN + round(hours * HOUR)


def steady(per_second: float) -> Callable[[float, float], float]:
    return lambda seconds, started: round((seconds - started) * per_second, 3)


def wavy(seconds: float, _: float) -> float:
    return round(50 + 20 * math.sin(seconds / 9000) + seconds * 7 % 11, 2)


def encoded(one: Series, samples: Iterable[tuple[int, float]]) -> bytes:
    floats = []
    histograms = []
    for time, value in samples:
        if one.is_native:
            count = 0 if math.isnan(value) else round(value)
            histograms.append(field(4, field(1, count) + field(3, value) + field(5, 0.001) + field(6, count) + field(15, time)))
        else:
            floats.append(b"\x12\x10\x09" + struct.pack("<d", value) + b"\x10" + varint(time))
    return field(1, label_fields(one.labels) + b"".join(floats + histograms))


def send(servers: Sequence[Server], history: Sequence[Series]) -> None:
    """Sends the samples in order of their time, so that none is late."""
    everything = sorted((time, number, value) for number, one in enumerate(history) for time, value in one.samples)
    for first in range(0, len(everything), SAMPLES_PER_REQUEST):
        by_series: dict[int, list[tuple[int, float]]] = {}
        for time, number, value in everything[first : first + SAMPLES_PER_REQUEST]:
            by_series.setdefault(number, []).append((time, value))
        parts = [encoded(history[number], samples) for number, samples in by_series.items()]
        for server in servers:
            write(server, *parts)


def start_prometheus(group: Servers, *more_flags: str) -> Server:
    """Its head takes samples of any age, and is never compacted."""
    flags = [f"--storage.tsdb.{name}=1000d" for name in ("min-block-duration", "max-block-duration", "retention.time")]
    features = "--enable-feature=native-histograms,promql-experimental-functions"
    return group.prometheus("prometheus", *flags, *more_flags, features, "--web.enable-remote-write-receiver").ready()


def start_pharos(group: Servers, pharos: str, block: str, raw: str, five_minutes: str) -> Server:
    flags = [f"--storage.seal-interval={block}", f"--storage.tsdb.retention.time={raw}", f"--storage.retention.resolution-5m={five_minutes}"]
    flags += ["--storage.retention.resolution-1h=2y", "--enable-feature=promql-experimental-functions"]
    return group.pharos(pharos, ONE_PARTITION, ADMIN, *flags).ready()


def await_resolutions(server: Server, newest: float, resolutions: dict[float, str], seconds: float = 120) -> None:
    """Writes a sample at the hour `newest`, and waits until the finest data at each hour has the given resolution."""
    write(server, series("newest", [at(newest)]))

    def finest(hours: float) -> str | None:
        return server.data("/api/v1/query", query='count({job="j"})', time=(at(hours) + MINUTE // 2) / 1000).get("resolution")

    eventually("the finer data has expired", lambda: all(finest(hours) == it for hours, it in resolutions.items()), seconds)


def graph(server: Server, expression: str, first: float, last: float, step: int) -> tuple[Points | None, list[str]]:
    """Returns the points by their labels and minutes, or `None` if the server rejects the query, and the warnings."""
    parameters = {"query": expression, "start": at(first) / 1000, "end": at(last) / 1000, "step": step / 1000}
    status, body = server.ask("GET", f"/api/v1/query_range?{urlencode(parameters)}")
    if status in (400, 422):
        return None, [body.decode()]
    assert status == 200, (expression, body)
    response = json.loads(body)
    points = {
        (" ".join(value for _, value in sorted(one["metric"].items())), (round(seconds * 1000) - BEGIN) // MINUTE): float(value)
        for one in response["data"]["result"]
        for seconds, value in one.get("values", [])
    }
    return points, response.get("warnings", [])
