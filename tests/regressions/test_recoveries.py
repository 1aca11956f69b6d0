"""Recoveries that follow other operations, and members that cannot do their job."""

import json
import shutil
import signal
import threading

import pytest
from mocks import CLAIM, STATIC_KEYS, Response, Store, environment, mock_fixture, starts  # noqa: F401
from nodes import cluster, log_of, owner_of, start_with, status, store_flag, store_of, wait_until_shipped, wipe
from samples import ADMIN, HOUR, ONE_PARTITION, QUICK_SEALS, START, metric, minutes, output, run, series, total, url, write
from servers import eventually
from terminal import check_guards

QUICK_SHIPPING = "--object-store.ship-interval=1s"
WIDE_WINDOW = "storage: {tsdb: {out_of_order_time_window: 1d}}\n"


def count(server, selector):
    return total(server, f"count_over_time({selector}[2d])", START + 24 * HOUR)


def restore_flag(group):
    return f"--object-store.restore-from={owner_of(store_of(group))}"


def with_rewritten_range(group, pharos):
    """Returns a node that has shipped a deletion, but not the 30 samples that were then written into its range."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group), "--object-store.ship-interval=1h").ready()
    write(server, series("m", minutes(0, 30)))
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m")[0] == 204
    write(server, series("m", minutes(0, 30), 2.0))
    return server


def test_a_restored_cluster_that_had_grown_is_ready_only_with_all_replicas(group, pharos):
    """The release acknowledged writes while the added partitions were on one disk."""
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    output(pharos, "cluster", "grow", "--partitions=5", "--url", url(nodes[0]))
    for node in nodes:
        wipe(node)
    for node in nodes:
        start_with(node, restore_flag(group))

    ready = []
    eventually("a node is ready", lambda: ready.extend(node for node in nodes if node.ask("GET", "/-/ready")[0] == 200) or ready)
    assert [len(partition["replicas"]) for partition in status(ready[0])["partitions"]] == [3] * 5


def test_an_old_disk_catches_up_with_shipped_late_samples(group, pharos):
    """The release took them for ordinary samples, and dropped them as sealed."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, store_flag(group), QUICK_SHIPPING, config=WIDE_WINDOW).ready()
    write(server, series("m", minutes(0, 5)))
    server.kill()
    shutil.copytree(server.folder / "data", server.folder / "copy")
    write(start_with(server).ready(), series("m", minutes(5, 76)))
    eventually("ten blocks are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") >= 10, 30)
    write(server, series("late", minutes(0, 8)))
    wait_until_shipped(server)
    wipe(server)
    (server.folder / "copy").rename(server.folder / "data")

    assert count(start_with(server, restore_flag(group)).ready(), "late") == 8


def test_an_old_disk_from_just_before_a_growth_is_refused_until_it_may_catch_up(group, pharos):
    """The release served, and then added the partitions with a single replica."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group)).ready()
    server.kill()
    shutil.copytree(server.folder / "data", server.folder / "copy")
    output(pharos, "cluster", "grow", "--partitions=3", "--url", url(start_with(server).ready()))
    eventually("the growth is backed up", lambda: any('"eras"' in path.read_text() for path in store_of(group).glob("state/*.jsonl")), 15)
    wipe(server)
    (server.folder / "copy").rename(server.folder / "data")
    # The counter does not show a copy that was made in the node's last minute.
    shutil.rmtree(store_of(group) / "state/nodes")

    assert not starts(start_with(server))
    assert "change 1 of the partitions" in log_of(server)
    assert len(status(start_with(server, restore_flag(group)).ready())["partitions"]) == 3


def test_an_old_disk_is_refused_if_the_backup_has_a_growth_only_as_fenced(group, pharos):
    """Such a growth may have become active, and got samples, before the next backup. The node forgot it and served."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group)).ready()
    server.kill()
    shutil.copytree(server.folder / "data", server.folder / "copy")
    output(pharos, "cluster", "grow", "--partitions=3", "--url", url(start_with(server).ready()))
    wipe(server)
    (server.folder / "copy").rename(server.folder / "data")
    backups = sorted(store_of(group).glob("state/*.jsonl"))
    fenced = max(path for path in backups if '"fenced_era"' in path.read_text())
    for path in backups[backups.index(fenced) + 1 :]:
        path.unlink()
    # The counter does not show a copy that was made in the node's last minute.
    shutil.rmtree(store_of(group) / "state/nodes")

    assert not starts(start_with(server))
    assert "change 1 of the partitions" in log_of(server)
    assert len(status(start_with(server, restore_flag(group)).ready())["partitions"]) == 3


