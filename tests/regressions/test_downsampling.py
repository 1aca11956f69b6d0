"""History that outlives its raw samples. The release deleted every raw file that no merge had happened to downsample."""

import pytest
from nodes import start_with
from samples import (
    ADMIN,
    HOUR,
    MINUTE,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
    START,
    confirm_deletion,
    metric,
    minutes,
    output,
    push_document,
    sealed_store,
    series,
    total,
    url,
    write,
)
from servers import eventually
from test_replays import STALE
from wire import field

HOURLY_FOR_A_YEAR = "--storage.retention.resolution-1h=1y"
FLAGS = [ONE_PARTITION, QUICK_SEALS, ADMIN, "--storage.downsampling", HOURLY_FOR_A_YEAR]
# A tenth of this is less than the twelve blocks of the first level, as with a week and blocks of two hours.
SHORT_RETENTION = "--storage.tsdb.retention.time=100m"
# This allows only the first level, as the default retention does with blocks of two hours.
RETENTION = "--storage.tsdb.retention.time=8h"
MUCH_LATER = START + 30 * HOUR


def count(server, name="m"):
    return total(server, f"count_over_time({name}[1h])", START + HOUR)


def problems(server):
    return " ".join(server.data("/api/v1/status/cluster")["problems"])


def await_expiry(server, name="m"):
    def raw_samples():
        return server.data("/api/v1/query", query=f"{name}[1h]", time=(START + HOUR) / 1000, resolution="raw")["result"]

    eventually("the raw samples have expired", lambda: not raw_samples(), 60)


def expire(server):
    write(server, series("newest", [MUCH_LATER]))
    await_expiry(server)


