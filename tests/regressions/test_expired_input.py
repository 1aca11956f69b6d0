"""Backfills, backtests and rules whose input has expired. The release took it to be absent, and stored the results."""

import json
from collections.abc import Iterable

import pytest
from nodes import log_of, start_with
from outages import rules_of
from samples import (
    ADMIN,
    HOUR,
    LIFECYCLE,
    MINUTE,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
    START,
    confirm_deletion,
    label_fields,
    metric,
    minutes,
    now,
    output,
    push_document,
    query,
    reload,
    run,
    sample_fields,
    series,
    total,
    url,
    write,
)
from servers import Server, Servers, eventually
from test_replays import backfill, post, rule_file
from wire import field

DAY = 24 * HOUR
WINDOW = {"storage": {"tsdb": {"out_of_order_time_window": "30d"}}}


def counter(name: str, times: Iterable[int]) -> bytes:
    """A counter that rises by one each second."""
    samples = b"".join(sample_fields([at], at // 1000 % 1_000_000_000 * 1.0) for at in times)
    return field(1, label_fields({"__name__": name, "job": "j", "instance": "i"}) + samples)


def with_hourly_history(group: Servers, pharos: str) -> tuple[Server, int]:
    """Returns a node that has only hourly data of the three hours from the returned time, and raw samples of the last hour."""
    flags = ["--storage.seal-interval=10m", "--storage.tsdb.retention.time=2d", "--storage.retention.resolution-1h=1y"]
    server = group.pharos(pharos, ONE_PARTITION, LIFECYCLE, *flags, config=json.dumps(WINDOW)).ready()
    start = (now() - 4 * DAY) // HOUR * HOUR
    times = range(start + MINUTE, start + 3 * HOUR + 1, MINUTE)
    write(server, counter("errors_total", times), series("errors:rate5m", times, job="", instance=""))
    write(server, counter("errors_total", range(now() - HOUR, now(), MINUTE)))
    eventually("the raw samples have expired", lambda: not query(server, "errors_total[4h]", start + 4 * HOUR))
    return server, start


def recorded_times(server: Server, name: str, at: int | None = None) -> list[int]:
    return [round(seconds * 1000) for one in query(server, f"{name}[7d]", at) for seconds, _ in one["values"]]


def test_a_backfill_leaves_downsampled_history_alone(group, pharos, tmp_path):
    """The release stored zeros beside the true values, and exited with 0."""
    server, start = with_hourly_history(group, pharos)
    rate = {"record": "errors:rate5m", "expr": "sum(rate(errors_total[5m])) or vector(0)"}
    (tmp_path / "rules.yml").write_text(rule_file("g", rate, {"record": "constant", "expr": "vector(1)"}))
    period = [f"--start={(start - HOUR) // 1000}", f"--end={(start + 4 * HOUR) // 1000}"]
    done = run(pharos, "rules", "backfill", tmp_path / "rules.yml", *period, f"--url={url(server)}")

    assert [one["value"][1] for one in query(server, "min_over_time(errors:rate5m[6h])", start + 4 * HOUR)] == ["1"]
    assert done.returncode == 1
    assert "skipped errors:rate5m from" in done.stderr and "past the retention" in done.stderr
    assert "skipped constant from" in done.stderr and "may already exist" in done.stderr
    job = server.data("/api/v1/rules/backfills")[0]
    assert (job["state"], job["failedEvaluations"]) == ("done", job["skippedEvaluations"])
    assert job["samples"] + job["skippedEvaluations"] == 2 * 5 * 60
    assert 115 <= job["samples"] <= 120

    recent = run(pharos, "rules", "backfill", tmp_path / "rules.yml", "--since=30m", f"--url={url(server)}")
    assert recent.returncode == 0, recent
    alerts = rule_file("g", {"alert": "Gone", "expr": "absent(errors_total)"})
    warnings = post(server, "backtest", rules=alerts, start=start / 1000, end=(start + HOUR) / 1000)["warnings"]
    assert any(it.startswith("rule Gone: the results from") for it in warnings), warnings


def test_a_backfill_follows_the_retention_of_each_selector_through_its_windows(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, config=json.dumps(WINDOW)).ready()
    end = now()
    write(server, *(series(name, range(end - 3 * HOUR, end + 1, MINUTE)) for name in ["short", "long"]))
    push_document(server, "retention.yml", "retention: [{match: '{__name__=\"short\"}', keep: 2h}]")
    confirm_deletion(server)
    # Each expression comes with the minutes before the newest sample from which its input is complete.
    rules = {
        "other_series": ("sum_over_time(long[1h])", 125),
        "lookback": ("short", 115),
        "ranged": ("sum_over_time(short[1h])", 60),
        "shifted": ("short offset 45m", 70),
        "subquery": ("max_over_time(sum_over_time(short[10m])[20m:1m] offset 5m)", 85),
        "moving_at": ("sum_over_time(short[30m] @ end())", 90),
        "chained": ("sum_over_time(shifted[20m])", 50),
        "pinned_later": (f"short @ {(end - HOUR) // 1000}", 125),
        "pinned": (f"short @ {(end - 118 * MINUTE) // 1000} or vector(0)", None),
        "cycle": ("cycle + on () sum(short) or vector(0)", None),
    }
    text = rule_file("g", *({"record": name, "expr": expression} for name, (expression, _) in rules.items()))
    job = backfill(server, text, end - 125 * MINUTE, end)

    for name, (_, complete) in rules.items():
        times = recorded_times(server, name, end)
        assert len(times) == (complete or 0), name
        assert all(at > end - (complete or 0) * MINUTE for at in times), name
    assert sorted(period["rule"] for period in job["skipped"]) == sorted(name for name, (_, it) in rules.items() if it != 125)


def test_a_backfill_skips_what_a_lost_file_has_removed_and_what_an_earlier_job_has_skipped(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, QUICK_SEALS, "--storage.tsdb.retention.size=1GB").ready()
    write(server, series("m", minutes(1, 4)), series("newest", [START + 4 * MINUTE + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 3, 30)
    sorted((server.folder / "data").rglob("*.parquet"))[-1].unlink()
    output(pharos, "store", "repair", f"--url={url(server)}", "--yes")

    first = {"record": "first", "expr": "sum(count_over_time(m[20m])) or vector(0)"}
    job = backfill(server, rule_file("g", first, {"record": "second", "expr": "count_over_time(first[10m])"}), START, START + HOUR)
    assert {value for one in query(server, "second[2h]", START + HOUR) for _, value in one["values"]} == {"10"}
    assert total(server, "count_over_time(first[2h])", START + HOUR) == 60 - 21
    assert {period["reason"] for period in job["skipped"]} == {
        "a data file with its input was lost",
        "its series may already exist in downsampled or lost data",
    }

    job = backfill(server, rule_file("g", {"record": "third", "expr": "count_over_time(first[10m])"}), START + 15 * MINUTE, START + HOUR)
    assert {value for one in query(server, "third[2h]", START + HOUR) for _, value in one["values"]} == {"10"}
    assert [period["reason"] for period in job["skipped"]] == ["an earlier backfill has skipped its input"]


@pytest.mark.parametrize("limit", ["--storage.tsdb.retention.time=15d", "--storage.tsdb.retention.size=1GB"])
def test_a_young_store_fills_in_a_rule_whose_range_exceeds_the_retention(group, pharos, limit):
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, limit).ready()
    write(server, series("m", minutes(1, 4)), series("newest", [START + 4 * MINUTE + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 3, 30)

    job = backfill(server, rule_file("g", {"record": "month", "expr": "count_over_time(m[30d])"}), START + 10 * MINUTE, START + HOUR)
    assert (job["failedEvaluations"], total(server, "sum_over_time(month[2h])", START + HOUR)) == (0, 3 * 50)


def test_a_backfill_remembers_what_expired_before_the_retention_was_raised(group, pharos, tmp_path):
    """The release stored the count of the samples that were left."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, "--storage.tsdb.retention.time=2h").ready()
    write(server, series("m", minutes(1, 4)))
    write(server, series("m", minutes(200, 240)))
    eventually("the first samples have expired", lambda: not query(server, "m[10m]", START + 5 * MINUTE), 30)
    server.kill()
    start_with(server, "--storage.tsdb.retention.time=30d").ready()

    rules = rule_file("g", {"record": "long", "expr": "count_over_time(m[220m])"}, {"record": "short", "expr": "count_over_time(m[5m])"})
    job = backfill(server, rules, START + 210 * MINUTE, START + 240 * MINUTE)
    assert [(period["rule"], period["reason"]) for period in job["skipped"]] == [("long", "its input is past the retention")]
    assert [len(recorded_times(server, name, START + 4 * HOUR)) for name in ["long", "short"]] == [17, 30]

    (tmp_path / "rules.yml").write_text(rules)
    period = [f"--start={(START + 210 * MINUTE) // 1000}", f"--end={(START + 240 * MINUTE) // 1000}"]
    output(pharos, "rules", "backfill", tmp_path / "rules.yml", *period, "--name=", "--ignore-expired", f"--url={url(server)}")
    assert len(recorded_times(server, "long", START + 4 * HOUR)) == 30


def test_a_rule_records_the_value_of_a_panel_or_says_what_it_lacks(group, pharos, tmp_path):
    """The release recorded the increase of the raw samples alone, and showed no warning."""
    server, start = with_hourly_history(group, pharos)
    increase = "sum(increase(errors_total[5d]))"
    offset = f"{(now() - start) // MINUTE - 90}m"
    rules = {
        "budget": increase,
        "shares_the_scan": increase,
        "recent": "sum(increase(errors_total[30m]))",
        "needs_all_samples": "changes(errors_total[5d])",
        "short": f"count_over_time(errors_total[70m] offset {offset})",
        "fine_steps": f"rate(sum(errors_total)[10m:1m] offset {offset})",
    }
    (tmp_path / "rules.yml").write_text(rule_file("g", *({"record": name, "expr": it} for name, it in rules.items())))
    reload(server, json.dumps({**WINDOW, "global": {"evaluation_interval": "2s"}, "rule_files": [f"{tmp_path}/rules.yml"]}))
    eventually("the rules are evaluated", lambda: [it["health"] for it in rules_of(server).values()] == ["ok"] * len(rules))
    eventually("the result is stored", lambda: recorded_times(server, "budget"))

    at = recorded_times(server, "budget")[0]
    assert total(server, "budget", at) == total(server, increase, at) > 4 * DAY / 1000 - 120
    states = rules_of(server)
    assert [it.get("inputHealth") for it in states.values()] == ["estimated", "estimated", None, "incomplete", "estimated", "estimated"]
    assert "downsampled data was read" in states["budget"]["warnings"][0] and "lastError" not in states["budget"]
    assert "cannot serve this query" in states["needs_all_samples"]["lastError"]
    eventually("the estimates are stored", lambda: query(server, "short and on () fine_steps"))
    assert [total(server, "short"), total(server, "fine_steps")] == [70, pytest.approx(1)]
    assert log_of(server).count("Rule has incomplete input") == 1


def test_a_backfill_skips_the_holes_of_an_outage_but_not_what_senders_have_delivered_since(group, pharos):
    server, down = group.pharos(pharos, ONE_PARTITION, config=json.dumps(WINDOW)).ready(), now() - 4 * MINUTE
    before = range(down - 10 * MINUTE, down + 1, 15_000)
    write(server, series("scraped", before), series("pushed", before))
    # A node that starts takes the time since its newest sample for an outage.
    server.kill()
    start_with(server).ready()
    end = now()
    write(server, series("scraped", [end + 50_000]), series("pushed", range(down + 15_000, end + 50_000, 15_000)))

    rules = rule_file("g", *({"record": f"{name}:count", "expr": f"sum(count_over_time({name}[1m])) or vector(0)"} for name in ["scraped", "pushed"]))
    job = backfill(server, rules, down - 5 * MINUTE, end)
    assert [(period["rule"], period["reason"]) for period in job["skipped"]] == [("scraped:count", "an outage has left a hole in its input")]
    assert [total(server, f"min_over_time({name}:count[1h])") for name in ["scraped", "pushed"]] == [4, 4]

    backfill(server, rules, down - 5 * MINUTE, end, ignore_outages="true")
    assert query(server, "min_over_time(scraped:count[1h]) == 0")


def test_an_alert_fires_on_an_estimate_while_sql_and_remote_read_stay_raw(group, pharos, tmp_path):
    server, start = with_hourly_history(group, pharos)
    alert = {"alert": "Rising", "expr": f"rate(errors_total[5m] offset {(now() - start) // MINUTE - 90}m) > 0.9"}
    (tmp_path / "rules.yml").write_text(rule_file("g", alert))
    reload(server, json.dumps({**WINDOW, "global": {"evaluation_interval": "2s"}, "rule_files": [f"{tmp_path}/rules.yml"]}))
    eventually("the alert fires", lambda: [it["state"] for it in rules_of(server).values()] == ["firing"])
    assert rules_of(server)["Rising"]["inputHealth"] == "estimated"

    raw = len(recorded_times(server, "errors_total"))
    assert 0 < raw < total(server, "count_over_time(errors_total[5d])", now())
    assert server.data("/api/v1/sql", query="SELECT count(*) FROM errors_total", start=start / 1000)["rows"] == [[raw]]
    reader = group.prometheus("prometheus", config=json.dumps({"remote_read": [{"url": f"{url(server)}/api/v1/read", "read_recent": True}]})).ready()
    assert total(reader, "count_over_time(errors_total[5d])", now()) == raw
