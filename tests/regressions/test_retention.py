"""The retention is a value of the cluster. An omission deletes nothing, and a change that deletes data is announced first."""

from contextlib import suppress

import pytest
from nodes import cluster, owner_of, start_with, store_flag, store_of
from samples import (
    ADMIN,
    HOUR,
    LIFECYCLE,
    MINUTE,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
    START,
    compressed,
    confirm_deletion,
    metric,
    minutes,
    now,
    output,
    push_document,
    query,
    reload,
    run,
    series,
    total,
    url,
    write,
)
from servers import eventually, free_port
from terminal import check_guards

OLD = now() - 16 * 24 * HOUR
SERIES = 8
NAME = "--cluster.name=test"
YEAR = "--storage.tsdb.retention.time=1y"
ALERT = b"PharosRetentionWillDeleteData"
ROUTING = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n"


def keeping(duration):
    return f"storage: {{tsdb: {{retention: {{time: {duration}}}}}}}\n"


def start(group, pharos, config, *flags):
    common = [ADMIN, LIFECYCLE, QUICK_SEALS, "--cluster.partitions=2", f"--object-store=file://{group.folder}/objects"]
    return group.pharos(pharos, *common, *flags, config=config)


def members(group, pharos, *configs):
    peers = [f"127.0.0.1:{free_port()}" for _ in configs]
    initial = f"--cluster.initial-nodes={','.join(peers)}"
    nodes = [start(group, pharos, config, NAME, f"--cluster.listen-address={peer}", initial) for peer, config in zip(peers, configs, strict=True)]
    return [node.ready() for node in nodes], peers


def fill(nodes):
    """Writes samples that are 16 days old, waits until they are sealed, and writes a current one."""
    write(nodes[0], *(series("old", [OLD], instance=str(at)) for at in range(SERIES)))
    write(nodes[0], *(series("later", [OLD + SEAL_DELAY + 120_000], instance=str(at)) for at in range(SERIES)))
    eventually("the samples are sealed", lambda: sum(metric(node, "pharos_storage_samples_sealed_total") for node in nodes) >= SERIES, 30)
    write(nodes[0], series("current", [now()]))


def kept_after_passes(*nodes):
    """The old samples that are left once each of these nodes, if it leads, has applied its retention a few times."""
    passes = "prometheus_tsdb_reloads_total"
    before = sum(metric(node, passes) for node in nodes)
    eventually("retention has run", lambda: sum(metric(node, passes) for node in nodes) >= before + 8, 30)
    return total(nodes[0], "old", OLD)


def problems(node):
    return " ".join(node.data("/api/v1/status/cluster")["problems"])


def report(node):
    return node.data("/api/v1/status/cluster")["retention"]


def restart_without(node, *flags):
    node.kill()
    node.command = [word for word in node.command if word not in flags]
    node.start()
    return node.ready()


def verdict(pharos, node, command):
    return output(pharos, "cluster", "retention", command, f"--url={url(node)}")


def test_old_samples_in_the_first_moments_of_a_cluster_raise_no_notice(group, pharos):
    """The release announced that "the retention becomes 15d", if they arrived before its first decision."""
    # The leader of the metadata must lack some partitions.
    peers = [f"127.0.0.1:{free_port()}" for _ in range(5)]
    flags = [NAME, store_flag(group), "--cluster.partitions=6", f"--cluster.initial-nodes={','.join(peers)}"]
    nodes = [group.pharos(pharos, *flags, f"--cluster.listen-address={peer}", config=keeping("15d")) for peer in peers]
    request = compressed(*(series("old", [OLD], instance=str(at)) for at in range(24)))

    def is_stored(node) -> bool:
        with suppress(OSError):
            return bool(node.write(request)[0] == 204)
        return False

    def retention() -> dict:
        return dict(nodes[0].data("/api/v1/status/cluster")["retention"])

    eventually("the first node that serves has stored the samples", lambda: any(is_stored(node) for node in nodes))
    nodes[0].ready()
    eventually("the retention is decided", lambda: retention()["in_force"] or retention()["change"])
    assert retention()["change"] is None


