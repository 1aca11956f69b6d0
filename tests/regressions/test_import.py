"""`pharos import` exits with 0 only if everything selected is stored, once."""

import json
import shutil

import pytest
from blocks_of_promtool import write_blocks
from nodes import log_of
from samples import ADMIN, CENTURY, HOUR, LIFECYCLE, MINUTE, QUICK_SEALS, confirm, confirm_deletion, now, output, push_document, reload, run, series, total, url, write
from servers import eventually
from thanos_blocks import write_block

# A block of 18 hours and a day begin at this time.
BEGIN = 6560 * 72 * HOUR
FLAGS = ["--cluster.partitions=2", ADMIN, LIFECYCLE, QUICK_SEALS, CENTURY]


def hours(first, end, offset=0):
    return range(BEGIN + first * HOUR + offset, BEGIN + end * HOUR, MINUTE)


def hour(number):
    return (BEGIN + number * HOUR) // 1000


def retention(time):
    return f"storage: {{tsdb: {{retention: {{time: {time}}}}}}}"


def retention_since(number):
    """Returns a retention that now reaches back to this hour. It moves on, so the next minutes should have no samples."""
    return retention(f"{now() // 1000 - hour(number):.0f}s")


def imported(pharos, server, folder, *flags):
    done = run(pharos, "import", folder, f"--url={url(server)}", "-o", "json", *flags)
    print(done)
    return done.returncode, json.loads(done.stdout)["samples"]


def count(server, selector="up"):
    return total(server, f"count_over_time({selector}[5d])", BEGIN + 96 * HOUR)


def test_what_the_first_current_sample_would_delete_is_refused(group, pharos, tmp_path):
    """The release exited with 0, and the samples were gone a minute after the first push."""
    times = range(now() - 30 * 24 * HOUR, now() - 29 * 24 * HOUR, HOUR)
    write_block(tmp_path, {"up": [(time, 1) for time in times]}, (times[0], times[-1] + 1), {})
    server = group.pharos(pharos, "--cluster.partitions=1", LIFECYCLE).ready()
    done = run(pharos, "import", tmp_path, f"--url={url(server)}")
    assert done.returncode == 1 and "retention, which is 15d" in done.stderr and "--storage.tsdb.retention.time=32d" in done.stderr, done
    assert total(server, "count_over_time(up[40d])") == 0
    reload(server, retention("32d"))
    assert imported(pharos, server, tmp_path) == (0, len(times))


def test_a_repeated_import_sends_exactly_what_is_missing(group, pharos, tmp_path):
    write_blocks(tmp_path, {f'up{{instance="{at}"}}': [*hours(0, 9), *hours(10, 19)] for at in range(5)})
    per_hour = 5 * 60
    server = group.pharos(pharos, *FLAGS, config=retention_since(9.5)).ready()
    write(server, series("newest", [BEGIN + 40 * HOUR]))
    assert imported(pharos, server, tmp_path) == (1, 9 * per_hour)
    reload(server, retention("100y"))
    assert imported(pharos, server, tmp_path) == (0, 9 * per_hour)
    assert imported(pharos, server, tmp_path) == (0, 0)
    assert count(server) == 18 * per_hour

    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=up")[0] == 204
    assert imported(pharos, server, tmp_path, f"--since={hour(3)}", f"--until={hour(5)}") == (0, 2 * per_hour)
    assert imported(pharos, server, tmp_path) == (0, 16 * per_hour)
    assert count(server) == 18 * per_hour

    reload(server, retention("1h"))
    confirm_deletion(server)
    eventually("the import has expired", lambda: count(server) == 0, 60)
    reload(server, retention("100y"))
    assert imported(pharos, server, tmp_path) == (0, 18 * per_hour)
    assert count(server) == 18 * per_hour


