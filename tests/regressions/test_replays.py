"""Backtests and backfills beside missing data, other rule files and the samples of live rules."""

import json
import struct
from urllib.parse import urlencode

from samples import HOUR, MINUTE, now, query, series, write
from servers import eventually

WINDOW = {"storage": {"tsdb": {"out_of_order_time_window": "1d"}}}
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]


def rule_file(name, *rules):
    return json.dumps({"groups": [{"name": name, "rules": rules}]})


def post(server, path, **form):
    status, body = server.ask("POST", f"/api/v1/rules/{path}", urlencode(form).encode(), {"Content-Type": "application/x-www-form-urlencoded"})
    assert status == 200, body
    return json.loads(body)["data"]


def backfill(server, rules, start, end, state="done", path="backfills", **form):
    job = post(server, path, rules=rules, start=start / 1000, end=end / 1000, **form)["id"]

    def current():
        return next(it for it in server.data("/api/v1/rules/backfills") if it["id"] == job)

    eventually("the backfill has ended", lambda: current()["state"] in ["done", "failed"], 60)
    assert current()["state"] == state, current()
    return current()


def test_a_backtest_says_what_it_could_not_read_or_expand(group, pharos):
    """The release reported none of this, so a misspelled name looked like a quiet rule."""
    server, end = group.pharos(pharos, config=json.dumps(WINDOW)).ready(), now()
    write(server, series("up", range(end - HOUR, end, MINUTE)))
    rules = rule_file(
        "g",
        {"record": "copy", "expr": "up"},
        {"alert": "Typo", "expr": "upp == 0"},
        {"alert": "Label", "expr": 'copy{job="other"} or copy'},
        {"alert": "Template", "expr": "up", "annotations": {"text": '{{ "x" | humanize }}'}},
    )
    warnings = post(server, "backtest", rules=rules, since="1d")["warnings"]

    assert [it.partition(":")[0] for it in warnings if "matched no series" in it] == ["rule Typo", "rule Label"]
    assert sum(it.startswith("the rules found no samples from") for it in warnings) == 1
    assert any(it.startswith("rule Template: error expanding template") for it in warnings)
    assert not any("found no samples" in it for it in post(server, "backtest", rules=rules, since="30m")["warnings"])


def test_a_backtest_sees_the_series_that_another_file_records_under_the_same_name(group, pharos, tmp_path):
    """The release hid them, and listed only the alert of the first file's host."""
    linux = rule_file("linux", {"record": "cpu:ratio", "expr": "linux_cpu"}, {"alert": "Busy", "expr": "cpu:ratio > 0.9"})
    (tmp_path / "linux.yml").write_text(linux)
    (tmp_path / "windows.yml").write_text(rule_file("windows", {"record": "cpu:ratio", "expr": "windows_cpu"}))
    server, end = group.pharos(pharos, config=json.dumps({**WINDOW, "rule_files": [f"{tmp_path}/*.yml"]})).ready(), now()
    times = range(end - HOUR, end, MINUTE)
    write(server, series("linux_cpu", times, os="linux"), series("windows_cpu", times, os="windows"), series("cpu:ratio", times, os="sent"))
    report = post(server, "backtest", rules=linux, since="30m")

    assert sorted(alert["labels"]["os"] for alert in report["alerts"]) == ["linux", "windows"]
    assert any('os="sent"' in warning for warning in report["warnings"])


