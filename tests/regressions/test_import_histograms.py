"""Imports native histograms that a real Thanos has downsampled. The release refused them."""

import json
import shutil
from pathlib import Path

import pytest
import thanos
from old_history import at, graph, start_prometheus
from samples import ADMIN, HOUR, MINUTE, ONE_PARTITION, label_fields, run, url, write
from wire import field, varint

# The hourly block of the fixture `blocks`, from Prometheus 3.14 and Thanos 0.42.4.
KEPT_BLOCK = Path(__file__).parents[2] / "storage/tsdb-block/testdata/thanos-histograms"
# All times are in hours. Thanos gives only a block of ten days an hourly one.
END = 241
RESET = 100.4
POD = (30.3, 90.7)
# The observations per minute in the buckets that end at 1, 2 and 4.
RATES = [48, 12, 1 / 64]
PER_SECOND = sum(RATES) / 60
GAUGE = 3


def histogram(time, buckets, hint=0):
    deltas = [now - before for before, now in zip([0, *buckets], buckets)]
    packed = b"".join(varint(2 * delta if delta >= 0 else -2 * delta - 1) for delta in deltas)
    layout = field(11, field(2, len(buckets))) + field(12, packed)
    return field(4, field(1, sum(buckets)) + field(3, float(sum(buckets))) + layout + field(14, hint) + field(15, time))


def scraped(name, first, end):
    def sample(time):
        if name == "queue":
            return histogram(time, [10 + time // MINUTE % 2 * 4, 3, 1], GAUGE)
        started = at(RESET) if name == "restarted" and time > at(RESET) else at(first)
        return histogram(time, [int((time - started) // MINUTE * rate) for rate in RATES])

    samples = map(sample, range(at(first) + 7000, at(end), MINUTE))
    return field(1, label_fields({"__name__": name}) + b"".join(samples))


@pytest.fixture(name="blocks")
def downsampled_blocks(group, tmp_path):
    """Returns the blocks by their resolutions."""
    prometheus = start_prometheus(group, ADMIN)
    write(prometheus, *(scraped(name, 0, END) for name in ("steady", "restarted", "queue")), scraped("pod", *POD))
    name = json.loads(prometheus.ask("POST", "/api/v1/admin/tsdb/snapshot")[1])["data"]["name"]
    bucket = shutil.copytree(next(prometheus.folder.rglob(name)), tmp_path / "bucket")

    (meta,) = bucket.glob("*/meta.json")
    meta.write_text(json.dumps(json.loads(meta.read_text()) | {"thanos": {"labels": {"site": "eu"}, "downsample": {"resolution": 0}}}))
    thanos.compact(bucket, tmp_path / "work")
    return {json.loads(meta.read_text())["thanos"]["downsample"]["resolution"]: meta.parent for meta in bucket.glob("*/meta.json")}


def check_import(group, pharos, block, window):
    retentions = [f"--storage.retention.resolution-{resolution}=100y" for resolution in ("5m", "1h")]
    server = group.pharos(pharos, ONE_PARTITION, *retentions).ready()
    done = run(pharos, "import", block, f"--url={url(server)}", "-o", "json")
    (message,) = (block["message"] for block in json.loads(done.stdout)["blocks"])
    assert done.returncode == 1 and '1 series of downsampled native histograms with resets, such as {__name__="restarted"}' in message, done

    def values(expression, first, last, step=7 * MINUTE):
        points, _ = graph(server, expression, first, last, step)
        assert len(points) == (at(last) - at(first)) // step + 1, expression
        return list(points.values())

    def assert_all(expected, *query):
        # Thanos moves samples to the ends of their windows, but not the last one of a chunk, which has about 140. That shortens one
        # window by up to a minute, and lengthens the next.
        errors = [abs(found / expected - 1) for found in values(*query)]
        assert max(errors) <= max(0.03, MINUTE / (window - MINUTE)), query
        assert sum(error > 0.03 for error in errors) <= len(errors) * 3 / 140, query

    # Thanos has no value from before the end of a series' first window.
    for name, first, last in [("steady", 1.2, END - 0.1), ("pod", POD[0] + 1, POD[1]), ("restarted", 1.2, RESET - 2), ("restarted", 200, END - 0.1)]:
        assert_all(PER_SECOND, f"histogram_count(rate({name}[5m]))", first, last)
        assert_all(0.8, f"histogram_fraction(0, 1, rate({name}[5m]))", first, last)
    assert_all(PER_SECOND * 200 * 3600, "histogram_count(increase(steady[200h]))", 202, END, HOUR)
    assert values("count_over_time(steady[1h])", 1, END, HOUR) == [60] * END
    assert_all(1, "count(steady)", 0.1, END)
    assert values("count(steady)", 0.05, 0.05) == [1]
    assert max(values("histogram_count(queue)", 0.1, END)) < 16.5 and min(values("histogram_count(queue)", 0.1, END)) > 15.5

    # The windows around the hole must not look like a burst.
    assert max(values("histogram_count(rate(restarted[150h]))", 150, END)) < PER_SECOND * 1.02
    assert not graph(server, "histogram_count(restarted)", RESET + 1, RESET + 1, HOUR)[0]
    assert not graph(server, "histogram_count(sum_over_time(steady[30m]))", 0, 3, 7 * MINUTE)[0]


def test_native_histograms_are_imported_until_a_reset(group, pharos):
    check_import(group, pharos, KEPT_BLOCK, HOUR)


@pytest.mark.long
@pytest.mark.parametrize("resolution", [5 * MINUTE, HOUR])
def test_native_histograms_of_the_installed_thanos_are_imported(group, pharos, blocks, resolution):
    check_import(group, pharos, blocks[resolution], resolution)