def test_series_that_expired_in_a_merge_of_overlapping_files_are_sent_again(group, pharos, tmp_path):
    """The merged file has more samples than either input, so its size does not show that some have expired."""
    for site in ("eu", "us"):
        write_blocks(tmp_path, {"up": hours(0, 18), "brief": hours(0, 1)}, {"labels": {"site": site}})
    server = group.pharos(pharos, "--cluster.partitions=1", *FLAGS[1:], "--storage.downsampling").ready()
    push_document(server, "retention.yml", "retention: [{match: brief, keep: 5h}]")
    eventually("the rule is read", lambda: "retention.yml" in log_of(server), 30)
    imported(pharos, server, tmp_path, "--distinct-label=site")
    # The rule is announced if the import has overtaken the decision about it.
    eventually("the series have expired", lambda: not confirm(server) and count(server, "brief") == 0, 60)
    assert server.ask("PUT", "/api/v1/config/documents/retention.yml?expected=1", b"retention: []")[0] == 200
    eventually("the rule is gone", lambda: "brief" not in str(server.data("/api/v1/status/retention")), 30)
    assert imported(pharos, server, tmp_path, "--distinct-label=site")[0] == 0
    assert [count(server), count(server, "brief")] == [2 * 18 * 60, 2 * 60]


def test_a_missing_directory_is_named(pharos, tmp_path):
    done = run(pharos, "import", tmp_path / "typo", "--dry-run")
    assert done.returncode == 1 and "typo: cannot be read: No such file" in done.stderr


def test_each_damaged_block_is_named_and_the_others_are_imported(group, pharos, tmp_path):
    blocks = write_blocks(tmp_path, {"up": hours(0, 12)}, length="2h")
    (blocks[0] / "meta.json").unlink()
    (blocks[1] / "index").unlink()
    (blocks[2] / "meta.json").write_text("{")
    chunks = blocks[3] / "chunks/000001"
    chunks.write_bytes(chunks.read_bytes()[:20])
    meta = blocks[4] / "meta.json"
    meta.write_text(json.dumps(json.loads(meta.read_text()) | {"minTime": BEGIN - HOUR, "maxTime": BEGIN}))
    server = group.pharos(pharos, *FLAGS).ready()
    done = run(pharos, "import", tmp_path, f"--url={url(server)}")
    assert done.returncode == 1 and "5 of the blocks" in done.stderr
    assert all(block.name in done.stdout + done.stderr for block in blocks)
    assert count(server) == 120


def test_each_time_of_a_thanos_bucket_comes_from_one_replica(group, pharos, tmp_path):
    def replica(name, times):
        thanos = {"labels": {"site": "eu", "replica": name}}
        write_blocks(tmp_path, {"up": times, "seconds_total": times}, thanos)

    replica("a", [*hours(0, 2), *hours(3, 20)])
    replica("b", [*hours(0, 5, 7000), *hours(6, 22, 7000)])
    write_block(
        tmp_path, {"up": [(time, 1) for time in hours(-18, -10)]}, (BEGIN - 18 * HOUR, BEGIN - 10 * HOUR), {"site": "eu", "replica": "a"}, HOUR
    )
    flag = "--replica-label=replica"
    assert flag in output(pharos, "import", tmp_path, "--dry-run")
    assert "no block has the external label" in run(pharos, "import", tmp_path, "--dry-run", "--replica-label=typo").stderr
    plan = json.loads(output(pharos, "import", tmp_path, "--dry-run", flag, "-o", "json"))
    assert [period["kind"] for period in plan["periods"]] == ["downsampled", "missing", "raw"]

    server = group.pharos(pharos, *FLAGS, config=retention(plan["needed_retention"])).ready()
    assert imported(pharos, server, tmp_path, flag, f"--since={hour(4)}") == (0, 2 * 18 * 60)
    assert imported(pharos, server, tmp_path, flag, f"--since={hour(0)}") == (0, 2 * 4 * 60)
    doubling = run(pharos, "import", tmp_path, f"--url={url(server)}", "--distinct-label=replica")
    assert doubling.returncode == 1 and "would count twice with" in doubling.stderr
    assert count(server) == count(server, 'seconds_total{site="eu",replica=""}') == 22 * 60

    write_blocks(tmp_path, {'up{instance="other"}': hours(0, 1)}, {"labels": {"site": "eu", "replica": "shard"}})
    assert imported(pharos, server, tmp_path, flag, f"--since={hour(0)}") == (0, 60)
    assert [count(server), count(server, 'up{instance="other"}')] == [23 * 60, 60]


def write_thanos_block(folder, names, labels, resolution=0, times=hours(0, 4, 7000)):
    write_block(folder, {name: [(time, 1) for time in times] for name in names}, (BEGIN, BEGIN + 4 * HOUR), labels, resolution)


