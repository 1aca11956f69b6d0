"""A disk and an object store that are from different moments, and two clusters on one store."""

import json
import shutil
import signal
import threading
import zlib

import pytest
from mocks import STATIC_KEYS, ListedStore, Response, environment, mock_fixture  # noqa: F401
from nodes import owner_of, start_with, status, store_flag, store_of, wait_until_shipped
from samples import ADMIN, HOUR, ONE_PARTITION, QUICK_SEALS, START, metric, minutes, output, series, total, write
from servers import eventually

FLAGS = (ONE_PARTITION, QUICK_SEALS, ADMIN, "--object-store.ship-interval=1s")
ACCEPT_LOSS = "--object-store.restore-accept-loss"


@pytest.fixture
def node(group, pharos):
    """A node that has sealed minutes 0 and 1, and has shipped minutes 2, 3 and 67."""
    alertmanager = group.folder / "alertmanager.yml"
    alertmanager.write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
    server = group.pharos(pharos, *FLAGS, store_flag(group), f"--alertmanager.config.file={alertmanager}").ready()
    write(server, series("m", minutes(0, 4)))
    seal(server, 67, 2)
    return server


def seal(server, minute, sealed):
    write(server, series("m", minutes(minute, minute + 1)))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") >= sealed, 30)
    wait_until_shipped(server)


def count(server):
    return total(server, "count_over_time(m[1d])", START + 2 * HOUR)


def warnings(server, minute):
    return json.loads(server.ask("GET", f"/api/v1/query?query=m&time={START // 1000 + 60 * minute}")[1]).get("warnings", [])


def wait_for_problem(server, text):
    eventually(f"the status says: {text}", lambda: text in str(status(server)), 30)


def wait_for_match(server):
    eventually("the node uses the store", lambda: "object_store_error" not in str(status(server)), 30)


def contents(store):
    return {path: path.read_bytes() for path in store.rglob("*") if path.is_file()}


def test_an_older_store_is_left_unchanged_until_its_loss_is_accepted_and_recorded(group, pharos, node):
    """The release rebuilt the manifest without the newer files, and said that all was well."""
    copy = group.folder / "copy"
    output(pharos, "backup", "copy", store_of(group), copy)
    seal(node, 69, 4)
    node.kill()
    before = contents(copy)
    start_with(node, f"--object-store=file://{copy}").ready()
    lost = "from 2023-11-15T10:02:00Z to 2023-11-15T10:03:00Z"
    wait_for_problem(node, lost)
    eventually("the alert fires", lambda: b"PharosObjectStoreMismatch" in node.ask("GET", "/api/v2/alerts")[1], 30)
    write(node, series("m", minutes(70, 71), 7.0))
    assert total(node, "m", minutes(70, 71)[0]) == 7
    assert node.ask("GET", f"/api/v1/query?query=m&time={START // 1000 + 180}")[0] >= 500
    node.kill()
    assert contents(copy) == before

    wait_for_match(start_with(node, ACCEPT_LOSS).ready())
    assert count(node) == 5
    assert warnings(node, 1) == []
    assert "between 2023-11-15T10:02:00Z" in warnings(node, 2)[0]
    wait_until_shipped(node)
    eventually("the store has its receipts", (copy / "state/receipt.json").exists, 30)
    verified = output(pharos, "backup", "verify", copy)
    assert "from 2023-11-15T10:03:00Z" in verified and "would be complete" not in verified


def test_a_store_that_is_rolled_back_under_a_running_node_is_noticed(group, pharos, node):
    """The release went on committing to it."""
    store, copy, original = store_of(group), group.folder / "copy", group.folder / "original"
    output(pharos, "backup", "copy", store, copy)
    seal(node, 69, 4)
    node.process.send_signal(signal.SIGSTOP)
    store.rename(original)
    copy.rename(store)
    node.process.send_signal(signal.SIGCONT)
    wait_for_problem(node, "older than the disks")

    output(pharos, "backup", "copy", original, store)
    wait_for_match(node)
    assert count(node) == 6


def test_a_lost_manifest_is_put_back_from_the_disk(group, node):
    """The release rebuilt it from the data files, which cannot show whether any are missing."""
    node.kill()
    folder = store_of(group) / "v1/anonymous/00000"
    newest = max(folder.glob("manifests/*.json"))
    for part in "manifests", "copies":
        shutil.rmtree(folder / part)
    wait_for_match(start_with(node).ready())
    assert (newest.exists(), count(node), warnings(node, 1)) == (True, 5, [])


def test_a_node_moves_to_a_copy_that_has_a_manifest_which_it_never_committed(group, pharos, node):
    """The release copied only that manifest, as a committed one, and the node took the copy for a newer store."""
    node.kill()
    newest = max(store_of(group).glob("v1/anonymous/00000/manifests/*.json"))
    manifest = json.loads(newest.read_text())
    manifest["version"] += 1
    encoded = json.dumps(manifest).encode()
    newest.with_name(f"{manifest['version']:020}-{zlib.crc32(encoded):08x}-n1-t1.json").write_bytes(encoded)
    output(pharos, "backup", "copy", store_of(group), group.folder / "copy")
    wait_for_match(start_with(node, f"--object-store=file://{group.folder}/copy").ready())
    assert count(node) == 5