@pytest.mark.parametrize(
    ("samples", "flags"),
    [(1, [*FLAGS, RETENTION]), (11, [*FLAGS, SHORT_RETENTION]), (11, [ONE_PARTITION, QUICK_SEALS, RETENTION, HOURLY_FOR_A_YEAR])],
    ids=["a lone file", "a short raw retention", "only the retention flag"],
)
def test_hourly_data_outlives_the_raw_files(group, pharos, samples, flags):
    server = group.pharos(pharos, *flags).ready()
    write(server, series("m", minutes(1, 1 + samples)), series("newest", [START + 12 * MINUTE + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == samples, 30)
    expire(server)
    assert count(server) == samples


def test_hourly_data_outlives_the_retention_of_a_tenant(group, pharos):
    server = group.pharos(pharos, *FLAGS).ready()
    write(server, series("m", minutes(1, 4)))
    push_document(server, "retention.yml", "retention: [{tenant: anonymous, keep: 100m}]")
    confirm_deletion(server)
    expire(server)
    assert count(server) == 3


def test_the_last_files_of_an_idle_partition_are_downsampled(group, pharos):
    server = group.pharos(pharos, *FLAGS[1:], RETENTION, "--cluster.partitions=4").ready()
    write(server, *(series("m", minutes(1, 3), instance=str(instance)) for instance in range(8)))
    expire(server)
    assert count(server) == 16


def test_an_imported_file_is_kept_as_hourly_data(group, pharos, tmp_path):
    output(pharos, "store", "export", sealed_store(group, pharos, "m", minutes(1, 4)), tmp_path / "blocks")
    server = group.pharos(pharos, *FLAGS[:-1], "--storage.retention.resolution-1h=100y", RETENTION).ready()
    output(pharos, "import", tmp_path / "blocks", f"--url={url(server)}")
    expire(server)
    assert count(server) == 3


def test_late_samples_are_kept_after_the_raw_files_of_their_time_are_gone(group, pharos):
    server = group.pharos(pharos, *FLAGS, SHORT_RETENTION, config="storage: {tsdb: {out_of_order_time_window: 30d}}").ready()
    write(server, series("m", minutes(1, 4)))
    expire(server)
    write(server, series("m", minutes(5, 7)), series("other", minutes(1, 4)))
    await_expiry(server, '{__name__=~"m|other"}')
    assert [count(server), count(server, "other")] == [5, 3]


def histogram_fields(times):
    return b"".join(field(4, field(1, at - START) + field(3, 1.0) + field(6, at - START) + field(15, at)) for at in times)


def test_native_histograms_that_are_sent_again_after_their_expiry_count_once(group, pharos):
    server = group.pharos(pharos, *FLAGS, SHORT_RETENTION, config="storage: {tsdb: {out_of_order_time_window: 30d}}").ready()
    times = range(START + 10_000, START + 4 * MINUTE, 10_000)
    write(server, series("m", [], more=histogram_fields(times)))
    expire(server)
    assert count(server) == len(times)

    write(server, series("m", [], more=histogram_fields(times[5:15])))
    assert count(server) == len(times)
    await_expiry(server)
    assert count(server) == len(times)


def test_a_native_histogram_that_ends_is_downsampled(group, pharos):
    """The release kept all of its samples, because the staleness marker is a float."""
    server = group.pharos(pharos, *FLAGS, RETENTION).ready()
    times = range(START + 10_000, START + 10 * MINUTE, 10_000)
    histograms = b"".join(field(4, field(1, count) + field(3, 1.0) + field(6, count) + field(15, at)) for count, at in enumerate(times, 1))
    write(server, series("m", [], more=histograms))
    write(server, series("m", [START + 10 * MINUTE], STALE))
    expire(server)

    assert total(server, "histogram_count(m)", times[-1]) == len(times)
    assert total(server, "histogram_count(m)", START + 10 * MINUTE) == 0
    # Only samples that were omitted are estimated.
    assert b"are estimates" in server.ask("GET", f"/api/v1/query?query=m&time={START // 1000 + 270}")[1]


def test_a_damaged_file_is_a_problem_and_holds_up_no_other(group, pharos):
    """The release downsampled none of the files around it, and said that all was well."""
    server = group.pharos(pharos, *FLAGS, RETENTION).ready()
    write(server, series("m", minutes(1, 6)), series("newest", [START + 6 * MINUTE + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 5, 30)
    damaged = sorted((server.folder / "data").rglob("*.parquet"))[2]
    damaged.write_bytes(bytes(damaged.stat().st_size))

    write(server, series("newest", [MUCH_LATER]))
    eventually("the status names the file", lambda: damaged.name in problems(server), 20)
    eventually("the other raw files have expired", lambda: metric(server, "pharos_storage_files") == 1, 30)
    assert "cannot downsample" in problems(server)
    assert metric(server, 'pharos_storage_stalled_jobs{work="downsampling"}') == 1

    output(pharos, "store", "repair", f"--url={url(server)}", "--deep", "--yes")
    eventually("all is well", lambda: not problems(server), 30)
    assert count(server) == 4


@pytest.mark.long
def test_a_file_with_too_many_series_for_the_memory_is_downsampled_in_shards(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, RETENTION, "--no-storage.downsampling").ready()
    pods = 40_000
    for first in range(0, pods, 2_000):
        write(server, *(series(f"m{first}", [START + 1, START + 2], pod=f"{pod:01000}") for pod in range(first, first + 2_000)))
    write(server, series("newest", [START + 12 * MINUTE + SEAL_DELAY]))
    eventually("the series have left the head", lambda: metric(server, "prometheus_tsdb_head_series") == 1)
    server.process.terminate()
    server.process.wait()
    server.command.remove("--no-storage.downsampling")

    start_with(server, *FLAGS, "--memory.limit=256MB").ready()
    eventually("the file is divided", lambda: metric(server, "pharos_storage_compactions_sharded_total") == 1)
    write(server, series("newest", [MUCH_LATER]))
    await_expiry(server, "m0")
    assert [count(server, f"m{first}") for first in range(0, pods, 2_000)] == [4_000] * 20