def test_a_node_that_joins_with_a_shorter_retention_or_none_deletes_nothing(group, pharos):
    """The release deleted the old files of the partitions that the new node led, and its status said "all well"."""
    [first], [peer] = members(group, pharos, keeping("1y"))
    fill([first])
    joining = [NAME, f"--cluster.join={peer}"]
    joined = [start(group, pharos, config, *joining, f"--cluster.listen-address=127.0.0.1:{free_port()}").ready() for config in ["", keeping("15d")]]

    def is_replicated():
        status = first.data("/api/v1/status/cluster")
        return len(status["metadata"]["voters"]) == 3 and all(len(it["replicas"]) == 3 and not it["move"] for it in status["partitions"])

    eventually("the new nodes have all replicas", is_replicated, 60)
    first.kill()
    assert kept_after_passes(*joined) == SERIES
    assert "Nodes disagree about the retention" in problems(joined[0])
    assert {limits: len(nodes) for limits, nodes in report(joined[0])["requested"].items()} == {"1y": 2, "15d": 1}
    assert joined[0].data("/api/v1/status/runtimeinfo")["storageRetention"] == "1y"


@pytest.mark.parametrize("setting", ["time", "size", "rules"])
def test_a_change_that_deletes_data_is_announced_and_can_be_cancelled_or_confirmed(group, pharos, setting):
    """The release applied a shorter time at once, and showed a waiting size or rule only in the log of one node."""
    [node], _ = members(group, pharos, keeping("1y"))
    push_document(node, "alertmanager.yml", ROUTING)
    fill([node])
    if setting == "rules":
        push_document(node, "retention.yml", "retention: [{match: '{job=\"j\"}', keep: 15d}]")
    else:
        reload(node, keeping("15d" if setting == "time" else "1y, size: 1B"))
    assert kept_after_passes(node) == SERIES
    eventually("the alert fires", lambda: ALERT in node.ask("GET", "/api/v2/alerts")[1], 15)
    change = node.data("/api/v1/status/cluster")["retention"]["change"]
    assert change["due_ms"] - change["id"] == 24 * HOUR and change["deletes"]["from_ms"] <= OLD <= change["deletes"]["until_ms"]
    assert change["summary"] in run(pharos, "cluster", "status", f"--url={url(node)}").stdout
    assert node.ask("POST", "/api/v1/admin/retention/confirm?id=1")[0] == 409

    verdict(pharos, node, "cancel")
    assert "was cancelled" in problems(node)
    if setting == "time":
        command = [pharos, "cluster", "retention", "confirm", f"--url={url(node)}"]
        check_guards(command, "from 1y to 15d. That would delete", lambda: "was cancelled" not in problems(node))
    else:
        # A script is not asked.
        verdict(pharos, node, "confirm")
    eventually("the old samples are deleted", lambda: total(node, "old", OLD) == 0, 30)


def test_the_retention_of_downsampled_files_is_a_value_of_the_cluster(group, pharos):
    """The release deleted them as soon as a node with shorter periods led their partition.

    The tenant has been silent for longer than a year, so the longer periods keep its files only until it sends again.
    """

    def periods(duration):
        return [f"--storage.retention.resolution-{resolution}={duration}" for resolution in ("5m", "1h")]

    def files():
        names = ["pharos_storage_files", *(f'pharos_storage_downsampled_files{{resolution="{it}"}}' for it in ("5m", "1h"))]
        return [sum(metric(node, name) for node in nodes) for name in names]

    nodes = cluster(group, pharos, 3, ONE_PARTITION, QUICK_SEALS, "--storage.downsampling", *periods("20d"), config=keeping("15d"))
    write(nodes[0], series("m", minutes(0, 2)), series("later", [START + 12 * MINUTE + SEAL_DELAY]))
    eventually("the samples are downsampled", lambda: files() == [1, 1, 1], 30)
    leader, _, other = sorted(nodes, key=lambda node: -metric(node, "pharos_storage_files"))

    def restart_other(duration):
        other.kill()
        start_with(other, *periods(duration)).ready()

    restart_other("1y")
    eventually("the status says so", lambda: "Nodes disagree about the retention" in problems(leader), 15)
    write(leader, series("last", [START + 40 * 24 * HOUR]))
    # The downsampled files of the two blocks are merged into one for each resolution.
    eventually("the last block is sealed", lambda: metric(leader, "pharos_storage_samples_sealed_total") == 3, 30)
    eventually("only the raw files expire", lambda: files() == [0, 1, 1], 30)
    assert [total(leader, f"count_over_time({name}[2h])", START + 2 * HOUR) for name in ("m", "later")] == [1, 1]

    restart_other("20d")
    change = "from 15d (5m resolution: 1y, 1h resolution: 1y) to 15d (5m resolution: 20d, 1h resolution: 20d). That would delete"
    eventually("the change is announced", lambda: change in problems(leader), 15)
    assert total(leader, "count_over_time(m[1h])", START + HOUR) == 1
    verdict(pharos, leader, "confirm")
    eventually("the files are deleted", lambda: total(leader, "count_over_time(m[1h])", START + HOUR) == 0, 30)