def test_a_node_that_cannot_compare_its_store_ingests_and_reads_but_changes_nothing(group, pharos, mock):
    """The release used the store anyway, and replaced the shipped WAL."""
    store, is_failing = ListedStore(), threading.Event()
    cloud = mock(lambda request: Response(403) if is_failing.is_set() and "/state/nodes/" in request.path else store(request))
    server = group.pharos(pharos, *FLAGS, "--object-store=s3://right/p", environment=environment(group.folder, cloud, **STATIC_KEYS)).ready()
    write(server, series("m", minutes(0, 4)))
    seal(server, 67, 2)
    server.kill()
    is_failing.set()
    write(start_with(server).ready(), series("m", minutes(69, 70)))
    before = store.objects.copy()

    eventually("shipping is held back", lambda: "until this node has verified it" in str(server.data("/api/v1/status/shipping")), 30)
    wait_for_problem(server, "cannot be compared")
    assert count(server) == 6
    assert store.objects == before
    is_failing.clear()
    seal(server, 70, 2)


def test_two_running_clusters_with_one_id_notice_each_other_and_delete_nothing(group, pharos, node):
    """In the release, both said that all was well, and each deleted the other's shipped WAL."""
    store = store_of(group)
    node.process.send_signal(signal.SIGSTOP)
    shutil.copytree(node.folder / "data", group.folder / "disk")
    before = [*store.glob("wal-v1/*/e*[te]"), *store.rglob("*.parquet")]
    command = [pharos, "server", "--config.file={folder}/config", "--web.listen-address=127.0.0.1:{port}", *FLAGS, store_flag(group)]
    twin = group.start([*command, f"--storage.tsdb.path={group.folder}/disk"]).ready()
    node.process.send_signal(signal.SIGCONT)

    for server in node, twin:
        wait_for_problem(server, "another running cluster")
        write(server, series("m", minutes(69, 70)))
        assert count(server) == 6
    assert all(path.exists() for path in before)


def catch_up_flag(group):
    return f"--object-store.restore-from={owner_of(store_of(group))}"


def start_twin(group, pharos, *flags):
    command = [pharos, "server", "--config.file={folder}/config", "--web.listen-address=127.0.0.1:{port}", *flags]
    return group.start([*command, catch_up_flag(group), f"--storage.tsdb.path={group.folder}/disk"]).ready()


@pytest.mark.long
@pytest.mark.parametrize("notices_late", [False, True])
def test_a_catch_up_after_a_twin_keeps_what_the_original_has_sealed(group, pharos, notices_late):
    """The release took the twin's higher manifest version for a successor, and deleted the files of the original."""
    flags = ("--cluster.partitions=2", QUICK_SEALS, store_flag(group))

    def push(server, times):
        write(server, *(series("m", times, instance=str(instance)) for instance in range(16)))

    def stored(server):
        return total(server, "count_over_time(m[1d])", START + 4 * HOUR)

    def has_sealed(samples):
        return metric(original, "pharos_storage_samples_sealed_total") >= samples

    original = group.pharos(pharos, *flags).ready()
    original.kill()
    shutil.copytree(original.folder / "data", group.folder / "disk")
    push(start_with(original).ready(), minutes(0, 80))
    eventually("blocks are sealed", lambda: has_sealed(16 * 12), 60)

    if notices_late:
        original.process.send_signal(signal.SIGSTOP)
    counters = {path: path.read_bytes() for path in store_of(group).glob("state/nodes/*.json")}
    twin = start_twin(group, pharos, *flags)
    write(twin, series("later", minutes(200, 201)))
    if notices_late:
        # This prolongs the seconds in which the original has not read the twin's counter yet.
        twin.process.send_signal(signal.SIGSTOP)
        for path, content in counters.items():
            path.write_bytes(content)
        original.process.send_signal(signal.SIGCONT)

    push(original, minutes(80, 180))
    eventually("the original seals or stops", lambda: has_sealed(16 * 100) or "another" in str(status(original)), 60)
    assert stored(original) == 16 * 180

    twin.kill()
    original.kill()
    wait_for_match(start_with(original, catch_up_flag(group)).ready())
    assert stored(original) == 16 * 180


@pytest.mark.long
def test_a_twin_that_seals_the_same_block_leaves_the_file_of_the_original_intact(group, pharos):
    """In the release, both led with the same node ID and term, and so wrote the same object."""
    flags = (ONE_PARTITION, QUICK_SEALS, store_flag(group))
    original = group.pharos(pharos, *flags).ready()
    original.kill()
    shutil.copytree(original.folder / "data", group.folder / "disk")

    def pause(server):
        """Returns the counters that the server expects, so that it can resume without noticing the other."""
        server.process.send_signal(signal.SIGSTOP)
        return contents(store_of(group) / "state/nodes")

    def resume(server, counters):
        for path, content in counters.items():
            path.write_bytes(content)
        server.process.send_signal(signal.SIGCONT)

    wait_for_match(start_with(original).ready())
    of_original = pause(original)
    twin = start_twin(group, pharos, *flags)
    wait_for_match(twin)
    of_twin = pause(twin)

    resume(original, of_original)
    write(original, series("m", minutes(0, 1)), series("later", minutes(67, 68)))
    eventually("the block is sealed", lambda: metric(original, "pharos_storage_samples_sealed_total") == 1, 30)
    original.kill()
    sealed = contents(store_of(group) / "v1/anonymous/00000/data")

    resume(twin, of_twin)
    write(twin, series("other", minutes(0, 1)), series("later", minutes(67, 68)))
    wait_for_problem(twin, "another cluster has written")
    assert {path: path.read_bytes() for path in sealed} == sealed
