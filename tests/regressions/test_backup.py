"""Restores from copies of a store that is in use, and restores that were a mistake."""

import json
import re
import shutil
import signal
import subprocess
import threading
import time

import pytest
from mocks import CLAIM, STATIC_KEYS, ListedStore, Response, environment, mock_fixture  # noqa: F401
from nodes import cluster, start_with, store_of, unshipped_seconds, wipe
from samples import ADMIN, MINUTE, ONE_PARTITION, QUICK_SEALS, START, compressed, metric, minutes, now, output, push_document, run, series, total, url, write
from servers import WRITE_HEADERS, eventually
from terminal import PROMPT, check_guards, start_on_terminal

ACCEPT_LOSS = "--object-store.restore-accept-loss"
QUICK_DELETIONS = ("--object-store.delete-delay=2s", "--query.timeout=1s")


@pytest.fixture
def start(group, pharos):
    def on(store, *flags):
        flags = (f"--object-store=file://{store}", "--object-store.ship-interval=1s", *flags)
        return group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, *flags)

    return on


@pytest.fixture
def live(group, start):
    """A node on the store `live` that has sealed minutes 0 and 1, and has shipped minutes 2, 3 and 67."""
    server = start(group.folder / "live").ready()
    write(server, series("m", minutes(0, 4)))
    seal(server, 67, 2)
    return server


def seal(server, minute, sealed):
    """Writes a sample, and waits until the node has sealed `sealed` samples since its start and has shipped the rest."""
    write(server, series("m", minutes(minute, minute + 1)))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == sealed, 30)
    wait_shipped(server)


def wait_shipped(server, partitions=1):
    def ages():
        return [led["unshipped_age_seconds"] for led in server.data("/api/v1/status/shipping")["partitions"]]

    eventually("all is shipped", lambda: ages() == [0] * partitions, 30)


def count(server):
    return total(server, "count_over_time(m[1d])", START + 600 * MINUTE)


def owner(store):
    return json.loads((store / "v1/cluster.json").read_text())["cluster"]


def restore_from(store):
    return f"--object-store.restore-from={owner(store)}"


def refusal(server):
    """Returns the log of a node that has to exit without becoming ready."""
    eventually("the node exits or is ready", lambda: server.process.poll() is not None or server.ask("GET", "/-/ready")[0] == 200, 30)
    assert server.process.poll() == 1
    return (server.folder / "log").read_text()


def contents(store):
    return {path.relative_to(store): path.read_bytes() for path in store.rglob("*") if path.is_file()}


def test_a_copy_whose_manifests_are_older_than_its_wal_is_not_restored_silently(group, pharos, start, live):
    """The release restored it without minutes 2 and 3, and `store check` said that all was whole."""
    store, mixed = group.folder / "live", group.folder / "mixed"
    for folder in ("state", "v1"):
        # These files can disappear while they are copied.
        shutil.copytree(store / folder, mixed / folder, ignore=shutil.ignore_patterns("*#*", "receipts"))
    seal(live, 69, 4)
    live.kill()
    live.start()
    wait_shipped(live.ready())
    live.kill()
    shutil.copytree(store / "wal-v1", mixed / "wal-v1")

    checked = run(pharos, "store", "check", mixed, "--json")
    assert checked.returncode == 1
    [hole] = json.loads(checked.stdout)["problems"]
    assert (hole["min_time_ms"], hole["max_time_ms"]) == (START + 2 * MINUTE, START + 4 * MINUTE - 1)
    flag = restore_from(mixed)
    assert "samples from 2023-11-15T10:02:00Z to 2023-11-15T10:03:59Z" in refusal(start(mixed, flag))
    restored = start(mixed, flag, ACCEPT_LOSS, "--object-store.restore-force").ready()
    assert count(restored) == 4
    assert b"between 2023-11-15T10:02:00Z and 2023-11-15T10:03:59Z" in restored.ask("GET", f"/api/v1/query?query=m&time={START // 1000 + 180}")[1]
    assert "from 2023-11-15T10:02:00Z to 2023-11-15T10:03:59Z" in output(pharos, "backup", "verify", mixed)


