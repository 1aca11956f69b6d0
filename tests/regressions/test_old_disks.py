"""Nodes that start from an old copy of their disk, where no counter reveals its age in time."""

import json
import shutil
import threading

import pytest
from mocks import CLAIM, STATIC_KEYS, ListedStore, Response, environment, mock_fixture, starts  # noqa: F401
from nodes import log_of, owner_of, start_with, store_flag, store_of, wait_until_shipped, wipe
from samples import ADMIN, HOUR, ONE_PARTITION, QUICK_SEALS, START, metric, minutes, output, push_document, series, total, url, write
from servers import eventually, read_if_alive

QUICK_SHIPPING = "--object-store.ship-interval=1s"


def count(server, selector):
    return total(server, f"count_over_time({selector}[2d])", START + 24 * HOUR)


def copy_disk(server):
    server.kill()
    shutil.copytree(server.folder / "data", server.folder / "copy")
    start_with(server).ready()


def put_copy_back(server):
    wipe(server)
    (server.folder / "copy").rename(server.folder / "data")


def wait_until_sealed(server, samples):
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") >= samples, 30)


@pytest.mark.parametrize("store", ["a backup copy", "the original"])
def test_an_old_disk_without_a_counter_does_not_replace_the_newer_wal(group, pharos, store):
    """The release started, said that all was well, and deleted the 39 newer samples."""
    server = group.pharos(pharos, ONE_PARTITION, store_flag(group), QUICK_SHIPPING).ready()
    write(server, series("m", minutes(0, 10)))
    wait_until_shipped(server)
    copy_disk(server)
    write(server, series("m", minutes(10, 49)))
    wait_until_shipped(server)
    put_copy_back(server)
    if store == "a backup copy":
        output(pharos, "backup", "copy", store_of(group), group.folder / "backup")
        shutil.rmtree(store_of(group))
        (group.folder / "backup").rename(store_of(group))
    else:
        (server.folder / "data/counter.json").write_text("")

    assert not starts(start_with(server))
    flag = f"--object-store.restore-from={owner_of(store_of(group))}"
    assert flag in log_of(server)
    assert count(start_with(server, flag).ready(), "m") == 49
    wait_until_shipped(server)


def test_a_catch_up_keeps_the_backlog_that_an_old_disk_accepted_while_the_store_was_down(group, pharos, mock):
    """The release dropped it, because newer data files spanned its time."""
    store = ListedStore()
    is_down = threading.Event()
    variables = environment(group.folder, mock(lambda request: Response(503) if is_down.is_set() else store(request)), **STATIC_KEYS)
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, QUICK_SHIPPING, "--object-store=s3://right/p", environment=variables).ready()
    write(server, series("m", minutes(0, 2)))
    copy_disk(server)
    write(server, series("m", minutes(2, 5)), series("newest", minutes(72, 73)))
    wait_until_sealed(server, 5)
    wait_until_shipped(server)
    put_copy_back(server)
    is_down.set()
    write(start_with(server).ready(), series("backlog", minutes(2, 5)))
    server.kill()
    is_down.clear()

    start_with(server, f"--object-store.restore-from={json.loads(store.objects[CLAIM])['cluster']}").ready()
    assert (count(server, "m"), count(server, "backlog")) == (5, 3)
    wait_until_sealed(server, 3)
    assert (count(server, "m"), count(server, "backlog")) == (5, 3)


def test_a_catch_up_moves_the_samples_that_an_old_disk_accepted_without_knowing_of_a_growth(group, pharos, mock):
    """The release left them in partitions that queries do not search for them."""
    store = ListedStore()
    is_down = threading.Event()
    variables = environment(group.folder, mock(lambda request: Response(503) if is_down.is_set() else store(request)), **STATIC_KEYS)
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, QUICK_SEALS, QUICK_SHIPPING, "--object-store=s3://right/p", environment=variables).ready()

    def write_all(times):
        # A series without an instance can have another partition than the same series with further labels.
        write(server, series("m", times, job="a", instance=""), *(series("m", times, job="a", instance=str(number)) for number in range(8)))

    write_all(minutes(0, 1))
    copy_disk(server)
    output(pharos, "cluster", "grow", "--partitions=4", f"--start={START // 1000 + 120}", "--url", url(server))
    write_all(minutes(2, 3))
    wait_until_shipped(server)
    put_copy_back(server)
    is_down.set()
    start_with(server).ready()
    write_all([*minutes(1, 2), *minutes(3, 5)])
    server.kill()
    is_down.clear()

    start_with(server, f"--object-store.restore-from={json.loads(store.objects[CLAIM])['cluster']}").ready()
    assert count(server, "m") == 9 * 5
    for number in range(8):
        assert total(server, f'count_over_time(m{{job="a",instance="{number}"}}[150s])', minutes(4, 5)[0] + 1000) == 3


def test_an_old_disk_does_not_bring_deleted_samples_back_if_shipping_is_off(group, pharos):
    """The release recorded deletions only while it shipped its WAL."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group), "--object-store.ship-interval=0").ready()
    write(server, series("kept", minutes(0, 5)), series("deleted", minutes(0, 5)))
    copy_disk(server)
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=deleted")[0] == 204
    put_copy_back(server)

    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    assert (count(server, "kept"), count(server, "deleted")) == (5, 0)


def test_a_deletion_just_after_shipping_was_turned_off_survives_a_restore(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group), QUICK_SHIPPING).ready()
    write(server, series("deleted", minutes(0, 5)))
    wait_until_shipped(server)
    server.kill()
    start_with(server, "--object-store.ship-interval=0").ready()
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=deleted")[0] == 204
    wipe(server)

    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    assert count(server, "deleted") == 0


def test_a_recovery_takes_a_manifest_whose_pointer_object_is_missing(group, pharos):
    """The release looked only at pointer objects, and went on without the newer data files."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, QUICK_SHIPPING, store_flag(group)).ready()
    write(server, series("m", minutes(0, 2)))
    copy_disk(server)
    write(server, series("m", minutes(2, 5)), series("newest", minutes(72, 73)))
    wait_until_sealed(server, 5)
    wait_until_shipped(server)
    put_copy_back(server)
    shutil.rmtree(store_of(group) / "v1/anonymous/00000/pointers")

    output(pharos, "cluster", "recover", "--yes", f"--storage.path={server.folder}/data", store_flag(group))
    assert count(start_with(server).ready(), "m") == 5


def test_a_catch_up_has_the_newer_documents_before_it_serves(group, pharos):
    """The release served with the old ones until its first backup of the state."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, QUICK_SHIPPING, store_flag(group)).ready()
    copy_disk(server)
    push_document(server, "limits.yml", "# newer than the disk\n{}")
    states = store_of(group) / "state"
    eventually("the document is backed up", lambda: any("newer than the disk" in read_if_alive(path) for path in states.glob("*.jsonl")))
    put_copy_back(server)

    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    assert b"newer than the disk" in server.ask("GET", "/api/v1/config/documents/limits.yml")[1]
