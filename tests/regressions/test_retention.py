"""The retention is a value of the cluster, and a change that deletes data is announced first."""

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
    metric,
    minutes,
    now,
    output,
    push_document,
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


def verdict(pharos, node, command):
    return output(pharos, "cluster", "retention", command, f"--url={url(node)}")


def test_old_samples_in_the_first_moments_of_a_cluster_raise_no_notice(group, pharos):
    """The release announced that "the retention becomes 15d", if they arrived before its first decision."""
    # The leader of the metadata must lack some partitions.
    peers = [f"127.0.0.1:{free_port()}" for _ in range(5)]
    flags = [NAME, store_flag(group), "--cluster.partitions=6", f"--cluster.initial-nodes={','.join(peers)}"]
    nodes = [group.pharos(pharos, *flags, f"--cluster.listen-address={peer}") for peer in peers]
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


def test_a_node_that_joins_without_the_retention_deletes_nothing(group, pharos):
    """The release deleted the old files of the partitions that the new node led, and its status said "all well"."""
    [first], [peer] = members(group, pharos, keeping("1y"))
    fill([first])
    joined = [start(group, pharos, "", NAME, f"--cluster.listen-address=127.0.0.1:{free_port()}", f"--cluster.join={peer}").ready() for _ in range(2)]

    def is_replicated():
        status = first.data("/api/v1/status/cluster")
        return len(status["metadata"]["voters"]) == 3 and all(len(it["replicas"]) == 3 and not it["move"] for it in status["partitions"])

    eventually("the new nodes have all replicas", is_replicated, 60)
    first.kill()
    assert kept_after_passes(*joined) == SERIES
    assert "Nodes disagree about the retention" in problems(joined[0])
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

    nodes = cluster(group, pharos, 3, ONE_PARTITION, QUICK_SEALS, "--storage.downsampling", *periods("20d"))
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


def test_a_restore_with_an_incomplete_configuration_deletes_nothing(group, pharos):
    """The release deleted all samples that were older than the default retention."""
    old = start(group, pharos, keeping("1y")).ready()
    fill([old])
    assert kept_after_passes(old) == SERIES
    old.kill()

    new = start(group, pharos, "", f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    write(new, series("current", [now()]))
    assert kept_after_passes(new) == SERIES
    assert "The retention changes from 1y to 15d" in problems(new)
    reload(new, keeping("1y"))
    eventually("the change is withdrawn", lambda: problems(new) == "", 15)
    assert kept_after_passes(new) == SERIES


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