def test_a_restore_refuses_the_store_of_a_running_cluster(group, start, live):
    """The release took the store, and the cluster never got it back."""
    store = group.folder / "live"
    before = owner(store)
    assert "is still running" in refusal(start(store, restore_from(store)))
    assert (owner(store), count(live)) == (before, 5)


def test_a_takeover_asks_on_a_terminal_and_a_restart_does_not(group, start):
    """The release took the store without a question."""
    store, force = group.folder / "live", "--object-store.restore-force"
    old = start(store).ready()
    eventually("the state is backed up", lambda: list(store.glob("state/*.jsonl")), 30)
    previous = owner(store)
    # This leaves a new cluster on the disk, so the next start looks like a restart.
    new = start(store, restore_from(store))
    refusal(new)

    def is_asked(reply, server, *flags):
        screen = start_on_terminal(reply, server, *flags)
        server.ready().kill()
        return PROMPT in screen.result(30)

    for flags, condition in ([], "unless"), ([force], "even if"):
        screen = start_on_terminal("no", new, *flags)
        refusal(new)
        assert f"from cluster {previous}, {condition} that is still running" in screen.result(30)
    assert owner(store) == previous
    old.kill()
    assert not is_asked("no", old, restore_from(store))
    assert is_asked("yes", new, force) and owner(store) != previous
    assert not is_asked("no", new, force)

    previous = owner(store)
    shutil.rmtree(old.folder / "data")
    assert not is_asked("no", old, restore_from(store), force, "--object-store.restore-confirmed")
    assert owner(store) != previous


def test_a_store_that_was_taken_by_mistake_is_given_back(group, pharos, start, live):
    store = group.folder / "live"
    rehearsal = start(store, restore_from(store), "--object-store.restore-force").ready()
    eventually("the replaced node is not ready", lambda: b"backup give-back" in live.ask("GET", "/-/ready")[1], 30)
    # Both write to the block of minute 67, which the rehearsal then seals.
    write(live, series("m", [START + 67 * MINUTE + 1]))
    seal(rehearsal, 134, 3)
    assert "is still running" in run(pharos, "backup", "give-back", store, "--yes").stderr
    rehearsal.kill()

    output(pharos, "backup", "give-back", store, "--yes")
    live.ready()
    seal(live, 135, 6)
    assert count(live) == 7
    live.kill()
    assert count(start(store, restore_from(store), "--object-store.restore-force").ready()) == 7


def test_a_store_that_is_given_back_after_a_compaction_keeps_the_samples_of_the_head(group, pharos, start, live):
    """The old node adopted the compacted file, and dropped its own samples of that time."""
    store = group.folder / "live"
    write(live, series("m", minutes(8, 9), instance="other"))
    wait_shipped(live)
    sealed, flag = list(store.rglob("*.parquet")), restore_from(store)
    rehearsal = start(store, flag, "--object-store.restore-force", *QUICK_DELETIONS).ready()
    write(live, series("m", [START + 8 * MINUTE + 1], instance="other"))
    live.kill()
    write(rehearsal, series("other", minutes(80, 81)))
    eventually("the old files are deleted", lambda: not any(path.exists() for path in sealed), 30)
    rehearsal.kill()

    assert "2023-11-15T10:01:00Z" in output(pharos, "backup", "give-back", store, "--yes")
    assert run(pharos, "backup", "verify", store).returncode == 1
    assert count(start_with(live, flag).ready()) == 7
    seal(live, 135, 5)
    assert count(live) == 8
    output(pharos, "backup", "verify", store)


