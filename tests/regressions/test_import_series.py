"""`pharos import` decides for each series, and accounts for every series that it has read."""

import json
import shlex
import shutil
from pathlib import Path
from typing import Any

import pytest
from samples import ADMIN, CENTURY, HOUR, MINUTE, ONE_PARTITION, output, query, run, total, url
from servers import Server
from thanos_blocks import STALE, Samples, write_block

BEGIN = 6560 * 72 * HOUR
REPLICAS = "--replica-label=replica"


def minutes(first: int, end: int, second: int = 7) -> list[int]:
    return [BEGIN + minute * MINUTE + second * 1000 for minute in range(first, end)]


def counter(times: list[int], offset: int = 0) -> list[tuple[int, float]]:
    return [(time, (time - BEGIN) / 1000 + offset) for time in times]


def write_hours(folder: Path, series: dict[str, Samples], first: int = 0, end: int = 2, **labels: str) -> Path:
    return write_block(folder, series, (BEGIN + first * HOUR, BEGIN + end * HOUR), labels)


def report(pharos: str, server: Server, folder: Path, *flags: str) -> tuple[int, Any]:
    done = run(pharos, "import", folder, f"--url={url(server)}", "-o", "json", *flags)
    print(done.stdout, done.stderr)
    return done.returncode, json.loads(done.stdout)


def name_of(metric: dict[str, str], name: str) -> str:
    return " ".join([name, *(f"{label}={value}" for label, value in sorted(metric.items()) if label != "__name__")])


def stored(server: Server, name: str, first: int = 0, end: int = 24) -> dict[str, list[tuple[int, float]]]:
    """Returns the raw samples of a metric in these hours."""
    result = query(server, f"{name}[{end - first}h]", BEGIN + end * HOUR)
    return {name_of(series["metric"], name): [(round(time * 1000), float(value)) for time, value in series["values"]] for series in result}


@pytest.fixture
def server(group, pharos):
    return group.pharos(pharos, ONE_PARTITION, ADMIN, CENTURY).ready()


def test_an_hour_in_which_one_replica_could_not_reach_a_target_is_filled(server, pharos, tmp_path):
    reached = counter(minutes(0, 30)) + [(minutes(30, 31)[0], STALE)] + counter(minutes(90, 120))
    write_hours(tmp_path, {"up": counter(minutes(0, 120)), "load": reached}, replica="a")
    write_hours(tmp_path, {"up": counter(minutes(0, 120, 1)), "load": counter(minutes(0, 120, 1))}, replica="b")
    code, result = report(pharos, server, tmp_path, REPLICAS)
    assert stored(server, "load") == {"load": counter(minutes(0, 30) + minutes(30, 90, 1) + minutes(90, 120))}
    assert total(server, "count(load)", BEGIN + 30 * MINUTE + 30_000) == 1
    assert (code, result["series"]) == (0, {"stored": 3, "duplicate": 1, "excluded": 0, "refused": 0})


@pytest.mark.parametrize("offset", [-5000, 5000])
@pytest.mark.parametrize("bounds", [[0, 8], [0, 2, 4, 6, 8]])
def test_a_counter_whose_replicas_disagree_keeps_its_hole(server, pharos, tmp_path, offset, bounds):
    holed = counter(minutes(0, 120) + minutes(360, 480), 9000)
    for first, end in zip(bounds, bounds[1:]):
        if (first, end) not in [(2, 4), (4, 6)]:
            write_hours(tmp_path, {"own_total": holed, "shared_total": holed}, first, end, replica="a")
        times = minutes(0, 480, 20)
        write_hours(tmp_path, {"own_total": counter(times, 9000 + offset), "shared_total": counter(times, 9000)}, first, end, replica="b")
    for _ in range(2):
        code, result = report(pharos, server, tmp_path, REPLICAS)
        assert stored(server, "own_total") == {"own_total": holed}
        assert len(stored(server, "shared_total")["shared_total"]) == 480
        assert code == 1 and {refusal["series"] for refusal in result["refused"]} == {'{__name__="own_total"}'}
        assert "a hole is left from 2023-11-19T02:00:20Z" in result["refused"][0]["reason"]


