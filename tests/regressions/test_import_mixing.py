"""`pharos import` neither drops a series as a false duplicate, nor stores a time from two replicas or sources."""

import hashlib
import json
import shlex
import shutil
from pathlib import Path

import pytest
from samples import ADMIN, CENTURY, HOUR, ONE_PARTITION, output, push_document, run, series, total, url, write
from servers import Server, eventually
from test_import_series import BEGIN, REPLICAS, counter, minutes, report, stored, write_hours
from thanos_blocks import write_block

SITES = "--distinct-label=site"
SPAN = (BEGIN, BEGIN + 2 * HOUR)
FIRST = counter(minutes(0, 120))
SECOND = counter(minutes(0, 120, 30))
OTHER = counter(minutes(0, 120), 500)
LAGS = {"lag replica=db1": FIRST, "lag replica=db2": FIRST}


@pytest.fixture
def server(group, pharos):
    return group.pharos(pharos, ONE_PARTITION, ADMIN, CENTURY).ready()


def import_after_deletion(pharos: str, server: Server, folder: Path) -> None:
    """Expects that nothing is sent until the printed deletion has run."""
    code, result = report(pharos, server, folder, REPLICAS)
    assert (code, result["samples"]) == (1, 0)
    output(pharos, *shlex.split(result["delete_first"][0])[1:], f"--url={url(server)}", "--yes")
    assert report(pharos, server, folder, REPLICAS)[0] == 0


def refused(result) -> set[str]:
    return {refusal["series"] for refusal in result["refused"]}


@pytest.mark.parametrize("resolution", [0, HOUR])
def test_a_label_that_a_target_exposes_names_no_replica(server, pharos, tmp_path, resolution):
    exposed = {
        "equal": (LAGS | {"up": FIRST}, {}),
        "all": (LAGS, {}),
        "all-beside-external": (LAGS, {"replica": "a"}),
        "on-up": (LAGS | {"up replica=db1": FIRST, "up replica=db2": SECOND, "up": FIRST}, {}),
        "rules": ({"job:lag:max replica=db1": FIRST, "job:lag:max replica=db2": OTHER, "job:up:sum": FIRST}, {}),
        "received": (LAGS | {"up replica=a": FIRST, "up replica=b": SECOND}, {}),
    }
    for site, (content, labels) in exposed.items():
        write_block(tmp_path, content, SPAN, {"site": site, **labels}, resolution)
    write_hours(tmp_path, {"up": FIRST}, site="pair", replica="b")
    code, result = report(pharos, server, tmp_path, REPLICAS, SITES)
    assert (code, len(result["refused"])) == (1, 14)
    assert all('replica="db' in refusal["series"] and "--replica-label='replica=~" in refusal["reason"] for refusal in result["refused"])

    code, result = report(pharos, server, tmp_path, f"{REPLICAS}=~a|b", SITES)
    assert (code, result["series"]["duplicate"]) == (0, 1)
    for selector, count in [('lag{replica=~"db."}', 10), ('lag{replica=""}', 0), ('job:lag:max{replica=~"db."}', 2), ('up{replica=""}', 4)]:
        assert total(server, f"count_over_time({selector}[2h])", SPAN[1]) == 120 * count, selector


def test_series_of_one_scrape_are_no_replicas_but_those_of_two_rule_evaluators_are(server, pharos, tmp_path):
    pair = {"up replica=a": FIRST, "up replica=b": SECOND, "job:load:sum replica=a": FIRST, "job:load:sum replica=b": OTHER}
    write_hours(tmp_path, pair | {"load replica=a": FIRST, "load replica=b": OTHER}, site="one")
    write_hours(tmp_path, {"job:lag:max replica=db1": FIRST, "job:lag:max replica=db2": OTHER}, site="two")
    code, result = report(pharos, server, tmp_path, REPLICAS, SITES)
    names = [("load", "a"), ("load", "b"), ("job:lag:max", "db1"), ("job:lag:max", "db2")]
    assert (code, refused(result)) == (1, {f'{{__name__="{name}", replica="{value}"}}' for name, value in names})
    assert stored(server, "job:load:sum") == {"job:load:sum site=one": FIRST}