def test_a_store_that_is_given_back_after_a_deletion_names_the_loss_and_keeps_the_head(group, pharos, start, live):
    """The old node repeated the other cluster's deletion on its head."""
    store = group.folder / "live"
    live.kill()
    sealed, flag = list(store.rglob("*.parquet")), restore_from(store)
    rehearsal = start(store, flag, "--object-store.restore-force", ADMIN, *QUICK_DELETIONS).ready()
    assert rehearsal.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m")[0] == 204
    eventually("the old files are deleted", lambda: not any(path.exists() for path in sealed), 30)
    rehearsal.kill()

    printed = output(pharos, "backup", "give-back", store, "--yes")
    assert count(start_with(live, flag).ready()) == 3
    assert "has deleted samples of this time" in printed


def test_a_node_that_has_not_noticed_a_takeover_ships_again_after_the_store_is_given_back(group, pharos, start, live):
    """It went on adding to a WAL that the other cluster had replaced, and a restore silently lacked its samples."""
    store = group.folder / "live"
    chain = set(store.glob("wal-v1/*/e*"))
    live.process.send_signal(signal.SIGSTOP)
    rehearsal = start(store, restore_from(store), "--object-store.restore-force").ready()
    eventually("the WAL is replaced", lambda: not any(path.exists() for path in chain), 30)
    rehearsal.kill()
    output(pharos, "backup", "give-back", store, "--yes")
    bases = set(store.glob("wal-v1/*/*.base"))
    live.process.send_signal(signal.SIGCONT)

    write(live, series("m", [START + 67 * MINUTE + 1]))
    eventually("the node ships a new base", lambda: set(store.glob("wal-v1/*/*.base")) - bases, 20)
    wait_shipped(live)
    live.kill()
    assert count(start(store, restore_from(store), "--object-store.restore-force").ready()) == 6


def test_a_copy_of_a_running_cluster_is_verified_and_restored(group, pharos, start, live):
    store, copy = group.folder / "live", group.folder / "copy"
    wait_for_receipts(pharos, store)
    output(pharos, "backup", "copy", store, copy)
    seal(live, 69, 4)
    output(pharos, "backup", "copy", store, copy)
    assert "is not a copy" in run(pharos, "backup", "copy", copy, store).stderr

    before = contents(copy)
    report = json.loads(output(pharos, "backup", "verify", copy, "--deep", "-o", "json"))
    [tenant] = report["tenants"]
    assert (report["complete"], tenant["min_time_ms"], tenant["max_time_ms"]) == (True, START, START + 69 * MINUTE)
    assert contents(copy) == before
    for key, content in before.items():
        (copy / key).unlink()
        is_loss = key.suffix in (".parquet", ".base", ".segment", ".jsonl") or key.name == "backup.json"
        assert run(pharos, "backup", "verify", copy).returncode == is_loss, key
        assert contents(copy).keys() == before.keys() - {key}
        (copy / key).write_bytes(content)
    assert count(start(copy, restore_from(copy)).ready()) == 6
    assert "is not a copy" in run(pharos, "backup", "copy", store, copy).stderr


def check_progress_of_copy(group, pharos, mock, source):
    """Copies a copy to a bucket that holds up the first write and the data files, each until the next line of progress."""
    target, has_begun, has_reported = ListedStore(), threading.Event(), threading.Event()

    def respond(request):
        if request.method == "PUT":
            has_begun.wait(60)
        if request.method == "PUT" and request.path.endswith(".parquet"):
            has_reported.wait(60)
        return target(request)

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    command = [pharos, "backup", "copy", source, "s3://right/p", "-o", "json"]
    size = sum(path.stat().st_size for path in source.rglob("*.parquet"))
    shown = f"{size} B" if size < 10_000 else f"{size / 1024:.1f} KiB"
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as copying:
        deadline = threading.Timer(60, copying.kill)
        deadline.start()
        try:
            first = copying.stderr.readline()
            has_begun.set()
            # A slow machine repeats the first line.
            progress = next((line for line in copying.stderr if line != first), "")
            has_reported.set()
            printed, errors = copying.communicate()
        finally:
            deadline.cancel()
    assert first == "listing the objects to copy\n"
    found = re.fullmatch(rf"copied (\d+) objects with [\d.]+ (B|KiB), {shown} of data files remain\n", progress)
    assert found and copying.returncode == 0, (progress, errors)
    assert 0 < int(found[1]) < json.loads(printed)["objects"]