def test_a_label_of_a_series_wins_unless_two_series_would_become_one(server, pharos, tmp_path):
    values = {name: counter(minutes(0, 120), at) for at, name in enumerate(["nodes", "nodes site=eu", "nodes site=orders", "nodes site=users"])}
    write_hours(tmp_path, values | {"lag replica=1": values["nodes"], "lag replica=2": values["nodes"]}, site="eu", replica="a")
    write_hours(tmp_path, {"nodes site=users": values["nodes"]}, site="us")
    code, result = report(pharos, server, tmp_path, REPLICAS)
    assert stored(server, "nodes") == {"nodes site=eu": values["nodes"]} | {name: values[name] for name in list(values)[2:]}
    assert set(stored(server, "lag")) == {"lag replica=1 site=eu", "lag replica=2 site=eu"}
    assert code == 1 and [refusal["series"] for refusal in result["refused"]] == [f'{{__name__="nodes", site="{site}"}}' for site in ("eu", "users")]


def test_replicas_without_a_label_are_not_interleaved(server, pharos, tmp_path):
    write_hours(tmp_path, {"own_total": counter(minutes(0, 120))})
    write_hours(tmp_path, {"own_total": counter(minutes(0, 120, 20), 5000)})
    code, _ = report(pharos, server, tmp_path)
    assert (code, len(stored(server, "own_total")["own_total"])) == (1, 120)


def test_a_replica_that_is_uploaded_later_only_fills_holes(server, pharos, tmp_path):
    write_hours(tmp_path, {"load": counter(minutes(0, 60, 20))}, replica="b")
    assert report(pharos, server, tmp_path, REPLICAS)[0] == 0
    write_hours(tmp_path, {"load": counter(minutes(0, 120))}, replica="a")
    assert report(pharos, server, tmp_path, REPLICAS)[0] == 0
    assert stored(server, "load") == {"load": counter(minutes(0, 60, 20) + minutes(60, 120))}


def test_a_replica_label_of_series_needs_no_external_one_and_cannot_be_added_later(server, pharos, tmp_path):
    write_hours(tmp_path, {"load replica=a": counter(minutes(0, 60)), "load replica=b": counter(minutes(0, 120, 20))})
    assert report(pharos, server, tmp_path)[0] == 0
    code, result = report(pharos, server, tmp_path, REPLICAS)
    assert (code, result["samples"]) == (1, 0)
    output(pharos, *shlex.split(result["delete_first"][0])[1:], f"--url={url(server)}", "--yes")
    assert report(pharos, server, tmp_path, REPLICAS)[0] == 0
    assert stored(server, "load") == {"load": counter(minutes(0, 60) + minutes(60, 120, 20))}


def test_a_repaired_block_is_completed(server, pharos, tmp_path):
    samples = counter(minutes(0, 120))
    span = (BEGIN, BEGIN + 2 * HOUR)
    damaged = write_block(tmp_path / "damaged", {"load": samples, "up": samples}, span, {}, flaws={"load": "checksum"})
    assert [report(pharos, server, damaged)[0] for _ in range(2)] == [1, 1]
    assert [stored(server, "load"), stored(server, "up")] == [{}, {"up": samples}]
    shutil.copy(write_block(tmp_path / "whole", {"load": samples, "up": samples}, span, {}) / "chunks/000001", damaged / "chunks")
    assert report(pharos, server, damaged)[0] == 0
    assert [stored(server, "load"), stored(server, "up")] == [{"load": samples}, {"up": samples}]


def test_a_window_that_thanos_has_left_without_values_is_skipped(server, pharos, tmp_path):
    write_block(tmp_path, {"load": counter(minutes(0, 600))}, (BEGIN, BEGIN + 10 * HOUR), {}, HOUR, {"load": "valueless"})
    assert "1 windows are skipped" in output(pharos, "import", tmp_path, f"--url={url(server)}")
    assert total(server, "count_over_time(load[10h])", BEGIN + 10 * HOUR) == 9 * 60