def restored_snapshot(group, pharos, *encoded, flags=()):
    """Returns a node that was restored from a snapshot of these series, which were all in the head."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, store_flag(group), QUICK_SHIPPING, *flags).ready()
    write(server, *encoded)
    name = json.loads(server.ask("POST", "/api/v1/admin/tsdb/snapshot")[1])["data"]["name"]
    server.kill()
    shutil.rmtree(store_of(group))
    (server.folder / "data/snapshots" / name).rename(store_of(group))
    return restored(group, server)


def restored(group, server, *flags):
    wipe(server)
    return start_with(server, restore_flag(group), "--object-store.restore-force", *flags).ready()


def test_a_restore_after_that_of_a_snapshot_has_the_samples_of_a_lagging_sender(group, pharos):
    """The release skipped all shipped samples before the newest one of the snapshot."""
    server = restored_snapshot(group, pharos, series("ahead", minutes(0, 50)), series("behind", minutes(0, 30)))
    write(server, series("behind", minutes(30, 55)))
    wait_until_shipped(server)

    assert count(restored(group, server), "behind") == 55


def test_a_file_of_a_snapshot_does_not_pass_for_a_block_after_a_deletion_has_rewritten_it(group, pharos):
    """The next restore skipped the shipped samples of its time."""
    server = restored_snapshot(group, pharos, series("deleted", [START]), series("ahead", [START + 9, START + 40_000]), flags=[QUICK_SEALS])
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=deleted")[0] == 204
    eventually("the file is rewritten", lambda: "compacted data files" in log_of(server), 30)
    write(server, series("behind", [START + 30_000]))
    wait_until_shipped(server)

    assert count(restored(group, server), "behind") == 1


def test_two_restores_with_longer_blocks_keep_a_sample_of_the_time_of_the_old_blocks(group, pharos):
    """The release put it into the head, and the second restore skipped it because a data file had its time."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, store_flag(group), QUICK_SHIPPING, config=WIDE_WINDOW).ready()
    write(server, series("m", minutes(0, 2)), series("newest", minutes(68, 69)))
    eventually("both blocks are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 2, 30)
    wait_until_shipped(server)
    write(restored(group, server, "--storage.seal-interval=2h"), series("late", minutes(0, 1)))
    wait_until_shipped(server)

    assert count(restored(group, server), "late") == 1


def test_a_recovery_keeps_what_was_written_after_a_deletion(group, pharos):
    """The release repeated the deletion."""
    server = with_rewritten_range(group, pharos)
    server.kill()
    before = owner_of(store_of(group))
    command = [pharos, "cluster", "recover", f"--storage.path={server.folder}/data", store_flag(group)]
    check_guards(command, f"becomes the only member of cluster {before}", lambda: owner_of(store_of(group)) != before)

    assert count(start_with(server).ready(), "m") == 30


def test_an_old_disk_keeps_what_was_written_after_a_deletion(group, pharos):
    """The release repeated the deletion."""
    server = with_rewritten_range(group, pharos)
    eventually("the node has a counter", lambda: list(store_of(group).glob("state/nodes/*.json")), 15)
    server.kill()
    # This is how the store shows that the node kept running after its disk was copied.
    (counter,) = store_of(group).glob("state/nodes/*.json")
    counter.write_text(json.dumps({"format": 1, "count": 100, "complement": 2**64 - 101}))

    assert count(start_with(server, restore_flag(group)).ready(), "m") == 30


def test_a_node_that_has_to_catch_up_waits_for_its_store(group, pharos, mock):
    """The release served at once, by eras that might be outdated, and caught up beside the writes."""
    store, is_down = Store(), threading.Event()
    variables = environment(group.folder, mock(lambda request: Response(503) if is_down.is_set() else store(request)), **STATIC_KEYS)
    server = group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables).ready()
    server.kill()
    is_down.set()
    start_with(server, f"--object-store.restore-from={json.loads(store.objects[CLAIM])['cluster']}")

    eventually("the node has opened its data", lambda: server.ask("GET", "/-/ready")[0] == 200 or "taking over" in ready_text(server))
    assert "taking over" in ready_text(server)
    is_down.clear()
    server.ready()