def test_a_copy_of_a_copy_shows_its_progress_and_does_not_hide_what_that_has_lost(group, pharos, mock, live):
    first = group.folder / "first"
    output(pharos, "backup", "copy", group.folder / "live", first)
    check_progress_of_copy(group, pharos, mock, first)
    max((first / "wal-v1/00000").glob("e*")).unlink()
    copied = run(pharos, "backup", "copy", first, group.folder / "second")
    assert (copied.returncode, "is missing or damaged" in copied.stderr) == (1, True)


def test_each_side_of_a_copy_uses_its_own_endpoint_and_keys(group, pharos, mock, live):
    """The shared variables of the source must not take the copy to the source's server."""
    live.kill()
    source = mock(ListedStore())
    shared = environment(group.folder, source, **STATIC_KEYS, AWS_SESSION_TOKEN="token", AWS_ENDPOINT_URL_S3=source.url)

    def backup(*words, **variables):
        done = subprocess.run([pharos, "backup", *words], env=shared | variables, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done

    backup("copy", group.folder / "live", "s3://right/live")
    by_variables, by_profile = mock(ListedStore()), mock(ListedStore())
    (group.folder / ".aws").mkdir()
    (group.folder / ".aws/config").write_text(f"[profile far]\nendpoint_url={by_profile.url}\naws_access_key_id=own\naws_secret_access_key=s\n")
    own = {"AWS_ENDPOINT_URL": by_variables.url, "AWS_ACCESS_KEY_ID": "own", "AWS_SECRET_ACCESS_KEY": "s"}
    for target, variables in (by_variables, own), (by_profile, {"AWS_PROFILE": "far"}):
        source.requests.clear()
        backup("copy", "s3://right/live", "s3://right/copy", **{f"PHAROS_TO_{name}": value for name, value in variables.items()})
        assert {request.signer for request in source.requests} == {"static"}
        assert {(request.signer, request.headers["x-amz-security-token"]) for request in target.requests} == {("own", None)}
        backup("verify", "s3://right/copy", AWS_ENDPOINT_URL_S3=target.url)


def test_a_store_without_the_last_marker_of_a_tenant_deletion_keeps_the_successor(group, pharos, start):
    """The restore resumed the deletion, although the name had been used again."""
    store, headers = group.folder / "objects", {"X-Scope-OrgID": "shop"}
    node = start(store, ADMIN, "--object-store.delete-delay=3s", "--query.timeout=2s").ready()

    def is_written():
        return node.ask("POST", "/api/v1/write", compressed(series("m", [now()])), WRITE_HEADERS | headers)[0] == 204

    assert is_written()
    output(pharos, "tenant", "delete", "shop", "--yes", "--url", url(node))
    eventually("the name is free", is_written, 30)
    wait_shipped(node)
    node.kill()
    [marker] = store.rglob("*.finished")
    marker.unlink()
    status, body = start(store, restore_from(store)).ready().ask("GET", "/api/v1/query?query=m", headers=headers)
    assert status == 200 and len(json.loads(body)["data"]["result"]) == 1, body


def test_a_copy_keeps_a_tenant_that_the_source_has_lost_unless_it_was_deleted(group, pharos, start):
    store, copy = group.folder / "live", group.folder / "copy"
    live, headers = start(store).ready(), WRITE_HEADERS | {"X-Scope-OrgID": "shop"}
    assert live.ask("POST", "/api/v1/write", compressed(series("m", [START, START + 67 * MINUTE])), headers)[0] == 204
    eventually("the tenant has a data file", lambda: metric(live, "pharos_storage_samples_sealed_total"), 30)
    wait_shipped(live)
    live.kill()
    markers = store / "deleted-tenants-v1/shop"
    markers.mkdir(parents=True)
    # This deletion is older than the manifest.
    (markers / "0.finished").touch()
    output(pharos, "backup", "copy", store, copy)
    shutil.rmtree(store / "v1/shop")
    assert run(pharos, "backup", "copy", store, copy).returncode == 1
    assert list(copy.rglob("*.parquet"))

    (markers / "1000.finished").touch()
    output(pharos, "backup", "copy", store, copy)
    assert not list(copy.rglob("*.parquet"))


def test_a_copy_that_lacks_the_whole_wal_of_a_partition_is_not_restored_silently(group, pharos):
    store = group.folder / "live"
    flags = ("--cluster.partitions=2", f"--object-store=file://{store}", "--object-store.ship-interval=1s")
    server = group.pharos(pharos, *flags).ready()
    write(server, *(series("m", minutes(0, 5), instance=instance) for instance in "abcdef"))
    wait_shipped(server, 2)
    server.kill()
    shutil.rmtree(store / "wal-v1/00001")

    verified = run(pharos, "backup", "verify", store, "-o", "json")
    assert (verified.returncode, [hole["partition"] for hole in json.loads(verified.stdout)["holes"]]) == (1, [1])
    assert "wal-v1/00001 is missing" in run(pharos, "backup", "copy", store, group.folder / "copy").stderr
    flags = (*flags, restore_from(store), "--object-store.restore-force")
    assert "partition 1, " in refusal(group.pharos(pharos, *flags))
    assert 0 < count(group.pharos(pharos, *flags, ACCEPT_LOSS).ready()) < 30
    output(pharos, "backup", "verify", store)


def wait_for_receipts(pharos, store):
    eventually("the store has receipts", lambda: "lacks receipts" not in output(pharos, "backup", "verify", store), 30)


def test_a_copy_that_lacks_objects_together_with_what_names_them_is_not_restored_silently(group, pharos, start, live):
    store, copy = group.folder / "live", group.folder / "copy"
    wait_for_receipts(pharos, store)
    live.kill()
    last = str(max(store.glob("wal-v1/00000/e*")).relative_to(store))
    for removed in (["wal-v1/00000/chain.end", last], ["state"], ["state", "wal-v1"], ["v1/anonymous", "wal-v1/00000", "state/shipped"], ["wal-v1/00000", "state/shipped/00000"]):
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(store, copy)
        for path in (copy / key for key in removed):
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        assert run(pharos, "backup", "verify", copy).returncode == 1, removed
    assert run(pharos, "backup", "copy", copy, group.folder / "second").returncode == 1
    assert "partition 0, any time" in refusal(start(copy, restore_from(copy), "--object-store.restore-force"))


@pytest.mark.parametrize("receipt", ["current", "overwritten"])
def test_a_slow_copy_that_has_a_manifest_from_before_a_deletion_is_not_restored_silently(group, pharos, start, receipt):
    """The current manifest was replaced and deleted before the tool came to it. The deleted series came back."""
    store = group.folder / "live"
    server = start(store, ADMIN).ready()
    write(server, series("m", minutes(0, 4)))
    seal(server, 67, 2)
    folder = shutil.copytree(store / "v1/anonymous", group.folder / "older", ignore=shutil.ignore_patterns("*#*"))
    delayed = (store / "state/shipped/00000").read_bytes()
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m")[0] == 204
    server.kill()
    if receipt == "overwritten":
        # The write of a former leader arrives late.
        (store / "state/shipped/00000").write_bytes(delayed)
    shutil.rmtree(store / "v1/anonymous")
    folder.rename(store / "v1/anonymous")

    assert "data files or deletions" in refusal(start(store, restore_from(store), "--object-store.restore-force"))
    assert run(pharos, "backup", "copy", store, group.folder / "copy").returncode == 1


def test_a_missing_backup_of_the_state_is_noticed_after_a_late_write_of_the_receipt(group, pharos, start):
    store = group.folder / "live"
    server, receipts = start(store, ADMIN).ready(), [store / "state/receipt.json", store / "v1/@receipt.json"]
    write(server, series("m", minutes(0, 1)))
    wait_shipped(server)
    # This key is written last, after the version that the late write must not hide.
    eventually("the store has its receipt", receipts[0].exists, 30)
    delayed = receipts[1].read_bytes()
    push_document(server, "limits.yml", "default: {series_limit: 4321}")
    eventually("the receipt names the document", lambda: b"series_limit: 4321" in (store / json.loads(receipts[0].read_text())["state"]).read_bytes(), 30)
    server.kill()
    for path in receipts:
        path.write_bytes(delayed)
    output(pharos, "backup", "verify", store)

    for path in store.glob("state/*.jsonl"):
        if path > store / json.loads(delayed)["state"]:
            path.unlink()
    verified = run(pharos, "backup", "verify", store)
    assert (verified.returncode, ".jsonl is missing" in verified.stdout) == (1, True)


def test_a_snapshot_that_lacks_the_folder_of_a_tenant_is_not_restored_silently(group, pharos, start):
    server = start(group.folder / "live", ADMIN).ready()
    write(server, series("m", minutes(0, 4)))
    snapshot = server.folder / "data/snapshots" / json.loads(server.ask("POST", "/api/v1/admin/tsdb/snapshot")[1])["data"]["name"]
    shutil.rmtree(snapshot / "v1/anonymous")

    assert "tenant anonymous, partition 0" in refusal(start(snapshot, restore_from(snapshot), "--object-store.restore-force"))


def test_a_wal_that_was_deleted_because_shipping_is_off_is_not_missed(group, pharos, live):
    store = group.folder / "live"
    live.kill()
    delayed = (store / "state/shipped/00000").read_bytes()
    live.command = [word.replace("ship-interval=1s", "ship-interval=0") for word in live.command]
    live.start()
    eventually("the chain is deleted", lambda: not list(store.glob("wal-v1/*/e*")), 30)
    assert run(pharos, "backup", "verify", store).returncode == 1
    output(pharos, "backup", "verify", store, "--accept-doubts")
    live.kill()
    # The write of a former leader arrives late.
    (store / "state/shipped/00000").write_bytes(delayed)
    output(pharos, "backup", "verify", store, "--accept-doubts")


def test_a_new_leader_that_waits_for_the_store_does_not_understate_what_is_unshipped(group, pharos, mock):
    """Until the store had responded, the age was counted from the election."""
    store, has_restarted, is_listing, may_list = ListedStore(), threading.Event(), threading.Event(), threading.Event()

    def respond(request):
        if has_restarted.is_set() and request.query.get("prefix", "").startswith("p/wal-v1/00000"):
            is_listing.set()
            may_list.wait(60)
        return store(request)

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    node = group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables).ready()
    write(node, series("m", [now() - 10 * MINUTE]))
    wait_shipped(node)
    write(node, series("later", [now()]))
    written = time.monotonic()
    node.kill()

    has_restarted.set()
    start_with(node).ready()
    assert is_listing.wait(30)
    assert time.monotonic() - written <= unshipped_seconds(node)
    eventually("the metric counts the whole head", lambda: metric(node, "pharos_storage_unshipped_age_seconds") >= 600, 5)
    may_list.set()
    wait_shipped(node)


