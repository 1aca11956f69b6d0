"""Imports the downsampled blocks of Thanos, which the release left out. `test_real_thanos.py` uses a real compactor."""

import json
import math

import pytest
from samples import ADMIN, CENTURY, HOUR, LIFECYCLE, MINUTE, ONE_PARTITION, QUICK_SEALS, metric, now, output, reload, run, series, total, url, write
from servers import eventually
from test_import import BEGIN, hour, imported, retention, retention_since
from thanos_blocks import increase, write_block

FIVE_MINUTES = 5 * MINUTE
REPLICAS = "--replica-label=replica"
HOURLY_FOR_A_CENTURY = "--storage.retention.resolution-1h=100y"
FLAGS = [ADMIN, LIFECYCLE, QUICK_SEALS]


def at(hours):
    return BEGIN + round(hours * HOUR)


def scraped(hours, offset=7000, outages=(), resets=()):
    """Returns what a Prometheus gets from a target whose counter grows by one per second. All times are in hours."""
    times = [time for time in range(BEGIN + offset, at(hours), MINUTE) if not any(at(start) <= time < at(end) for start, end in outages)]
    starts = [at(reset) for reset in (-1000, *resets)]
    return {
        "up": [(time, 1) for time in times],
        "seconds_total": [(time, (time - max(start for start in starts if start <= time)) / 1000) for time in times],
        "load": [(time, round(50 + 20 * math.sin(time // MINUTE / 200) + time // MINUTE * 7 % 11, 2)) for time in times],
    }


def graph(server, expression, first, last, step=HOUR, **more):
    """Returns the value of each step from the hour `first` to the hour `last`, of which none may be missing."""
    (result,) = server.data("/api/v1/query_range", query=expression, start=at(first) / 1000, end=at(last) / 1000, step=step / 1000, **more)["result"]
    assert len(result["values"]) == (at(last) - at(first)) // step + 1, expression
    return [float(value) for _, value in result["values"]]


def by_hour(samples, function):
    return [function([value for _, value in samples[first : first + 60]]) for first in range(0, len(samples), 60)]


def check(server, hours):
    """Checks that the server has all that the target exposed, and nothing twice."""
    load = scraped(hours)["load"]
    for name in ("up", "load", "seconds_total"):
        assert graph(server, f"count_over_time({name}[1h])", 1, hours) == [60] * hours, name
    for name, function in [("min", min), ("max", max), ("sum", sum)]:
        assert graph(server, f"{name}_over_time(load[1h])", 1, hours) == pytest.approx(by_hour(load, function))
    # A reset loses up to a scrape interval, and its time within a window is unknown.
    assert graph(server, "rate(seconds_total[4h])", 4, hours) == pytest.approx([1] * (hours - 3), abs=0.25)
    assert max(graph(server, "rate(seconds_total[5h])", 5, hours, 7 * MINUTE)) < 1.25
    assert set(graph(server, "up", 0.1, hours, 7 * MINUTE)) == {1}


def keep_only_hourly(server):
    write(server, series("newest", [at(100)]))
    finer = ("pharos_storage_files", 'pharos_storage_downsampled_files{resolution="5m"}')
    eventually("only hourly files are left", lambda: not any(metric(server, name) for name in finer), 60)


def test_each_period_comes_at_its_finest_resolution_and_replicas_fill_outages(group, pharos, tmp_path):
    resets = [2.4, 5.2, 5.7, 7, 10.5, 19.9, 21.01, 33]
    outages = {"a": [(9.3, 12.6), (23.1, 24.9), (31, 32)], "b": [(15.5, 17.5), (27, 28), (35, 36)]}
    for replica, offset in [("a", 7000), ("b", 31000)]:
        samples = scraped(40, offset, outages[replica], resets)
        for first, end, resolutions in [(0, 20, [HOUR]), (20, 30, [HOUR, FIVE_MINUTES]), (30, 40, [HOUR, FIVE_MINUTES, 0])]:
            for resolution in resolutions:
                write_block(tmp_path, samples, (at(first), at(end)), {"site": "eu", "replica": replica}, resolution)
    plan = json.loads(output(pharos, "import", tmp_path, "--dry-run", REPLICAS, "-o", "json"))
    assert [(period["min_time_ms"], period["resolution_ms"]) for period in plan["periods"]] == [(at(0), HOUR), (at(20), FIVE_MINUTES), (at(30), 0)]
    assert len(plan["needed_flags"]) == 3

    server = group.pharos(pharos, "--cluster.partitions=2", *FLAGS, *plan["needed_flags"]).ready()
    assert imported(pharos, server, tmp_path, REPLICAS, f"--since={hour(5) + 1000}", f"--until={hour(22) + 100}")[0] == 0
    # The results cache must not keep this.
    server.data("/api/v1/query_range", query="count_over_time(up[1h])", start=hour(1), end=hour(40), step=3600)
    assert "2 series are taken to be counters, and 1 to be gauges" in output(pharos, "import", tmp_path, REPLICAS, f"--url={url(server)}")
    assert imported(pharos, server, tmp_path, REPLICAS) == (0, 0)
    assert "would count twice with" in run(pharos, "import", tmp_path, f"--url={url(server)}", "--distinct-label=replica", f"--until={hour(3)}").stderr
    check(server, 40)
    assert set(graph(server, "count_over_time(load[5m])", 20.5, 40, FIVE_MINUTES)) == {5}
    assert graph(server, "rate(seconds_total[1h])", 13, 19) == pytest.approx([1] * 7, abs=0.02)
    counter = [value for _, value in scraped(40, resets=resets)["seconds_total"]]
    assert total(server, "increase(seconds_total[40h])", at(40)) == pytest.approx(increase(counter), abs=120)

    assert server.ask("POST", f"/api/v1/admin/tsdb/delete_series?match[]=seconds_total&end={hour(25)}")[0] == 204
    assert total(server, "count_over_time(seconds_total[40h])", at(40)) == 15 * 60
    assert imported(pharos, server, tmp_path, REPLICAS)[0] == 0
    check(server, 40)


def test_outages_are_filled_whichever_resolutions_the_replicas_have(group, pharos, tmp_path):
    def write_replica(site, replica, resolution, outages, resets=()):
        samples = scraped(12, 7000, outages, resets)
        samples["sessions_count"] = samples["load"]
        if site == "ruler":
            del samples["up"]
        write_block(tmp_path, samples, (at(0), at(12)), {"site": site, "replica": replica}, resolution)

    cases = {
        "raw": (0, HOUR, (3.3, 6), ()),
        "brief": (FIVE_MINUTES, FIVE_MINUTES, (3.3, 3.7), ()),
        "ruler": (HOUR, HOUR, (3, 6), ()),
        "restarts": (HOUR, HOUR, (3, 6), (4.5, 6.5)),
    }
    for site, (first, second, outage, resets) in cases.items():
        write_replica(site, "a", first, [outage], resets)
        write_replica(site, "b", second, [], resets)
    server = group.pharos(pharos, ONE_PARTITION, *FLAGS, HOURLY_FOR_A_CENTURY, config=retention("40h")).ready()
    assert imported(pharos, server, tmp_path, REPLICAS)[0] == 0
    assert set(graph(server, 'up{site="raw"}', 0.1, 12, 7 * MINUTE)) == {1}
    assert max(graph(server, 'rate(seconds_total{site="restarts"}[5h])', 5, 12)) < 1.25
    assert graph(server, 'sessions_count{site="ruler"}', 1, 12) == graph(server, 'load{site="ruler"}', 1, 12)

    keep_only_hourly(server)
    for site in cases:
        assert graph(server, f'count_over_time(load{{site="{site}"}}[1h])', 1, 12) == [60] * 12, site
    again = json.loads(run(pharos, "import", tmp_path, REPLICAS, f"--url={url(server)}", "-o", "json").stdout)
    finer = {file.parent.name for file in tmp_path.glob("*/meta.json") if "brief" in file.read_text()}
    assert [block["message"].split(";")[0] for block in again["blocks"] if block["ulid"] in finer] == ["imported already"] * 2


def test_a_backfilled_block_does_not_stand_in_for_the_downsampled_one(group, pharos, tmp_path):
    samples = scraped(6)
    write_block(tmp_path, {"up": samples["up"]}, (at(0), at(6)), {})
    meta = write_block(tmp_path, samples, (at(0), at(6)), {}, HOUR) / "meta.json"
    meta.write_text(meta.read_text().replace('"sources": [', f'"sources": ["{"1" * 26}",'))
    server = group.pharos(pharos, ONE_PARTITION, CENTURY).ready()
    assert imported(pharos, server, tmp_path)[0] == 0
    check(server, 6)


def test_the_retention_chooses_the_resolution_and_a_longer_one_refines_it(group, pharos, tmp_path):
    samples = scraped(30, resets=[3.2, 12.9, 22.1])
    write_block(tmp_path, samples, (at(0), at(10)), {}, FIVE_MINUTES)
    for resolution in (0, FIVE_MINUTES, HOUR):
        write_block(tmp_path, samples, (at(10), at(30)), {}, resolution)
    server = group.pharos(pharos, ONE_PARTITION, *FLAGS, HOURLY_FOR_A_CENTURY, config=retention("200m")).ready()
    assert "keeps only a lower resolution" in output(pharos, "import", tmp_path, f"--url={url(server)}")
    assert imported(pharos, server, tmp_path) == (0, 0)
    check(server, 30)

    reload(server, retention("40h"))
    assert imported(pharos, server, tmp_path)[0] == 0
    assert total(server, "sum(count_over_time(up[10m]))", at(11.5)) == 10
    check(server, 30)

    keep_only_hourly(server)
    check(server, 30)
    assert "downsampled data without raw samples is not exported" in run(pharos, "store", "export", server.folder / "data", tmp_path / "out").stderr


def outages(is_flapping: bool = False) -> list[tuple[int, float]]:
    """Returns three days of a probe with outages of 3 to 40 minutes, of which some reach into the next hour."""
    down = {minute for number, length in enumerate([3, 3, 3, 40, 5, 17] * 2) for minute in range(170 + 337 * number, 170 + 337 * number + length)}
    return [(BEGIN + 7000 + minute * MINUTE, float(minute not in down and not (is_flapping and minute % 7 == 3))) for minute in range(72 * 60)]


def check_minutes_down(server, samples):
    for name, raw in samples.items():
        down = total(server, f"count_over_time(({name} == 0)[3d:1m])", at(72))
        assert down == pytest.approx(sum(value == 0 for _, value in raw), rel=0.05), name


def test_states_keep_their_durations_in_imported_windows(group, pharos, tmp_path):
    """The release showed a 0 until the end of its hour, or the mean in its place."""
    samples = {"rare": outages()[:1440], "up": outages(), "flapping": outages(True)}
    write_block(tmp_path, samples, (at(0), at(72)), {}, HOUR)
    server = group.pharos(pharos, ONE_PARTITION, CENTURY).ready()
    assert imported(pharos, server, tmp_path)[0] == 0
    check_minutes_down(server, samples)


def test_raw_blocks_are_imported_into_a_history_that_is_kept_only_hourly(group, pharos, tmp_path):
    """The release refused them."""
    samples = {"up": outages(), "flapping": outages(True), "status": [(time, 200 * value) for time, value in outages()]}
    write_block(tmp_path, samples, (at(0), at(72)), {})
    server = group.pharos(pharos, ONE_PARTITION, *FLAGS, HOURLY_FOR_A_CENTURY, config=retention("5d")).ready()
    write(server, series("newest", [now()]))
    for _ in range(2):
        assert "keeps only a lower resolution" in output(pharos, "import", tmp_path, f"--url={url(server)}")
        eventually("the raw samples have expired", lambda: not server.data("/api/v1/query", query="up[3d]", time=hour(72))["result"], 60)
        assert total(server, "count_over_time(up[3d])", at(72)) == 72 * 60
        check_minutes_down(server, samples)


def test_what_is_not_stored_is_named_by_every_run(group, pharos, tmp_path):
    samples = scraped(40)
    spans = [(at(0), at(9)), *((at(first), at(first + 10)) for first in range(10, 40, 10))]
    old, damaged, whole = (write_block(tmp_path, samples, span, {}, HOUR) for span in spans[:3])
    histograms = write_block(tmp_path, samples | {"native": samples["up"]}, spans[3], {}, HOUR)
    (damaged / "chunks/000001").write_bytes((damaged / "chunks/000001").read_bytes()[:-1])
    server = group.pharos(pharos, ONE_PARTITION, *FLAGS, config=retention_since(9.5)).ready()
    reasons = {
        old.name: "--storage.retention.resolution-1h",
        damaged.name: "it is damaged",
        histograms.name: '1 damaged series, such as {__name__="native"}',
    }
    for _ in range(2):
        done = run(pharos, "import", tmp_path, f"--url={url(server)}", "-o", "json")
        failures = {block["ulid"]: block["message"] for block in json.loads(done.stdout)["blocks"] if not block["success"]}
        assert done.returncode == 1 and failures.keys() == reasons.keys()
        assert all(reason in failures[name] for name, reason in reasons.items()), failures
        assert total(server, "count_over_time(up[40h])", at(40)) == 20 * 60

    (file,) = (server.folder / "data").rglob(f"*{whole.name}*.parquet")
    file.unlink()
    output(pharos, "store", "repair", f"--url={url(server)}", "--yes")
    assert b"lost" in server.ask("GET", f"/api/v1/query?query=up&time={hour(25)}")[1]
    assert imported(pharos, server, whole)[0] == 0
    assert total(server, "count_over_time(up[40h])", at(40)) == 20 * 60