def ready_text(server):
    return server.ask("GET", "/-/ready")[1].decode()


def test_a_member_without_its_cluster_flags_does_not_start(group, pharos):
    """The release became ready, and could store nothing."""
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    nodes[0].kill()
    nodes[0].command = [word for word in nodes[0].command if word == ONE_PARTITION or not word.startswith("--cluster.")]

    assert not starts(start_with(nodes[0]))
    assert "start it with its --cluster flags" in log_of(nodes[0])


def test_the_status_names_a_member_that_does_not_ship(group, pharos):
    """The release said that all was well."""
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    nodes[0].kill()
    start_with(nodes[0], "--object-store.ship-interval=0").ready()

    eventually("it is a problem", lambda: any("ship-interval=0" in problem for problem in status(nodes[1])["problems"]), 10)


@pytest.mark.parametrize("absence", ["paused", "stopped"])
def test_members_that_a_recovery_has_left_out_say_so_and_do_not_serve(group, pharos, absence):
    """In the release, paused members stayed ready, and stopped ones were advised to restore from the live cluster."""
    survivor, *others = cluster(group, pharos, 3, ONE_PARTITION)
    for node in others:
        node.process.send_signal(signal.SIGSTOP) if absence == "paused" else node.kill()
    survivor.kill()
    output(pharos, "cluster", "recover", f"--storage.path={survivor.folder}/data", store_flag(group), "--yes")
    for node in others:
        node.process.send_signal(signal.SIGCONT) if absence == "paused" else node.start()

    for node in others:
        eventually("the node says why", lambda node=node: "was recovered without this node" in log_of(node), 60)
        assert node.ask("GET", "/-/ready")[0] != 200


def test_a_forced_removal_does_not_wait_for_another_lost_node_and_the_restart_asks_on_a_terminal(group, pharos):
    """The release waited for ever for replicas that only the second removal could bring back."""
    nodes = cluster(group, pharos, 5, ONE_PARTITION)
    eventually("all five vote", lambda: len(status(nodes[0])["metadata"]["voters"]) == 5 and not status(nodes[0])["problems"])
    before = status(nodes[0])
    lost = [replica["node"] for replica in before["partitions"][0]["replicas"][:2]]
    ports = [int(node["http"].rpartition(":")[2]) for node in before["nodes"] if node["id"] in lost]
    left = next(node for node in nodes if node.port not in ports)
    for node in nodes:
        if node.port in ports:
            node.kill()
    eventually("the metadata has a leader", lambda: status(left)["metadata"]["leader"] not in (None, *lost))

    removal = run(pharos, "cluster", "remove", "--force", lost[0], "--timeout=30s", "--url", url(left))
    assert removal.returncode == 1
    assert f"while these nodes are down: {lost[1]}" in removal.stderr

    def is_lost():
        return status(left)["partitions"][0]["state"] == "lost"

    removal = run(pharos, "cluster", "remove", "--force", lost[1], "--url", url(left))
    assert (removal.returncode, "restart-partitions" in removal.stderr, is_lost()) == (1, True, True), removal
    preview = f"partition 0 continues from its replica on node {before['partitions'][0]['replicas'][2]['node']}"
    check_guards([pharos, "cluster", "restart-partitions", "--url", url(left)], preview, lambda: not is_lost())