def test_giving_back_keeps_a_first_manifest_from_just_before_the_takeover(group, pharos, mock):
    store, is_recorded, has_sealed = ListedStore(), threading.Event(), threading.Event()

    def respond(request):
        response = store(request)
        if request.method == "PUT" and request.path.endswith("takeover.json"):
            is_recorded.set()
            has_sealed.wait(30)
        return response

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    flags = (ONE_PARTITION, QUICK_SEALS, "--object-store=s3://right/p", "--object-store.ship-interval=1s")
    old = group.pharos(pharos, *flags, environment=variables).ready()
    write(old, series("m", minutes(0, 4)))
    wait_shipped(old)
    eventually("the state is backed up", lambda: any(key.endswith(".jsonl") for key in list(store.objects)), 30)
    restore = (f"--object-store.restore-from={json.loads(store.objects[CLAIM])['cluster']}", "--object-store.restore-force")
    new = group.pharos(pharos, *flags, *restore, environment=variables)
    assert is_recorded.wait(30)
    seal(old, 67, 2)
    old.kill()
    first = min(key for key in store.objects if "/manifests/" in key)
    has_sealed.set()
    new.ready().kill()

    subprocess.run([pharos, "backup", "give-back", "s3://right/p", "--yes"], env=variables, check=True, timeout=60)
    assert first in store.objects
    old.start()
    assert count(old.ready()) == 5