@pytest.mark.parametrize(("first", "second"), [(0, 0), (0, HOUR), (HOUR, 0), (HOUR, HOUR)])
@pytest.mark.parametrize("sites", [({}, {}), ({"site": "eu"}, {"site": "us"})])
def test_separate_runs_do_not_merge_the_series_of_two_sources(server, pharos, tmp_path, sites, first, second):
    ours = {"load site=x": FIRST, "own of=first": FIRST}
    write_block(tmp_path / "first", ours, SPAN, sites[0], first)
    write_block(tmp_path / "second", {"load site=x": counter(minutes(0, 120, 30), 50_000), "own of=second": SECOND}, SPAN, sites[1], second)
    assert report(pharos, server, tmp_path / "first")[0] == 0
    for _ in range(2):
        code, result = report(pharos, server, tmp_path / "second")
        assert (code, refused(result)) == (1, {'{__name__="load", site="x"}'})
    assert [total(server, f"count_over_time({name}[2h])", SPAN[1]) for name in ["load", "own"]] == [120, 240]

    # A compactor has replaced the first block.
    write_block(tmp_path / "compacted", ours, SPAN, sites[0], second)
    assert report(pharos, server, tmp_path / "compacted")[0] == 0


@pytest.mark.parametrize("first_metric", ["up", "recorded"])
def test_each_series_ends_at_its_first_own_scrape(server, pharos, tmp_path, first_metric):
    """The release stored the samples of both scrapers, and exited with 0."""
    own = {first_metric: minutes(90, 125, 30), "late": minutes(110, 125, 30), "tried": minutes(95, 100, 30), "dropped": []}
    write(server, *(series(name, times) for name, times in own.items() if times))
    old = {f"{name} instance=i job=j": FIRST for name in own}
    taken = {first_metric: FIRST[:91], "late": FIRST[:111], "tried": FIRST[:96] + FIRST[101:], "dropped": FIRST}
    count = sum(len(samples) for samples in taken.values())
    write_hours(tmp_path / "first", old)
    write_hours(tmp_path / "compacted", old)

    for folder, sent in [("first", count), ("first", 0), ("compacted", count)]:
        code, result = report(pharos, server, tmp_path / folder)
        for name, times in own.items():
            assert stored(server, name) == {f"{name} instance=i job=j": sorted(taken[name] + [(time, 1) for time in times])}
        assert (code, result["samples"]) == (0, sent)


def test_the_blocks_keep_the_time_that_only_they_have(server, pharos, tmp_path):
    """The cluster has no `up` of its own, so nothing shows beforehand which series it has."""
    own = {"strays": minutes(20, 100, 30)[::60], "sparse": minutes(20, 100, 30)[::10], "gap": minutes(10, 20, 30) + minutes(90, 100, 30)}
    write(server, *(series(name, times) for name, times in own.items()))
    write_hours(tmp_path, {f"{name} instance=i job=j": FIRST for name in [*own, "up"]})
    assert report(pharos, server, tmp_path)[0] == 0
    for name, times in own.items():
        replaced = {time + 37_000 for time in times}
        kept = [sample for sample in FIRST if sample[0] not in replaced]
        assert stored(server, name) == {f"{name} instance=i job=j": sorted(kept + [(time, 1) for time in times])}


def test_samples_of_a_remote_read_endpoint_are_not_the_clusters_own(group, server, pharos, tmp_path):
    write(server, series("up", minutes(0, 120, 30)))
    config = json.dumps({"remote_read": [{"url": f"{url(server)}/api/v1/read", "read_recent": True}]})
    reader = group.pharos(pharos, ONE_PARTITION, CENTURY, config=config).ready()
    write(reader, series("other", minutes(0, 1)))
    write_hours(tmp_path, {"up instance=i job=j": FIRST})
    code, result = report(pharos, reader, tmp_path)
    assert (code, result["samples"]) == (0, len(FIRST))


def test_credentials_that_may_not_query_need_until(server, pharos, tmp_path):
    token = "pharos_" + "A" * 43
    (tmp_path / "token").write_text(token)
    grants = [{"roles": ["operator"]}, {"roles": ["write"], "tenants": ["anonymous"]}]
    identity = {"name": "importer", "token_sha256": hashlib.sha256(token.encode()).hexdigest(), "grants": grants}
    push_document(server, "auth.yml", json.dumps({"identities": [identity]}))
    eventually("roles are enforced", lambda: server.ask("GET", "/api/v1/query?query=1")[0] == 401, 30)

    block = write_hours(tmp_path, {"up": FIRST})
    flag = f"--token-file={tmp_path}/token"
    done = run(pharos, "import", block, f"--url={url(server)}", flag)
    assert done.returncode == 1 and "may not query" in done.stderr, done
    code, result = report(pharos, server, block, flag, f"--until={SPAN[1] // 1000}")
    assert (code, result["samples"]) == (0, len(FIRST))