def test_a_restore_with_a_shorter_retention_deletes_nothing(group, pharos):
    """The release deleted all samples that were older."""
    old = start(group, pharos, keeping("1y")).ready()
    fill([old])
    assert kept_after_passes(old) == SERIES
    old.kill()

    new = start(group, pharos, keeping("15d"), f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    write(new, series("current", [now()]))
    assert kept_after_passes(new) == SERIES
    assert "The retention changes from 1y to 15d" in problems(new)
    reload(new, keeping("1y"))
    eventually("the change is withdrawn", lambda: problems(new) == "", 15)
    assert kept_after_passes(new) == SERIES


@pytest.mark.parametrize("omission", ["flag", "section", "key"])
def test_a_retention_time_that_is_left_out_is_the_one_in_force(group, pharos, omission):
    """The release deleted the history within a minute, and lifted the limit if only the key was missing."""
    flags, config = ([YEAR], "") if omission == "flag" else ([], keeping("1y"))
    node = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, LIFECYCLE, *flags, config=config).ready()
    fill([node])
    if omission == "flag":
        restart_without(node, YEAR)
    else:
        reload(node, "" if omission == "section" else "storage: {tsdb: {retention: {}}}")
    assert kept_after_passes(node) == SERIES
    assert (report(node)["in_force"], problems(node)) == ("1y", "")

    reload(node, keeping("0"))
    eventually("zero lifts the limit", lambda: report(node)["in_force"] == "no limit", 15)


def test_a_size_that_is_left_out_is_no_limit_and_downsampled_data_keeps_its_retention(group, pharos):
    """The release fell back to 15 days for raw and downsampled data."""
    size, hourly = "--storage.tsdb.retention.size=1GB", "--storage.retention.resolution-1h=1y"
    node = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, size, hourly).ready()
    fill([node])
    restart_without(node, size, hourly)
    assert kept_after_passes(node) == SERIES
    assert (report(node)["in_force"], problems(node)) == ("no limit (1h resolution: 1y)", "")


