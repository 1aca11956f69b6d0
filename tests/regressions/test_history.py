"""Retention, downsampled data, imports and deletions."""

import json
import shutil

import pytest
from samples import (
    ADMIN,
    CENTURY,
    HOUR,
    LIFECYCLE,
    MINUTE,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
    START,
    confirm_deletion,
    metric,
    minutes,
    now,
    output,
    push_document,
    reload,
    sealed_store,
    series,
    total,
    url,
    write,
)
from servers import eventually, servers

# One worker runs these tests, so that the archive is made only once.
pytestmark = pytest.mark.xdist_group("archive")

HOURLY_FOR_A_CENTURY = ["--storage.seal-interval=2m", "--storage.downsampling", "--storage.retention.resolution-1h=100y"]
FLAGS = [ONE_PARTITION, ADMIN, LIFECYCLE, *HOURLY_FOR_A_CENTURY]
# Blocks of two minutes are compacted into files of 24 minutes, and those into files of 168 minutes.
FIRST_FILE_END, SECOND_FILE_END = 168, 192
HOURLY_FILES = 'pharos_storage_downsampled_files{resolution="1h"}'


def file_counts(server):
    """The numbers of raw, 5-minute and hourly files."""
    names = ["pharos_storage_files", 'pharos_storage_downsampled_files{resolution="5m"}', HOURLY_FILES]
    return [metric(server, name) for name in names]


def retention(duration):
    return f"storage: {{tsdb: {{retention: {{time: {duration}}}}}}}\n"