def test_giving_back_deletes_the_wal_of_a_partition_in_which_the_old_cluster_has_no_head(group, pharos, start):
    store = group.folder / "live"
    old = start(store).ready()
    eventually("the state is backed up", lambda: list(store.glob("state/*.jsonl")), 30)
    old.kill()
    previous = owner(store)
    rehearsal = start(store, restore_from(store), "--object-store.restore-force").ready()
    write(rehearsal, series("m", minutes(0, 4)))
    wait_shipped(rehearsal)
    rehearsal.kill()

    def objects():
        # The check for a running cluster comes before the question, and leaves its knock in the store.
        return {key: content for key, content in contents(store).items() if key.suffix != ".knock"}

    command, before = [pharos, "backup", "give-back", store], contents(store)
    printed = output(*command, "--dry-run")
    assert contents(store) == before
    assert f"cannot tell whether cluster {owner(store)} is still running" in printed
    check_guards(command, f"Cluster {owner(store)} took the store from cluster {previous}", lambda: objects() != before)
    assert owner(store) == previous
    assert count(start(store, restore_from(store), "--object-store.restore-force").ready()) == 0


def test_a_copy_stops_writing_when_a_restore_takes_its_target(group, pharos, mock, live):
    target, taken_at = ListedStore(), []

    def respond(request):
        if request.method == "PUT" and "/state/" in request.path:
            target.objects[CLAIM] = json.dumps({"format": 1, "cluster": "bb", "mark": "bb", "restoring_from": ["aa"]}).encode()
            taken_at.append({*target.objects, request.path})
        return target(request)

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    command = [pharos, "backup", "copy", group.folder / "live", "s3://right/p"]
    copied = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=60)
    assert (copied.returncode, "a cluster has used it since" in copied.stderr) == (1, True)
    assert set(target.objects) == taken_at[0]


