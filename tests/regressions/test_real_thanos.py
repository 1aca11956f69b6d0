"""Imports a bucket that a real Thanos has compacted, downsampled and expired, and compares with Thanos Query."""

import json
import random
import shutil
import statistics
import subprocess

import pytest
import test_import_seeded as seeded
import thanos
from backup_copies import start_s3
from mocks import STATIC_KEYS, ListedStore, environment, mock_fixture  # noqa: F401
from nodes import owner_of, store_flag, store_of, wait_until_shipped
from samples import CENTURY, HOUR, MINUTE, now, output, query, series, url, write
from servers import eventually
from test_import import BEGIN
from test_import_downsampled import FIVE_MINUTES, REPLICAS, at, by_hour, graph, scraped
from test_import_series import report
from thanos_blocks import write_block

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("thanos")]

# All times are in hours. Thanos aligns its longest blocks to 14 days, and these are three of their bounds.
LONGEST = 14 * 24
FIRST = -(BEGIN // HOUR) % LONGEST
SECOND = FIRST + LONGEST
THIRD = SECOND + LONGEST
END = THIRD + 4 * 24
# The start, end and finest resolution of the periods that the retention of Thanos leaves.
PERIODS = [(FIRST, SECOND, HOUR), (SECOND, THIRD, FIVE_MINUTES), (THIRD, END, 0)]
# Each period has resets, some of them in one window, during an outage or at its end.
RESETS = [start + after for start, end, _ in PERIODS for after in (8.4, 21.7, 40.21, 40.24, 61.5, end - start - 0.3)]
OUTAGES = {replica: [(start + after, start + after + 3.4) for start, _, _ in PERIODS] for replica, after in [("a", 20.3), ("b", 60.1)]}
# Replica `a` lacks one series in these times, although it scrapes the target.
HOLES = [(start + 80.3, start + 83.7) for start, _, _ in PERIODS]
# The number of windows in a range.
WINDOWS = 12
EXPRESSIONS = ["rate(seconds_total[{}])", "avg_over_time(load[{}])", "max_over_time(load[{}])"]


@pytest.fixture(scope="module")
def bucket(tmp_path_factory):
    folder = tmp_path_factory.mktemp("bucket")
    for replica, offset in [("a", 7000), ("b", 31000)]:
        samples = scraped(END, offset, OUTAGES[replica], RESETS)
        samples["holed_total"] = scraped(END, offset, OUTAGES[replica] + (HOLES if replica == "a" else []), RESETS)["seconds_total"]
        samples[f"shard of={replica}"] = scraped(END, offset)["load"]
        for first in range(FIRST, END, 48):
            write_block(folder, samples, (at(first), at(first + 48)), {"site": "eu", "replica": replica})
    thanos.compact(
        folder,
        tmp_path_factory.mktemp("compactor"),
        f"--retention.resolution-raw={(now() - at(THIRD + 24)) // HOUR}h",
        f"--retention.resolution-5m={(now() - at(SECOND + 24)) // HOUR}h",
    )
    return folder


@pytest.fixture(scope="module")
def flags(pharos, bucket):
    plan = json.loads(output(pharos, "import", bucket, REPLICAS, "--dry-run", "-o", "json"))
    found = [(period["min_time_ms"], period["max_time_ms"], period["resolution_ms"]) for period in plan["periods"]]
    assert found == [(at(start), at(end), resolution) for start, end, resolution in PERIODS]
    return ["--cluster.partitions=2", *plan["needed_flags"]]


def start_query(group, bucket):
    store = thanos.address()
    thanos.start(group, "store", store, thanos.objstore(bucket), "--data-dir={folder}").ready()
    old = thanos.start(group, "query", thanos.address(), f"--endpoint={store}", "--query.replica-label=replica").ready()
    eventually("Thanos Query has found the store", lambda: query(old, "up", at(END)))
    return old


def upload(group, cloud, bucket):
    """Copies the bucket to s3://test/thanos in a new SeaweedFS, and returns the environment of its clients."""
    seaweed = start_s3(group)
    for file in filter(lambda path: path.is_file(), bucket.rglob("*")):
        signature = ["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "key:secret", "--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
        target = f"{seaweed['AWS_ENDPOINT_URL']}/test/thanos/{file.relative_to(bucket)}"
        output("curl", "--fail", "--noproxy", "*", *signature, "--upload-file", file, target)
    names = ("AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
    return environment(group.folder, cloud, **STATIC_KEYS) | {name: seaweed[name] for name in names}


def reference(old, expression, first, last, resolution):
    """Thanos loses several windows when it changes replicas, so near an outage this asks it for the other replica."""
    width = resolution or FIVE_MINUTES
    parameters = {"max_source_resolution": f"{resolution}ms"}
    values = graph(old, expression, first, last, width, **parameters)
    for replica, outages in OUTAGES.items():
        other = expression.replace("[", f'{{replica!="{replica}"}}[')
        for start, end in (outage for outage in outages if first < outage[0] < last):
            near = graph(old, other, int(start), int(end) + 1 + WINDOWS * width // HOUR, width, dedup="false", **parameters)
            step = (int(start) - first) * HOUR // width
            values[step : step + len(near)] = near
    return values


def test_queries_agree_with_thanos_query(group, pharos, bucket, flags, mock, tmp_path):
    old = start_query(group, bucket)
    variables = upload(group, mock(ListedStore()), bucket)
    server = group.pharos(pharos, *flags).ready()
    subprocess.run([pharos, "import", "s3://test/thanos", REPLICAS, f"--url={url(server)}"], env=variables, cwd=tmp_path, check=True)

    for start, end, resolution in PERIODS:
        width = resolution or FIVE_MINUTES
        first = start + WINDOWS * width // HOUR
        for template in EXPRESSIONS:
            expression = template.format(f"{WINDOWS * width}ms")
            ours = graph(server, expression, first, end, width)
            theirs = reference(old, expression, first, end, resolution)
            errors = sorted(abs(our / their - 1) for our, their in zip(ours, theirs))
            print(f"{expression} at {resolution} ms: {len(errors)} steps, median error {errors[len(errors) // 2]:.4%}, largest {errors[-1]:.4%}")
            # One window is this share of the range.
            assert ours == pytest.approx(theirs, rel=1 / WINDOWS), expression

    # The counter grows by one per second, across all bounds of chunks, blocks, replicas and resolutions.
    assert max(graph(server, "rate(seconds_total[12h])", FIRST + 12, END, 7 * MINUTE)) < 1 + 1 / WINDOWS
    assert max(graph(server, "rate(seconds_total[1h])", SECOND + 1, END, 7 * MINUTE)) < 1 + 1 / WINDOWS
    load = scraped(END)["load"][FIRST * 60 :]
    assert graph(server, "count_over_time(load[1h])", FIRST + 1, END) == by_hour(load, len)
    for selector in ("holed_total", 'shard{of="a"}', 'shard{of="b"}'):
        assert graph(server, f"count_over_time({selector}[1h])", FIRST + 1, END) == by_hour(load, len), selector
    assert graph(server, "max_over_time(load[1h])", FIRST + 1, END) == by_hour(load, max)
    assert graph(server, "avg_over_time(load[1h])", FIRST + 1, END) == pytest.approx(by_hour(load, statistics.fmean))


def results(server):
    expressions = ["seconds_total", "count_over_time(up[1h])", *(template.format("6h") for template in EXPRESSIONS)]
    return [value for expression in expressions for value in graph(server, expression, FIRST + 6, END)]


def test_a_killed_import_gives_the_same_result_and_survives_a_restore(group, pharos, bucket, flags, tmp_path):
    undisturbed = group.pharos(pharos, *flags).ready()
    output(pharos, "import", bucket, REPLICAS, f"--url={url(undisturbed)}")
    expected = pytest.approx(results(undisturbed), rel=1e-12)

    server = group.pharos(pharos, *flags, store_flag(group), "--object-store.ship-interval=1s").ready()
    command = [pharos, "import", bucket, REPLICAS, f"--url={url(server)}"]
    listed = json.loads(output(*command, "--dry-run", "-o", "json"))["blocks"]
    # Each run reports one more block, and then both sides are killed.
    for blocks in range(1, len(listed)):
        with subprocess.Popen(command, stdout=subprocess.PIPE) as client:
            assert all(client.stdout.readline() for _ in range(blocks))
            server.kill()
            client.kill()
        server.start()
        server.ready()
    output(*command)
    assert results(server) == expected

    # A backup doubts a store that has no shipped WAL.
    write(server, series("live", [at(END)]))
    wait_until_shipped(server)
    eventually("the state is backed up", lambda: any(store_of(group).rglob("*.jsonl")))
    copy = tmp_path / "copy"
    output(pharos, "backup", "copy", store_of(group), copy)
    server.kill()
    output(pharos, "backup", "verify", copy, "--deep")
    restored = group.pharos(pharos, *flags, f"--object-store=file://{copy}", f"--object-store.restore-from={owner_of(copy)}").ready()
    assert results(restored) == expected
    assert "imported 0 samples" in output(pharos, "import", bucket, REPLICAS, f"--url={url(restored)}")


def edit_metas(bucket, edit):
    for file in list(bucket.glob("*/meta.json")):
        meta = json.loads(file.read_text())
        edit(meta)
        file.write_text(json.dumps(meta))


def downsample(bucket, work):
    """Thanos downsamples only long blocks, so each block pretends to be long and alone meanwhile."""

    def pretend(meta):
        meta["thanos"]["labels"] |= {"block": meta["ulid"], "start": str(meta["minTime"])}
        meta["compaction"]["sources"] = [meta["ulid"]]
        meta["minTime"] -= LONGEST * HOUR

    def restore(meta):
        del meta["thanos"]["labels"]["block"]
        meta["minTime"] = int(meta["thanos"]["labels"].pop("start"))

    edit_metas(bucket, pretend)
    thanos.compact(bucket, work)
    edit_metas(bucket, restore)
    for file in list(bucket.glob("*/meta.json")):
        meta = json.loads(file.read_text())
        kept = next(resolutions for _, end, resolutions in seeded.PERIODS if meta["maxTime"] <= seeded.BEGIN + end * HOUR)
        if meta["thanos"]["downsample"]["resolution"] not in kept:
            shutil.rmtree(file.parent)


@pytest.mark.parametrize("seed", range(6))
def test_each_series_of_a_seeded_bucket_equals_the_truth_after_the_compactor(group, pharos, tmp_path, seed):
    generated = seeded.Bucket(tmp_path / "bucket", random.Random(seed), is_for_thanos=True)
    seeded.write_sidecars(generated)
    seeded.write_receivers(generated)
    downsample(generated.folder, tmp_path / "downsampler")
    before = set(generated.folder.iterdir())
    merges_receivers = ["--compact.enable-vertical-compaction", "--deduplication.replica-label=receive_replica"]
    thanos.compact(generated.folder, tmp_path / "compactor", *(merges_receivers if seed % 2 else []))
    assert set(generated.folder.iterdir()) - before, "no blocks were merged"

    server = group.pharos(pharos, "--cluster.partitions=2", CENTURY).ready()
    code, result = report(pharos, server, generated.folder, *(f"--replica-label={label}" for label in generated.replica_labels))
    assert (code, result["refused"]) == (0, [])
    seeded.check_truth(server, generated)