def test_a_backfill_closes_a_gap_that_begins_with_a_staleness_marker(group, pharos):
    """The release left the series absent for one interval, and did not say that it kept other values."""
    server, end = group.pharos(pharos, config=json.dumps(WINDOW)).ready(), now() - 10 * MINUTE
    start = end - 30 * MINUTE
    write(server, series("orders", range(start - MINUTE, end, MINUTE)))
    backfill(server, rule_file("g", {"record": "slots", "expr": "orders"}), start, end)
    slots = [round(at * 1000) for at, _ in query(server, "slots[1h]")[0]["values"]]
    write(server, series("copy", slots[:10]), series("copy", [slots[10]], STALE), series("copy", slots[20:]))

    copy = {"record": "copy", "expr": "orders"}
    for rules in [[copy], [copy, {"record": "seen", "expr": "count_over_time(copy[150s])"}]]:
        assert "stored 1 ms later" in backfill(server, rule_file("g", *rules), start, end)["ruleError"]
        assert query(server, "copy", slots[10] + 1000)
        assert len(query(server, "copy[1h]")[0]["values"]) == len(slots)
    assert {value for _, value in query(server, "seen[1h]")[0]["values"][2:]} == {"3"}
    assert "other values were kept" in backfill(server, rule_file("g", {"record": "copy", "expr": "orders * 2"}), start, end)["ruleError"]


def test_a_backfill_says_that_it_kept_samples_that_its_rules_do_not_return(group, pharos):
    """A live rule writes those while its input is late. The release did not mention them."""
    server, end = group.pharos(pharos, config=json.dumps(WINDOW)).ready(), now() - 10 * MINUTE
    start = end - 10 * MINUTE
    write(server, series("orders", range(start - MINUTE, end, MINUTE)))
    backfill(server, rule_file("g", {"record": "slots", "expr": "orders"}), start, end)
    slots = [round(at * 1000) for at, _ in query(server, "slots[1h]")[0]["values"]]
    write(server, series("missing", slots[3:5]), series("shared", [at - 1 for at in slots], os="of another group"))

    shared = [{"record": "shared", "expr": expression} for expression in ["orders", "sum(orders)"]]
    for _ in range(2):
        assert backfill(server, rule_file("g", *shared), start, end)["ruleError"] == ""
    assert "do not return" in backfill(server, rule_file("g", {"record": "missing", "expr": "absent(orders)"}), start, end)["ruleError"]


def test_a_backfill_writes_nothing_if_it_cannot_compare_its_results_with_the_stored_samples(group, pharos):
    """The release finished without a word, although it had kept other values or doubled them."""
    server, end = group.pharos(pharos, "--query.max-samples=100", config=json.dumps(WINDOW)).ready(), now() - 10 * MINUTE
    times = range(end - 10 * MINUTE, end, MINUTE)
    write(server, series("orders", times), *(series("copy", times, shop=str(shop)) for shop in range(200)))

    assert "cannot be read" in backfill(server, rule_file("g", {"record": "copy", "expr": "orders"}), times[1], end, "failed")["error"]
    assert query(server, 'copy{shop=""}[1h]') == []


def test_a_backfill_fills_only_the_gaps_of_history_with_other_timestamps(group, pharos):
    """The release doubled that history, also for the rules that read it."""
    server, end = group.pharos(pharos, "--cluster.partitions=1", config=json.dumps(WINDOW)).ready(), now() - 10 * MINUTE
    # The range is longer than the first slice of a replay.
    start, shifts = end - 80 * MINUTE, [12_345, -12_345, 30_000, -1]
    write(server, *(series("orders", range(start - 10 * MINUTE, end, MINUTE), shift=str(shift)) for shift in [*shifts, "new"]))
    backfill(server, rule_file("g", {"record": "slots", "expr": "orders"}), start, end)
    slots = [round(at * 1000) for at, _ in query(server, "slots[2h]")[0]["values"]]
    write(server, *(series("copy", [at + shift for at in slots[:20] + slots[30:]], shift=str(shift)) for shift in shifts))

    rules = rule_file("g", {"record": "copy", "expr": "orders"}, {"record": "seen", "expr": "count_over_time(copy[150s])"})
    for _ in range(2):
        job = backfill(server, rules, start, end)
        assert [len(it["values"]) for it in query(server, "copy[2h]")] == 5 * [len(slots)]
        assert {value for it in query(server, "seen[2h]") for _, value in it["values"]} == {"3"}
        assert "already recorded" in job["ruleError"]
