"""A cluster rebuilds the replicas of dead nodes by itself, and keeps them in cells."""

import json
import signal
import subprocess

from nodes import cluster, start_with, status, wipe
from samples import HOUR, START, compressed, minutes, series, total
from servers import Server, eventually

INSTANCES = 24
QUICK_REPAIR = "--cluster.repair-after=5s"


def write_minutes(node: Server, first: int, end: int) -> None:
    for at in minutes(first, end):
        request = compressed(*(series("m", [at], instance=str(instance)) for instance in range(INSTANCES)))
        eventually("the write is acknowledged", lambda: node.write(request)[0] == 204)


def stored_minutes(node: Server) -> float:
    return total(node, "count_over_time(m[2h])", START + HOUR) / INSTANCES


def wait_until_well(node: Server) -> None:
    eventually("all is well", lambda: not status(node)["problems"], 90)


def is_repaired(node: Server, dead: int) -> bool:
    now = status(node)
    alive = {member["id"] for member in now["nodes"] if member["alive"]}
    groups = [[replica["node"] for replica in partition["replicas"]] for partition in now["partitions"]]
    are_whole = all(len(voters) >= 3 and alive.issuperset(voters) for voters in [*groups, now["metadata"]["voters"]])
    return are_whole and [repair["state"] for repair in now["repairs"]] == ["done"] * dead


def replica_sets(node: Server) -> set[frozenset[str]]:
    return {frozenset(replica["node"] for replica in partition["replicas"]) for partition in status(node)["partitions"]}


def test_five_nodes_lose_two_for_good_and_nobody_acts(group, pharos):
    nodes = cluster(group, pharos, 5, "--cluster.partitions=4", "--object-store.ship-interval=0", QUICK_REPAIR)
    survivor = nodes[-1]
    wait_until_well(survivor)
    write_minutes(survivor, 0, 5)

    for dead, node in enumerate(nodes[:2], start=1):
        wipe(node)
        write_minutes(survivor, 5 * dead, 5 * dead + 5)
        eventually("the cluster has repaired itself", lambda: is_repaired(survivor, dead), 90)

    assert len(status(survivor)["nodes"]) == 5
    assert [stored_minutes(node) for node in nodes[2:]] == [15] * 3


def test_one_node_turns_repairs_off_and_a_paused_node_gets_its_share_back(group, pharos):
    nodes = cluster(group, pharos, 4, "--cluster.partitions=4", QUICK_REPAIR)
    paused, cautious, observer, _ = nodes
    cautious.kill()
    start_with(cautious, "--cluster.repair-after=0").ready()
    wait_until_well(observer)

    paused.process.send_signal(signal.SIGSTOP)
    try:
        reason = "runs with --cluster.repair-after=0"
        eventually("the status says why nothing moves", lambda: reason in json.dumps(status(observer)["repairs"]))
        write_minutes(observer, 0, 5)
        cautious.kill()
        start_with(cautious, QUICK_REPAIR)
        eventually("the cluster has repaired itself", lambda: is_repaired(observer, 1), 90)
    finally:
        paused.process.send_signal(signal.SIGCONT)

    wait_until_well(observer)
    assert [member["replicas"] for member in status(observer)["nodes"]] == [3] * 4
    assert stored_minutes(paused) == 5


def test_a_new_cluster_has_cells(group, pharos):
    node = cluster(group, pharos, 6, "--cluster.partitions=4")[0]
    wait_until_well(node)
    assert replica_sets(node) == {frozenset(cell) for cell in status(node)["cells"]}
    assert len(replica_sets(node)) == 2

    command = [pharos, "cluster", "use-cells", "--url", f"http://127.0.0.1:{node.port}"]
    assert "uses cells already" in subprocess.run(command, capture_output=True, text=True, check=True).stdout