def test_a_tenant_deletion_that_the_other_cluster_has_finished_leaves_nothing_after_a_give_back(group, pharos, start):
    """The old node took the deletion for finished, and kept what the give-back had put back."""
    store, headers = group.folder / "live", WRITE_HEADERS | {"X-Scope-OrgID": "shop"}
    old = start(store, ADMIN).ready()
    assert old.ask("POST", "/api/v1/write", compressed(series("m", [START, START + 67 * MINUTE])), headers)[0] == 204
    eventually("the tenant has a data file", lambda: metric(old, "pharos_storage_samples_sealed_total"), 30)
    wait_shipped(old)
    assert old.ask("POST", "/compactor/delete_tenant", headers=headers)[0] == 200
    old.kill()
    flag = restore_from(store)
    rehearsal = start(store, flag, "--object-store.restore-force", *QUICK_DELETIONS).ready()
    [marker] = store.rglob("*.begun")
    eventually("the other cluster finishes the deletion", marker.read_bytes, 30)
    rehearsal.kill()

    output(pharos, "backup", "give-back", store, "--yes")
    start_with(old, *QUICK_DELETIONS).ready()
    eventually("the name is free", lambda: old.ask("POST", "/api/v1/write", compressed(series("m", [now()])), headers)[0] == 204, 30)
    assert not contents(store / "v1/shop")