@pytest.mark.parametrize("names", [["replica"], ["pod", "replica"]])
def test_possible_replicas_are_refused_until_a_flag_says_what_they_are(group, pharos, tmp_path, names):
    """The release exited with 0, and sums counted both replicas."""
    for value in "ab":
        write_thanos_block(tmp_path, ["up"], {"site": "eu"} | dict.fromkeys(names, value))
    server = group.pharos(pharos, *FLAGS).ready()
    done = run(pharos, "import", tmp_path, f"--url={url(server)}")
    assert (done.returncode, count(server)) == (1, 0)
    assert all(f"--replica-label={name}" in done.stderr and f"--distinct-label={name}" in done.stderr for name in names)
    assert run(pharos, "import", tmp_path, f"--url={url(server)}", "--distinct-label=site").returncode == 1

    assert imported(pharos, server, tmp_path, "--tenant=pair", *(f"--replica-label={name}" for name in names)) == (0, 4 * 60)
    assert imported(pharos, server, tmp_path, "--distinct-label=replica") == (0, 2 * 4 * 60)


@pytest.mark.parametrize("resolution", [0, HOUR])
def test_a_ruler_is_no_replica_of_a_prometheus(group, pharos, tmp_path, resolution):
    # The last block is of a Prometheus whose replica label has another name.
    sources = [("replica", "a", "up"), ("rule_replica", "0", "recorded"), ("rule_replica", "1", "recorded"), ("renamed", "b", "up")]
    for second, (label, value, name) in enumerate(sources, 1):
        write_thanos_block(tmp_path, [name], {"site": "eu", label: value}, resolution, hours(0, 4, 1000 * second))
    server = group.pharos(pharos, *FLAGS).ready()
    for _ in range(2):
        assert imported(pharos, server, tmp_path, *(f"--replica-label={label}" for label, _, _ in sources))[0] == 0
        assert [count(server), count(server, "recorded")] == [4 * 60] * 2


@pytest.mark.parametrize(("resolution", "times"), [(0, hours(0, 4, 7000)), (0, [BEGIN + HOUR]), (HOUR, hours(0, 4, 7000))])
def test_the_series_of_all_shards_are_imported(group, pharos, tmp_path, resolution, times):
    for shard in "ab":
        write_thanos_block(tmp_path, [f"pushed_{shard}"], {"site": "eu", "replica": shard}, resolution, times)
    server = group.pharos(pharos, *FLAGS).ready()
    assert imported(pharos, server, tmp_path, "--replica-label=replica")[0] == 0
    assert [count(server, "pushed_a"), count(server, "pushed_b")] == [len(times)] * 2


@pytest.mark.parametrize("resolution", [0, HOUR])
@pytest.mark.parametrize(("first", "second"), [([], ["--replica-label=replica"]), (["--replica-label=replica"], [])])
def test_other_replica_labels_are_refused_after_thanos_has_replaced_the_blocks(group, pharos, tmp_path, resolution, first, second):
    bucket = tmp_path / "bucket"
    labels = {"site": "eu", "replica": "a"}
    write_thanos_block(bucket, ["up", "load"], labels, resolution)
    server = group.pharos(pharos, *FLAGS).ready()
    assert imported(pharos, server, bucket, *first)[0] == 0
    shutil.rmtree(bucket)
    write_thanos_block(bucket, ["up", "load"], labels, resolution)
    doubling = run(pharos, "import", bucket, f"--url={url(server)}", *second)
    assert doubling.returncode == 1 and "would count twice" in doubling.stderr
    assert imported(pharos, server, bucket, *first)[0] == 0
    assert count(server) == 4 * 60


def test_series_of_other_sources_do_not_prevent_an_import(group, pharos, tmp_path):
    server = group.pharos(pharos, *FLAGS).ready()
    for at, (name, labels) in enumerate([("up", {}), ("recorded", {"site": "eu"}), ("up", {"site": "us"}), ("up", {"site": "eu", "replica": "a"})]):
        write_thanos_block(tmp_path / str(at), [name], labels)
        assert imported(pharos, server, tmp_path / str(at)) == (0, 4 * 60)