@pytest.fixture(scope="module")
def archive(pharos):
    """The storage path of a stopped node with two compacted and downsampled files, in which five series have a sample a minute."""
    with servers() as group:
        server = group.pharos(pharos, *FLAGS).ready()
        times = minutes(0, SECOND_FILE_END)
        names = ["up", "load", "bill_paid", "bill_open", "bill_void"]
        write(server, *(series(name, times) for name in names), series("newest", [times.stop + SEAL_DELAY]))
        eventually("all is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == len(names) * len(times))
        eventually("all is compacted", lambda: file_counts(server) == [2, 2, 2])
        server.kill()
        yield server.folder / "data"


@pytest.fixture
def node(group, pharos, archive):
    """A node on a copy of the archive, with the default retention."""
    data = shutil.copytree(archive, group.folder / "data")
    flags = ["--config.file={folder}/config", f"--storage.tsdb.path={data}", "--web.listen-address=127.0.0.1:{port}"]
    return group.start([pharos, "server", *flags, *FLAGS]).ready()


def expire_raw_files(server, duration, hourly_files):
    reload(server, retention(duration))
    confirm_deletion(server)
    eventually("only hourly files are left", lambda: file_counts(server) == [0, 0, hourly_files], 30)


def count_of_two_hours(server, name):
    return total(server, f"count_over_time({name}[2h])", START + 2 * HOUR)


def test_a_retention_rule_leaves_the_hourly_data_of_other_series(group, pharos, node):
    """The release rewrote a file and its downsampled files without the series whose raw samples had expired."""
    push_document(node, "retention.yml", """retention: [{match: '{__name__=~"bill_.*"}', keep: 5y}]""")
    eventually("the rule is in force", lambda: "bill_" in str(node.data("/api/v1/status/retention")), 30)
    reload(node, retention("1h"))
    confirm_deletion(node)
    assert count_of_two_hours(node, "bill_paid") == 120

    # Deleted samples are removed only when no other rewrite is due, so their removal shows that retention has done its work.
    def stored_names():
        return {row["value"] for row in json.loads(output(pharos, "store", "usage", group.folder / "data", "--json"))["values"]}

    assert node.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=bill_void")[0] == 204
    eventually("a file is rewritten", lambda: metric(node, "pharos_storage_compaction_written_bytes_total") > 0, 30)
    eventually("the deleted series has left the files", lambda: "bill_void" not in stored_names(), 30)
    assert count_of_two_hours(node, "bill_paid") == 120
    assert count_of_two_hours(node, "up") == 120


def test_an_import_does_not_hide_hourly_data_of_the_same_time(group, pharos, node, tmp_path):
    """The release skipped a whole downsampled file as soon as an imported file overlapped it."""
    output(pharos, "store", "export", sealed_store(group, pharos, "imported", minutes(1, 11)), tmp_path / "blocks")
    expire_raw_files(node, "1h", hourly_files=2)
    reload(node, retention("15d"))
    assert count_of_two_hours(node, "up") == 120

    output(pharos, "import", tmp_path / "blocks", f"--url={url(node)}")
    assert count_of_two_hours(node, "imported") == 10
    assert count_of_two_hours(node, "up") == 120


def test_samples_in_both_the_head_and_an_hourly_file_count_once(group, pharos, archive, tmp_path):
    """The release added the samples of the head to the count of the downsampled file that already included them."""
    server = group.pharos(pharos, *FLAGS).ready()
    # The release downsampled only by merging, which needs two files.
    for first, last in [(1, 11), (12, 23)]:
        span = [f"--start={(START + first * MINUTE) // 1000}", f"--end={(START + last * MINUTE) // 1000}"]
        output(pharos, "store", "export", archive, tmp_path / "blocks", "--match=up", *span)
    output(pharos, "import", tmp_path / "blocks", f"--url={url(server)}")
    eventually("the imported files are compacted", lambda: file_counts(server) == [1, 1, 1], 30)
    write(server, series("up", minutes(1, 11)), series("newest", [START + HOUR]))
    assert total(server, "count_over_time(up[1h])", START + HOUR) == 23

    expire_raw_files(server, "10m", hourly_files=1)
    assert total(server, "count_over_time(up[1h])", START + HOUR) == 23


def test_retention_applies_to_partitions_that_get_no_more_samples(group, pharos):
    """The release measured age from the newest sample of each partition, so the files of stopped instances stayed forever."""
    server = group.pharos(pharos, QUICK_SEALS, "--storage.tsdb.retention.time=1d").ready()
    stopped = ["a", "b", "c"]
    write(server, *(series("up", [START, START + MINUTE + SEAL_DELAY], instance=instance) for instance in stopped))
    eventually("the first samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == len(stopped), 30)
    assert total(server, "up", START) == len(stopped)

    write(server, series("up", [START + 96 * HOUR], instance="running"))
    eventually("the samples of four days ago are gone", lambda: total(server, "up", START) == 0, 15)


@pytest.mark.parametrize(
    ("first", "last", "step"),
    [(60, 120, 2), (30, 150, 60), (130, SECOND_FILE_END - 2, 2)],
    ids=["short steps", "hourly steps from minute 30", "across two files"],
)
def test_a_graph_has_no_gaps_where_only_hourly_data_is_left(node, first, last, step):
    """The release kept the lookback of five minutes, so most steps found no sample."""
    expire_raw_files(node, "1h", hourly_files=2)
    start = START // 1000
    result = node.data("/api/v1/query_range", query="up", start=start + first * 60, end=start + last * 60, step=step * 60)["result"]
    assert [(at - start) // 60 for element in result for at, _ in element["values"]] == list(range(first, last + 1, step))


def test_a_sql_export_warns_where_only_hourly_data_is_left(node, pharos):
    """The release printed the remaining rows as CSV without a warning."""
    expire_raw_files(node, "1h", hourly_files=2)
    assert "some raw samples are past retention" in output(pharos, "sql", url(node), "SELECT count(*) FROM up", "-o", "csv")


def test_samples_written_after_a_deletion_are_visible(group, pharos):
    """The release acknowledged new samples for deleted times, and never returned them."""
    server, end = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), now()
    times = range(end - 10_000, end, 1000)
    write(server, series("m", times, 1.0))
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m")[0] == 204
    assert server.ask("POST", "/api/v1/admin/tsdb/clean_tombstones")[0] in (200, 204)
    assert total(server, "count_over_time(m[1m])", end) == 0

    write(server, series("m", times, 2.0))
    assert total(server, "sum_over_time(m[1m])", end) == 20
    server.kill()
    server.start()
    assert total(server.ready(), "sum_over_time(m[1m])", end) == 20


def test_exports_of_two_stores_with_the_same_times_are_both_imported(group, pharos, tmp_path):
    """The release gave both blocks the same ID, so the second import reported success and stored nothing."""
    server = group.pharos(pharos, ONE_PARTITION, CENTURY).ready()
    for name in ["first", "second"]:
        output(pharos, "store", "export", sealed_store(group, pharos, name, minutes(1, 4)), tmp_path / name)
        output(pharos, "import", tmp_path / name, f"--url={url(server)}")
    assert [count_of_two_hours(server, name) for name in ["first", "second"]] == [3, 3]
