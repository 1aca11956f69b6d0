"""Imports generated buckets with replicas, shards, holes, clashing labels, flaws and all three resolutions.

A value depends only on its series and its minute, and each replica scrapes at its own second. The truth of a minute is
the sample of the first replica that has it.
"""

import itertools
import random
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from samples import CENTURY, HOUR, MINUTE
from servers import Server
from test_import_series import BEGIN, name_of, report, stored
from thanos_blocks import STALE, write_block

FIVE_MINUTES = 5 * MINUTE
# The first hour, the end and the resolutions of each period.
PERIODS = [(0, 6, [HOUR]), (6, 9, [FIVE_MINUTES, HOUR]), (9, 13, [0, FIVE_MINUTES, HOUR])]
RAW_FROM = 9
END = 13
RECEIVERS = 3
AGGREGATES: dict[str, Callable[[list[float]], float]] = {"count": len, "sum": sum, "min": min, "max": max}

Samples = list[tuple[int, float]]


@dataclass
class Bucket:
    folder: Path
    rng: random.Random
    truth: dict[str, Samples] = field(default_factory=dict)
    replica_labels: set[str] = field(default_factory=set)
    # The names of the metrics that must be refused.
    flawed: set[str] = field(default_factory=set)
    # The number of series in the blocks that have to be read.
    series: int = 0
    # Whether it gets only raw blocks with sorted labels, which is what the compactor of Thanos accepts.
    is_for_thanos: bool = False


def counting(rng: random.Random, resets: set[int]) -> list[float]:
    values = [float(rng.randrange(10_000, 20_000))]
    for minute in range(1, END * 60):
        values.append((0 if minute in resets else values[-1]) + rng.randrange(1, 60))
    return values


def target(rng: random.Random, instance: str) -> dict[str, list[float]]:
    """Returns the value of each series in each minute. The labels of `unsorted` are not in order."""
    resets = set(rng.sample(range(END * 60), rng.randrange(3)))
    names = ["requests_total", "time_bucket le=1", "time_bucket le=+Inf", "time_count", "time_sum"]
    values = {name: counting(rng, resets) for name in names}
    for name in ["load", "nodes site=orders", "nodes site=users", "unsorted zone=1"]:
        values[name] = [float(rng.randrange(-100, 100)) for _ in range(END * 60)]
    return {f"{name} instance={instance}": series for name, series in values.items()}


def holes(rng: random.Random, replicas: int) -> list[set[int]]:
    """Returns the minutes that each replica misses. A window cannot be cut, so each hour is complete in one replica."""
    missed: list[set[int]] = [set() for _ in range(replicas)]
    for hour in range(END):
        for replica in rng.sample(range(replicas), rng.randrange(replicas)):
            first, end = sorted(rng.sample([0, 2, 10, 27, 45, 57, 60], 2))
            missed[replica] |= set(range(hour * 60 + first, hour * 60 + end))
            if hour >= RAW_FROM:
                missed[replica].add(hour * 60 + rng.randrange(5, 55))
    return missed


def scraped(values: list[float], second: int, missed: set[int]) -> Samples:
    """The first failed scrape of a hole leaves a staleness marker."""
    minutes = (minute for minute in range(len(values)) if minute not in missed or (minute and minute - 1 not in missed))
    return [(BEGIN + minute * MINUTE + second * 1000, STALE if minute in missed else values[minute]) for minute in minutes]


def scrape_site(bucket: Bucket, site: str, replicas: int) -> list[dict[str, Samples]]:
    """Returns the series of each replica, and records their truth."""
    seconds = bucket.rng.sample(range(3, 30), replicas)
    scrapes: list[dict[str, Samples]] = [{} for _ in seconds]
    for instance in (f"{site}-1", f"{site}-2"):
        missed = holes(bucket.rng, replicas)
        for name, values in target(bucket.rng, instance).items():
            for replica, second in enumerate(seconds):
                scrapes[replica][name] = scraped(values, second, missed[replica])
            metric, *labels = name.split(" ")
            first = [next(second for second, gaps in zip(seconds, missed) if minute not in gaps) for minute in range(len(values))]
            expected = name_of({"site": site} | dict(label.split("=") for label in labels), metric)
            bucket.truth[expected] = [(BEGIN + minute * MINUTE + first[minute] * 1000, value) for minute, value in enumerate(values)]
    return scrapes


def spans(rng: random.Random) -> Iterator[tuple[tuple[int, int], list[int]]]:
    """Each replica is compacted in its own way."""
    for first, end, resolutions in PERIODS:
        bounds = sorted({first, end, rng.randrange(first, end)})
        yield from (((BEGIN + start * HOUR, BEGIN + stop * HOUR), resolutions) for start, stop in itertools.pairwise(bounds))


def write_replica(bucket: Bucket, series: dict[str, Samples], labels: dict[str, str]) -> None:
    if bucket.is_for_thanos:
        series = {" ".join([name.split(" ")[0], *sorted(name.split(" ")[1:])]): samples for name, samples in series.items()}
    for span, resolutions in spans(bucket.rng):
        bucket.series += sum(any(span[0] <= time < span[1] and (value is not STALE or 0 in resolutions) for time, value in samples) for samples in series.values())
        for resolution in [0] if bucket.is_for_thanos else resolutions:
            write_block(bucket.folder, series, span, labels, resolution)


