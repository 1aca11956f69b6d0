"""`pharos rules backfill --replace`. The release kept every value that a rule had once recorded."""

import json
from urllib.parse import urlencode

import pytest
from nodes import cluster, owner_of, start_with, store_flag, store_of
from samples import ADMIN, HOUR, MINUTE, ONE_PARTITION, QUICK_SEALS, metric, now, output, query, reload, run, series, total, url, write
from servers import Server, eventually
from test_old_disks import copy_disk, put_copy_back
from test_replays import WINDOW, backfill, post, rule_file

SUM = {"record": "total", "expr": "sum(orders)"}


def values(server: Server, selector: str) -> list[float]:
    return [float(value) for one in query(server, f"{selector}[1d]") for _, value in one["values"]]


def graph(server: Server, expression: str, start: int, end: int) -> set[float]:
    """The values of a range query, which the results cache keeps."""
    steps = {"start": start // MINUTE * 60, "end": end // MINUTE * 60, "step": 60}
    return {float(value) for one in server.data("/api/v1/query_range", query=expression, **steps)["result"] for _, value in one["values"]}


def test_a_replacement_is_previewed_and_changes_heads_files_and_cached_results(group, pharos, tmp_path):
    server, end = group.pharos(pharos, ADMIN, QUICK_SEALS, "--cluster.partitions=2", config=json.dumps(WINDOW)).ready(), now() - 10 * MINUTE
    start = end - 100 * MINUTE
    times = range(start - 5 * MINUTE, end, MINUTE)
    imported = range(start - 30 * MINUTE, start - MINUTE, MINUTE)
    write(server, series("orders", times, 1.0, region="eu"), series("total", imported, 7.0, job="", instance=""))
    rules = rule_file("g", SUM, {"record": "silent", "expr": 'absent(orders{region="us"})'}, {"record": "both", "expr": "total + (sum(silent) or vector(0))"})
    backfill(server, rules, start, end)
    eventually("recorded samples are in data files", lambda: metric(server, "pharos_storage_samples_sealed_total") > 120, 60)
    write(server, series("orders", times, 2.0, region="us"))
    assert graph(server, "total", start + 2 * MINUTE, end) == {1}

    (tmp_path / "rules.yml").write_text(rules)
    command = [pharos, "rules", "backfill", tmp_path / "rules.yml", "--name=", f"--start={start / 1000}", f"--end={end / 1000}", f"--url={url(server)}"]
    preview = json.loads(run(*command, "--replace", "--dry-run", "-o", "json").stdout)
    counts = {it["rule"]: (it["added"], it["replaced"], it["removed"]) for it in preview["changes"]}
    # A reader is evaluated after the end too, for as long as its lookback reaches the last replaced sample.
    assert counts == {"total": (0, 100, 0), "silent": (0, 0, 100), "both": (4, 100, 0)}
    unconfirmed = run(*command, "--replace")
    assert unconfirmed.returncode == 1 and "1.0 becomes 3.0" in unconfirmed.stdout and "--yes" in unconfirmed.stderr, unconfirmed
    assert values(server, "total") == [7] * len(imported) + [1] * 100

    output(*command, "--replace", "--yes")
    for _ in range(2):
        assert [values(server, name) for name in ["total", "silent", "both"]] == [[7] * len(imported) + [3] * 100, [], [3] * 104]
        assert graph(server, "total", start + 2 * MINUTE, end) == {3}
        server.kill()
        server.start()
        server.ready()
    assert "No sample was found to differ" in output(*command, "--replace", "--dry-run")


def test_loaded_rules_that_read_replaced_series_are_repaired_as_far_as_they_reach(group, pharos, tmp_path):
    server, end = group.pharos(pharos, ADMIN, ONE_PARTITION, "--web.enable-lifecycle", config=json.dumps(WINDOW)).ready(), now() - 30 * MINUTE
    start = end - 10 * MINUTE
    write(server, series("orders", range(start - 20 * MINUTE, now(), MINUTE), 1.0, region="eu"))
    files = {"sums.yml": rule_file("sums", SUM), "peaks.yml": rule_file("peaks", {"record": "peak", "expr": "max_over_time(total[10m])"})}
    for name, text in files.items():
        (tmp_path / name).write_text(text)
    reload(server, json.dumps({**WINDOW, "rule_files": [f"{tmp_path}/*.yml"]}))
    for text in files.values():
        backfill(server, text, start - 10 * MINUTE, end + 20 * MINUTE)

    write(server, series("orders", range(start, end - 4 * MINUTE, MINUTE), 2.0, region="us"))
    printed = output(pharos, "rules", "backfill", tmp_path / "sums.yml", f"--start={start / 1000}", f"--end={end / 1000}", "--replace", "--yes", f"--url={url(server)}")
    assert "peaks.yml" in printed
    assert [values(server, name).count(3) for name in ["total", "peak"]] == [10, 19]


def test_a_preview_names_each_series_that_would_be_removed_and_the_user_can_keep_some(group, pharos, tmp_path):
    server, end = group.pharos(pharos, ADMIN, ONE_PARTITION, config=json.dumps(WINDOW)).ready(), now()
    start = end - 10 * MINUTE
    write(server, series("orders", range(start - 5 * MINUTE, end, MINUTE), region="eu"))
    backfill(server, rule_file("g", {"record": "total", "expr": "sum by (region) (orders)"}), start, end)
    slots = [round(at * 1000) for at, _ in query(server, "total[1d]")[0]["values"]]
    write(server, series("total", slots, 7.0, cluster="us", job="", instance=""))

    (tmp_path / "rules.yml").write_text(rule_file("g", SUM))
    command = [pharos, "rules", "backfill", tmp_path / "rules.yml", "--name=", f"--start={start / 1000}", f"--end={end / 1000}", "--replace", f"--url={url(server)}"]
    named = json.loads(run(*command, "--dry-run", "-o", "json").stdout)["removedSeries"]
    assert named == {'{__name__="total", cluster="us"}': 10, '{__name__="total", region="eu"}': 10}
    assert "invalid selector to keep" in run(*command, "--yes", "--keep={").stderr
    output(*command, "--yes", '--keep={cluster!=""}')
    assert [values(server, f"total{{{it}}}") for it in ['cluster="us"', 'region="eu"', 'cluster=""']] == [[7] * 10, [], [1] * 10]

    write(server, *(series("total", slots[:1], padding=f"{at}{'x' * 1000}") for at in range(150)))
    refused = run(*command)
    assert refused.returncode == 1 and "series that the preview could not name" in refused.stderr, refused.stderr


def test_a_replacement_needs_the_admin_api(group, pharos):
    server = group.pharos(pharos).ready()
    status, body = server.ask("POST", "/api/v1/rules/backfills/replace?since=1h&rules=x")
    assert status != 200 and b"--web.enable-admin-api" in body, body


def test_a_replacement_loses_nothing_when_its_node_is_killed(group, pharos):
    nodes, end = cluster(group, pharos, 3, "--cluster.partitions=3", "--storage.seal-interval=10m", config=json.dumps(WINDOW)), now() - 10 * MINUTE
    start = end - 5 * HOUR
    times = range(start - 5 * MINUTE, end, MINUTE)
    write(nodes[0], *(series("orders", times, instance=str(shop)) for shop in range(6)))
    backfill(nodes[0], rule_file("g", {"record": "copy", "expr": "orders"}), start, end)

    # A rule that reads itself is evaluated slot by slot, so the job takes many seconds after its first slice.
    rules = rule_file("g", {"record": "copy", "expr": "orders * 2 or copy"})
    job = post(nodes[0], "backfills/replace", rules=rules, start=start / 1000, end=end / 1000)["id"]
    replaced = "pharos_backfill_replaced_samples_total"
    eventually("a slice is replaced", lambda: any(metric(node, replaced) for node in nodes), 60)
    worker = next(node for node in nodes if metric(node, replaced))
    worker.kill()
    nodes.remove(worker)

    def is_done() -> bool:
        status, body = nodes[0].ask("GET", f"/api/v1/query?query=sum(count_over_time(copy[5h]))&time={end / 1000}")
        assert status != 200 or json.loads(body)["data"]["result"][0]["value"][1] == "1800", body
        status, body = nodes[0].ask("GET", f"/api/v1/rules/backfills/{job}")
        return status == 200 and json.loads(body)["data"]["state"] == "done"

    eventually("the job is done", is_done, 120)
    assert sum(metric(node, replaced) for node in nodes) > 0
    assert total(nodes[0], "sum_over_time(copy[5h])", end) == 2 * 1800


@pytest.mark.parametrize("ship_interval", ["1s", "0"])
def test_a_catch_up_from_an_old_disk_keeps_the_replaced_values(group, pharos, ship_interval):
    flags = [ADMIN, ONE_PARTITION, store_flag(group), f"--object-store.ship-interval={ship_interval}"]
    server, end = group.pharos(pharos, *flags, config=json.dumps(WINDOW)).ready(), now()
    start = end - 10 * MINUTE
    times = range(start - 5 * MINUTE, end, MINUTE)
    write(server, series("orders", times, 1.0, region="eu"))
    rules = rule_file("g", SUM, {"record": "silent", "expr": 'absent(orders{region="us"})'})
    backfill(server, rules, start, end)
    copy_disk(server)

    write(server, series("orders", times, 2.0, region="us"))
    backfill(server, rules, start, end, path="backfills/replace")
    put_copy_back(server)
    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    assert [values(server, "total"), values(server, "silent")] == [[3] * 10, []]


def test_nothing_is_computed_from_deleted_input_unless_the_user_asks_for_it(group, pharos, tmp_path):
    server, end = group.pharos(pharos, ADMIN, ONE_PARTITION, config=json.dumps(WINDOW)).ready(), now()
    start = end - 20 * MINUTE
    write(server, *(series(name, range(start - 5 * MINUTE, end, MINUTE), region=region) for name in ["orders", "other"] for region in ["eu", "us"]))
    recorded = [SUM, {"record": "double", "expr": "2 * total"}, {"record": "copy", "expr": "orders"}]
    rules = rule_file("g", *recorded)
    backfill(server, rules, start, end)

    def stored(*names: str) -> list[list[float]]:
        return [[float(value) for one in query(server, f"{name}[20m]", end) for _, value in one["values"]] for name in names]

    def delete(selector: str) -> None:
        assert server.ask("POST", f"/api/v1/admin/tsdb/delete_series?{urlencode({'match[]': selector})}")[0] == 204

    # A job computes the deleted results of its own rules again.
    delete('{__name__=~"total|double"}')
    assert backfill(server, rules, start, end)["skipped"] == []

    delete('orders{region="us"}')
    job = backfill(server, rules, start, end, path="backfills/replace")
    assert stored("total", "double", "copy") == [[2] * 20, [4] * 20, [1] * 40]
    assert {period["reason"] for period in job["skipped"]} == {"a deletion may have removed its input"}
    backfill(server, rule_file("g", {"record": "new", "expr": "count(orders)"}, {"record": "unaffected", "expr": "count(other)"}), start, end)
    assert stored("new", "unaffected") == [[], [2] * 20]

    (tmp_path / "rules.yml").write_text(rules)
    period = [f"--start={start / 1000}", f"--end={end / 1000}"]
    output(pharos, "rules", "backfill", tmp_path / "rules.yml", "--name=", *period, "--replace", "--yes", "--ignore-deleted", f"--url={url(server)}")
    assert stored("total", "double", "copy") == [[1] * 20, [2] * 20, [1] * 20]
