"""Nodes that restart at each other's addresses."""

from nodes import cluster, start_with, status
from samples import ONE_PARTITION, now, series, total, write
from servers import eventually, free_port


def move(nodes, addresses, listed):
    for node in nodes:
        node.kill()
    for node, address in zip(nodes, addresses):
        start_with(node, f"--cluster.listen-address={address}", f"--cluster.initial-nodes={','.join(listed)}")
    wanted = {(status(node.ready())["node"], address) for node, address in zip(nodes, addresses)}

    def is_recorded(node):
        return wanted <= {(member["id"], member["peer"]) for member in status(node)["nodes"] if member["alive"]}

    eventually("all nodes know the new addresses", lambda: all(map(is_recorded, nodes)), 60)
    for node in nodes:
        eventually("the partition has a leader", lambda: status(node)["partitions"][0]["leader"], 60)
        at = now()
        write(node, series("moved", [at], float(at)))
        assert total(node, "moved", at) == at


def test_nodes_recover_at_exchanged_addresses(group, pharos):
    """In the release, one node stayed cut off, and the metadata refused the new addresses."""
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    eventually("the cluster is at rest", lambda: not status(nodes[0])["problems"])
    a, b, c = (node.command[-1].partition("=")[2] for node in nodes)
    d = f"127.0.0.1:{free_port()}"
    move(nodes, [b, c, a], [a, b, c])
    move(nodes, [c, a, d], [a, c, d])
    # A node takes the address of one that is still down, while the third keeps running.
    nodes[2].kill()
    move(nodes[:1], [d], [a, c, d])
    move(nodes[2:], [c], [a, c, d])