def test_a_copy_of_a_default_store_without_samples_does_not_pass_as_a_backup(group, pharos, tmp_path):
    server = group.pharos(pharos, ONE_PARTITION).ready()
    write(server, series("m", [now()]))
    command = (pharos, "backup", "copy", server.folder / "data", tmp_path / "copy")
    copied = run(*command)
    assert copied.returncode == 1 and "doubt: the store has no shipped WAL" in copied.stdout and "is complete" not in copied.stdout, copied
    output(*command, "--accept-doubts")
    verified = run(pharos, "backup", "verify", tmp_path / "copy")
    assert verified.returncode == 1 and "doubt: the store has no shipped WAL" in verified.stdout, verified


def test_a_copy_whose_data_files_are_archived_is_not_complete(group, pharos, mock, live):
    """The release only listed the files."""
    live.kill()
    target = ListedStore()

    def respond(request):
        is_archived = request.method == "GET" and request.path.endswith(".parquet")
        return Response(403, "<Error><Code>InvalidObjectState</Code></Error>") if is_archived else target(request)

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    for words in ["copy", group.folder / "live"], ["verify"]:
        done = subprocess.run([pharos, "backup", *words, "s3://right/p", "-o", "json"], env=variables, capture_output=True, timeout=60)
        assert done.returncode == 1, done
        assert [hole["min_time_ms"] for hole in json.loads(done.stdout)["holes"]] == [START, START + MINUTE]


def test_stray_files_do_not_stop_a_verification_a_copy_or_a_restore(group, pharos, start, live):
    """The release took them for its own, reported wrong checksums, and demanded that a loss be accepted."""
    live.kill()
    store, copy = group.folder / "live", group.folder / "copy"
    for path in [path for path in store.rglob("*") if path.is_file()]:
        (path.parent / "@eaDir").mkdir(exist_ok=True)
        names = [f"{path.name}.4f2a9c1e.partial", f"._{path.name}", f"{path.stem} (1){path.suffix}", f"@eaDir/{path.name}", "99", ".DS_Store"]
        for name in names:
            (path.parent / name).write_bytes(path.read_bytes()[:20])
    for folder in ["v1/anonymous/2024", "wal-v1/2024", "v1/.snapshot", "deleted-tenants-v1/a", "wal-v1/00000/deletions/anonymous"]:
        (store / folder).mkdir(parents=True, exist_ok=True)
        (store / folder / "1_2.bak.deletion").write_text("notes")

    output(pharos, "backup", "verify", store)
    output(pharos, "backup", "copy", store, copy)
    output(pharos, "backup", "verify", copy)
    assert not [key for key in contents(copy) if ".partial" in key.name or ".bak" in key.name]
    assert count(start(store, restore_from(store)).ready()) == 5


def test_the_gossip_secret_restores_the_pushed_configuration_also_after_a_rotation(group, pharos):
    """The release left the document out of the backup."""
    old, new, secret = (group.folder / name for name in ["old", "new", "secret"])
    old.write_text("a" * 32)
    new.write_text("b" * 32)
    shutil.copy(old, secret)
    (server,) = cluster(group, pharos, 1, ONE_PARTITION, f"--cluster.gossip-secret-file={secret}")
    store = store_of(group)
    config = "global: {scrape_interval: 7s}"
    push_document(server, "prometheus.yml", config)
    eventually("it is backed up", lambda: any('"encrypted"' in file.read_text() for file in store.glob("state/*.jsonl")), 30)

    def decrypts(file):
        return run(pharos, "backup", "verify", store, "--accept-doubts", f"--gossip-secret-file={file}").returncode == 0

    eventually("only the old secret decrypts it", lambda: decrypts(old) and not decrypts(new), 30)
    secret.write_text(f"{new.read_text()}\n{old.read_text()}")
    eventually("only the new secret decrypts it", lambda: decrypts(new) and not decrypts(old), 30)

    flags = [restore_from(store), "--object-store.restore-force"]
    wipe(server)
    assert "--cluster.gossip-secret-file" in refusal(start_with(server, *flags, f"--cluster.gossip-secret-file={old}"))
    start_with(server, f"--cluster.gossip-secret-file={new}").ready()
    assert server.data("/api/v1/config/documents/prometheus.yml")["content"] == config
