"""One member of a cluster gets an old copy of its disk back, which is too recent for the store to reveal its age."""

import shutil
import signal

import pytest
from nodes import cluster, log_of, status, wipe
from samples import HOUR, START, compressed, minutes, series, total
from servers import Server, eventually

INSTANCES = 24


def write_minutes(node: Server, first: int, end: int) -> None:
    """Writes to every partition, with one request for each minute, and retries as a sender would."""
    for at in minutes(first, end):
        request = compressed(*(series("m", [at], instance=str(instance)) for instance in range(INSTANCES)))
        eventually("the write is acknowledged", lambda: node.write(request)[0] == 204)


def copy_running_disk(node: Server) -> None:
    node.process.send_signal(signal.SIGSTOP)
    shutil.copytree(node.folder / "data", node.folder / "copy")
    node.process.send_signal(signal.SIGCONT)


def is_running(node: Server) -> bool:
    """On a slow machine, the copy becomes so old that the store reveals it, and the node exits."""
    has_ended = node.process.poll() is not None
    assert not has_ended or "--object-store.restore-from" in log_of(node), log_of(node)[-2000:]
    return not has_ended


@pytest.mark.parametrize("circumstance", ["all restart", "it restarts alone", "another member lags"])
def test_an_old_disk_of_one_member_costs_no_acknowledged_write(group, pharos, circumstance):
    """The release led again in its old term, and the replicas lost different samples."""
    nodes = cluster(group, pharos, 3, "--cluster.partitions=3", "--object-store.ship-interval=0")
    old, knowing, other = nodes
    eventually("all is well", lambda: not status(knowing)["problems"])
    write_minutes(knowing, 0, 5)
    copy_running_disk(old)
    if circumstance == "another member lags":
        other.kill()
    write_minutes(knowing, 5, 15)

    restarted = [old] if circumstance == "it restarts alone" else [knowing, other, old]
    for node in restarted:
        node.kill()
    wipe(old)
    (old.folder / "copy").rename(old.folder / "data")
    for node in restarted:
        node.start()
        eventually("it listens", lambda: not is_running(node) or node.ask("GET", "/-/healthy")[0] == 200)
    write_minutes(knowing, 15, 40)

    for node in nodes:
        eventually("it is ready", lambda: not is_running(node) or node.ask("GET", "/-/ready")[0] == 200)
    counts = [total(node, "count_over_time(m[2h])", START + HOUR) for node in nodes if is_running(node)]
    assert len(counts) >= 2 and set(counts) == {40 * INSTANCES}, counts