def test_raw_files_are_still_downsampled_before_they_expire_after_a_start_without_the_flag(group, pharos):
    """The release deleted them without a replacement."""
    hourly = "--storage.retention.resolution-1h=1y"
    node = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, hourly).ready()
    eventually("the retention is decided", lambda: report(node)["in_force"], 15)
    restart_without(node, hourly)
    fill([node])
    eventually("the raw samples have expired", lambda: not query(node, "old[1m]", OLD), 30)
    assert total(node, "count_over_time(old[1h])", (OLD // HOUR + 1) * HOUR) == SERIES


def test_a_restore_without_the_retention_flag_keeps_the_retention(group, pharos):
    """The release refused to start. With the retention in the file, it deleted the history after a day."""
    old = start(group, pharos, "", YEAR).ready()
    fill([old])
    assert kept_after_passes(old) == SERIES
    old.kill()

    new = start(group, pharos, "", f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    write(new, series("current", [now()]))
    assert kept_after_passes(new) == SERIES
    assert (report(new)["in_force"], problems(new)) == ("1y", "")


def test_a_single_node_announces_a_deletion_and_its_own_machine_confirms_it_without_a_flag(group, pharos):
    """The release deleted at once."""
    node = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, YEAR).ready()
    fill([node])
    node.kill()
    start_with(node, "--storage.tsdb.retention.time=15d").ready()
    assert kept_after_passes(node) == SERIES
    eventually("the change is announced", lambda: "from 1y to 15d. That would delete" in problems(node), 15)
    assert node.data("/api/v1/status/runtimeinfo")["storageRetention"] == "1y"

    confirm = "/api/v1/admin/retention/confirm"
    status, body = node.ask("POST", confirm, b"", {"X-Forwarded-For": "192.0.2.1"})
    assert status == 503 and b"--web.enable-admin-api" in body, body
    assert node.ask("POST", confirm, b"", {"Host": "pharos.example"})[0] == 403
    verdict(pharos, node, "confirm")
    eventually("the old samples are deleted", lambda: total(node, "old", OLD) == 0, 30)


def test_a_rule_that_is_left_out_deletes_only_after_a_confirmation(group, pharos):
    """The release deleted what the rule had kept, at the latest after a day."""
    node = group.pharos(pharos, ADMIN, ONE_PARTITION, QUICK_SEALS).ready()
    push_document(node, "retention.yml", "retention: [{tenant: anonymous, keep: 1y}]")
    fill([node])
    assert node.ask("PUT", "/api/v1/config/documents/retention.yml?expected=1&force=true", b"")[0] == 200
    assert kept_after_passes(node) == SERIES
    eventually("the change is announced", lambda: report(node)["change"], 15)
    change = report(node)["change"]
    assert change["due_ms"] is None and "retention.yml has lost a rule" in change["summary"]
    confirm_deletion(node)
    eventually("the old samples are deleted", lambda: total(node, "old", OLD) == 0, 30)


def test_a_new_cluster_in_an_outside_store_keeps_everything_and_shows_its_growth(group, pharos):
    """The release deleted samples after 15 days."""
    nodes, _ = members(group, pharos, "", "", "")
    fill(nodes)
    assert kept_after_passes(*nodes) == SERIES
    assert report(nodes[0])["keeps_everything"] and report(nodes[0])["change"] is None

    def grows() -> bool:
        growth = nodes[0].data("/api/v1/status/cluster", growth="true")["retention"]["growth"]
        return bool(growth and growth["bytes"] and growth["bytes_per_day"])

    def is_shown() -> bool:
        text = output(pharos, "cluster", "status", f"--url={url(nodes[0])}")
        return "keeps everything" in text and "grows by" in text

    eventually("the growth is measured", grows, 15)
    eventually("the status says so", is_shown, 15)


def test_the_link_prometheus_begins_with_15_days_in_any_store_and_then_keeps_what_is_in_force(group, pharos, tmp_path):
    link = tmp_path / "prometheus"
    link.symlink_to(pharos)
    flags = ["--config.file={folder}/config", "--storage.tsdb.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    node = group.start([str(link), *flags, ONE_PARTITION, LIFECYCLE, store_flag(group)]).ready()
    eventually("the default is in force", lambda: report(node)["in_force"] == "15d", 15)
    reload(node, keeping("1y"))
    eventually("a year is in force", lambda: report(node)["in_force"] == "1y", 15)
    reload(node, "")
    assert node.data("/api/v1/status/runtimeinfo")["storageRetention"] == "1y"


@pytest.mark.parametrize(
    ("flags", "config", "reported"),
    [
        ([], "", ["15d", "0B"]),
        (["--storage.tsdb.retention.time=2160h"], "", ["2160h", "0B"]),
        ([], "storage: {tsdb: {retention: {size: 1GB}}}", ["0s", "1GiB"]),
    ],
    ids=["default", "flag", "file"],
)
def test_the_flags_report_the_retention_in_effect(group, pharos, flags, config, reported):
    """The release reported an empty text for a flag that was not given, on which pint fails."""
    node = group.pharos(pharos, ONE_PARTITION, *flags, config=config).ready()
    names = ["storage.tsdb.retention.time", "storage.tsdb.retention.size"]
    eventually("the retention is reported", lambda: [node.data("/api/v1/status/flags")[name] for name in names] == reported, 15)