def test_a_series_that_fills_the_holes_of_an_earlier_run_is_no_collision(server, pharos, tmp_path):
    write_hours(tmp_path / "first", {"up": counter(minutes(30, 80)), "both": FIRST})
    write_hours(tmp_path / "second", {"up": counter(minutes(0, 30, 30) + minutes(80, 120, 30)), "both": SECOND})
    assert report(pharos, server, tmp_path / "first")[0] == 0
    assert refused(report(pharos, server, tmp_path / "second")[1]) == {'{__name__="both"}'}
    assert stored(server, "up") == {"up": counter(minutes(0, 30, 30) + minutes(30, 80) + minutes(80, 120, 30))}


@pytest.mark.parametrize("missing", ["index", ""])
def test_a_block_that_another_replica_stood_in_for_does_not_count_twice(server, pharos, tmp_path, missing):
    bucket = tmp_path / "bucket"
    samples = counter(minutes(0, 240))
    write_hours(bucket, {"load": samples}, replica="a")
    late = write_hours(bucket, {"load": samples}, 2, 4, replica="a") / missing
    write_hours(bucket, {"load": counter(minutes(0, 240, 30))}, 0, 4, replica="b")
    late.rename(tmp_path / "away")
    report(pharos, server, bucket, REPLICAS)
    (tmp_path / "away").rename(late)
    code, result = report(pharos, server, bucket, REPLICAS, f"--since={BEGIN // 1000 + 2 * 3600}")
    assert (code, result["samples"], result["delete_first"]) == (1, 0, [])
    import_after_deletion(pharos, server, bucket)
    assert stored(server, "load") == {"load": samples}


def test_a_late_block_with_the_same_samples_needs_no_deletion(server, pharos, tmp_path):
    samples = counter(minutes(0, 240))
    write_hours(tmp_path, {"load": samples}, 0, 4, replica="b")
    for first in (0, 2):
        write_hours(tmp_path, {"load": samples}, first, first + 2, replica="a")
        assert report(pharos, server, tmp_path, REPLICAS)[0] == 0
        assert stored(server, "load") == {"load": samples}


def test_each_short_block_is_compared_with_the_long_block_of_another_source(server, pharos, tmp_path):
    late = counter(minutes(120, 240))
    write_hours(tmp_path, {"load site=x": late}, 0, 4, site="eu")
    for first in (0, 2):
        write_hours(tmp_path, {"load site=x": counter(minutes(0, 240, 30), 500)}, first, first + 2, site="us")
    code, result = report(pharos, server, tmp_path, SITES)
    assert stored(server, "load") == {"load site=x": counter(minutes(0, 120, 30), 500) + late}
    assert (code, len(result["refused"])) == (1, 1)


def test_a_repaired_series_does_not_add_to_its_replica_in_the_same_block(server, pharos, tmp_path):
    replicas = {"load replica=a": FIRST, "load replica=b": SECOND}
    damaged = write_block(tmp_path / "damaged", replicas, SPAN, {}, flaws={"load replica=a": "checksum"})
    assert report(pharos, server, damaged, REPLICAS)[0] == 1
    shutil.copy(write_block(tmp_path / "whole", replicas, SPAN, {}) / "chunks/000001", damaged / "chunks")
    import_after_deletion(pharos, server, damaged)
    assert stored(server, "load") == {"load": FIRST}


def test_no_replica_stands_in_for_a_series_that_is_damaged_after_its_import(server, pharos, tmp_path):
    bucket = tmp_path / "bucket"
    block = write_hours(bucket, {"load": FIRST}, replica="a")
    write_hours(bucket, {"load": SECOND}, replica="b")
    assert report(pharos, server, bucket, REPLICAS)[0] == 0
    shutil.copy(write_block(tmp_path, {"load": FIRST}, SPAN, {}, flaws={"load": "checksum"}) / "chunks/000001", block / "chunks")
    assert report(pharos, server, bucket, REPLICAS)[0] == 1
    assert stored(server, "load") == {"load": FIRST}


def test_a_family_that_switches_to_a_late_replica_does_not_count_twice(server, pharos, tmp_path):
    write_hours(tmp_path, {"time_count": FIRST, "time_bucket le=1": FIRST}, replica="a")
    assert report(pharos, server, tmp_path, REPLICAS)[0] == 0
    write_hours(tmp_path, {"time_count": SECOND, "time_bucket le=1.0": SECOND}, replica="b")
    import_after_deletion(pharos, server, tmp_path)
    assert stored(server, "time_count") == {"time_count": SECOND}