def write_sidecars(bucket: Bucket) -> None:
    label = bucket.rng.choice(["replica", "__replica__"])
    bucket.replica_labels.add(label)
    for replica, series in enumerate(scrape_site(bucket, "eu", bucket.rng.choice([2, 3]))):
        write_replica(bucket, series, {"site": "eu", label: str(replica)})


def write_receivers(bucket: Bucket) -> None:
    """Each series of an HA pair goes to two of three receivers."""
    bucket.replica_labels |= {"receive_replica", "prometheus_replica"}
    received: list[dict[str, Samples]] = [{} for _ in range(RECEIVERS)]
    for replica, series in enumerate(scrape_site(bucket, "us", 2)):
        for name, samples in series.items():
            for receiver in bucket.rng.sample(received, 2):
                receiver[f"{name} prometheus_replica={replica}"] = samples
    for number, series in enumerate(received):
        write_replica(bucket, series, {"site": "us", "receive_replica": str(number)})


def write_flaws(bucket: Bucket) -> None:
    """Each flaw is in a block with a sound series."""
    values = counting(bucket.rng, set())
    samples = scraped(values, 7, set())
    bucket.truth["sound site=flawed"] = samples
    for first, end, resolutions in PERIODS:
        kinds = ["checksum", "truncated", "encoding", "collision", "disagreement"] + ["misaligned"] * (resolutions[0] > 0)
        planted = {f"{kind}_{first}_total": kind for kind in bucket.rng.sample(kinds, 3)}
        ours = {"sound": samples}
        theirs = {}
        for name, kind in planted.items():
            if kind == "encoding":
                ours[f"{name} path=/caf\udcc3"] = samples
            elif kind == "collision":
                ours |= {name: samples, f"{name} site=flawed": samples}
            elif kind == "disagreement":
                ours[name] = scraped(values, 7, set(range(first * 60 + 60, first * 60 + 120)))
                theirs[name] = scraped([value + 5000 for value in values], 20, set())
            else:
                ours[name] = samples
        for replica, series in enumerate([ours, theirs]):
            labels = {"site": "flawed", "receive_replica": str(replica)}
            write_block(bucket.folder, series, (BEGIN + first * HOUR, BEGIN + end * HOUR), labels, resolutions[0], planted)
            bucket.series += len(series)
        bucket.flawed |= set(planted)


def check_windows(server: Server, metric: str, truth: dict[str, Samples], first: int, end: int, width: int) -> None:
    times = range(BEGIN + first * HOUR + width, BEGIN + end * HOUR + 1, width)
    for function, aggregate in AGGREGATES.items():
        expression = f"{function}_over_time({metric}[{width}ms])"
        result = server.data("/api/v1/query_range", query=expression, start=times[0] / 1000, end=times[-1] / 1000, step=width / 1000)["result"]
        found = {name_of(series["metric"], metric): [float(value) for _, value in series["values"]] for series in result}
        assert found.keys() == truth.keys(), expression
        for name, samples in truth.items():
            windows = [samples[(time - width - BEGIN) // MINUTE : (time - BEGIN) // MINUTE] for time in times]
            assert found[name] == pytest.approx([aggregate([value for _, value in window]) for window in windows], abs=1e-6), (function, name)


def check_truth(server: Server, bucket: Bucket) -> None:
    for metric in {name.split(" ")[0] for name in bucket.truth}:
        truth = {name: samples for name, samples in bucket.truth.items() if name.split(" ")[0] == metric}
        assert stored(server, metric, RAW_FROM, END) == {name: samples[RAW_FROM * 60 :] for name, samples in truth.items()}
        check_windows(server, metric, truth, 0, END, HOUR)
        check_windows(server, metric, truth, PERIODS[1][0], END, FIVE_MINUTES)


@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(3, 40))])
def test_each_series_equals_the_truth_and_only_planted_flaws_are_refused(group, pharos, tmp_path, seed):
    bucket = Bucket(tmp_path, random.Random(seed))
    write_sidecars(bucket)
    write_receivers(bucket)
    if seed % 3:
        write_flaws(bucket)
    flags = [f"--replica-label={label}" for label in bucket.replica_labels]
    server = group.pharos(pharos, "--cluster.partitions=2", CENTURY).ready()

    if seed % 2:
        report(pharos, server, tmp_path, *flags, f"--since={BEGIN // 1000 + bucket.rng.randrange(END * 3600)}")
    code, result = report(pharos, server, tmp_path, *flags)
    check_truth(server, bucket)

    assert {re.findall('__name__="(.*?)"', refusal["series"])[0] for refusal in result["refused"]} == bucket.flawed
    assert code == bool(bucket.flawed)
    assert sum(result["series"].values()) == bucket.series
    again = report(pharos, server, tmp_path, *flags)
    assert (again[0], again[1]["samples"], again[1]["series"]) == (code, 0, result["series"])
