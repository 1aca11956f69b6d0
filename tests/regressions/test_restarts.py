"""Restarts and zones cost no quorum unnoticed."""

import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor

from nodes import cluster, start_with, status, store_flag
from samples import ONE_PARTITION, compressed, metric, now, output, run, series, url
from servers import eventually, free_port

TWO_PARTITIONS = "--cluster.partitions=2"
SERVES_ON = "--web.shutdown-delay=1h"


def at_rest(nodes):
    eventually("all is well", lambda: not any(status(node)["problems"] for node in nodes), 60)
    return nodes


def can_stop(pharos, node, *flags):
    return run(pharos, "cluster", "can-stop", f"--url={url(node)}", *flags).returncode == 0


def request_lease(node, duration="1h"):
    code, body = node.ask("POST", f"/api/v1/cluster/stop_lease?duration={duration}")
    assert code in (200, 409), body
    return code == 200 and json.loads(body)["data"]["leased"]


def holders(node):
    return [member["id"] for member in status(node)["nodes"] if "stop_lease_ms" in member]


def test_a_node_counts_as_down_during_its_shutdown_delay(group, pharos):
    """The release let a second node stop."""
    nodes = at_rest(cluster(group, pharos, 3, TWO_PARTITIONS, SERVES_ON))
    assert all(can_stop(pharos, node, "--timeout=30s") for node in nodes), "asking takes no lease"
    nodes[2].process.terminate()
    eventually("it has the signal", lambda: nodes[2].ask("GET", "/-/ready")[0] == 503, 15)
    assert not can_stop(pharos, nodes[0], "--timeout=4s")
    assert "is shutting down" in str(status(nodes[0])["problems"])


def test_nodes_that_ask_together_take_turns(group, pharos):
    """The release told all three yes."""
    nodes = at_rest(cluster(group, pharos, 3, TWO_PARTITIONS))
    eventually("leases are in effect", lambda: all(status(node)["protocol"] >= 8 for node in nodes), 15)
    with ThreadPoolExecutor(3) as pool:
        [first] = [node for node, is_granted in zip(nodes, pool.map(request_lease, nodes)) if is_granted]
    second, third = (node for node in nodes if node is not first)
    eventually("the status shows it", lambda: holders(second) == [status(first)["node"]], 15)
    assert not can_stop(pharos, second, "--timeout=1s")

    first.kill()
    first.start()
    assert can_stop(pharos, second, "--lease=3s", "--timeout=60s"), "the restart ends the lease"
    assert can_stop(pharos, third, "--lease=1h", "--timeout=60s"), "an unused lease expires"
    assert not request_lease(first)
    assert first.ask("POST", "/api/v1/cluster/stop_lease?duration=2h")[0] == 400


def test_a_node_is_ready_only_once_it_has_caught_up(group, pharos):
    """The release was ready at once. The node hears no leader while it listens at an address that it does not advertise."""
    nodes = at_rest(cluster(group, pharos, 3, TWO_PARTITIONS))
    [listen] = [flag for flag in nodes[2].command if flag.startswith("--cluster.listen-address=")]
    eventually("leases are in effect", lambda: status(nodes[2])["protocol"] >= 8, 15)
    nodes[2].kill()
    eventually("the others accept writes", lambda: nodes[0].write(compressed(series("m", [now()])))[0] == 204, 30)
    start_with(nodes[2], f"--cluster.listen-address=127.0.0.1:{free_port()}", listen.replace("listen", "advertise"), "--cluster.zone=new")
    eventually("it serves requests", lambda: nodes[2].ask("GET", "/api/v1/status/buildinfo")[0] == 200, 30)
    code, reason = nodes[2].ask("GET", "/-/ready")
    assert code == 503 and b"catch up" in reason
    eventually("its new zone raises the revision", lambda: status(nodes[0])["revision"] > status(nodes[2])["revision"], 15)
    assert can_stop(pharos, nodes[2], "--lease=1m", "--timeout=30s"), "its outdated metadata does not block its repair"
    assert nodes[2].ask("GET", "/-/ready")[0] == 503


def test_nodes_are_ready_without_a_quorum_and_can_stop(group, pharos):
    """Waiting for the replicas must not take the web UI away during an outage."""
    nodes = cluster(group, pharos, 3, TWO_PARTITIONS)
    for node in nodes[1:]:
        node.kill()
    assert can_stop(pharos, nodes[0], "--lease=1m", "--timeout=30s")
    assert nodes[0].ask("GET", "/-/ready")[0] == 200
    nodes[0].kill()
    start_with(nodes[0]).ready()


def test_a_leadership_transfer_does_not_count_as_overload(group, pharos):
    """The release counted the writes that it passed on to the next leader as refused, so PharosOverloaded fired."""
    nodes = at_rest(cluster(group, pharos, 3, ONE_PARTITION, SERVES_ON))

    def leader():
        return status(nodes[0])["partitions"][0]["leader"]

    old = leader()
    [node] = [node for node in nodes if status(node)["node"] == old]
    written, is_done = [], []

    def keep_writing(number):
        while not is_done:
            written.append(node.write(compressed(series(f"m{number}", [now()])))[0])
            time.sleep(0.002)

    with ThreadPoolExecutor(8) as pool:
        pool.map(keep_writing, range(8))
        try:
            eventually("writes flow", lambda: len(written) > 50, 15)
            node.process.send_signal(signal.SIGTERM)
            eventually("another node leads", lambda: leader() not in (old, None), 30)
        finally:
            is_done.append(True)
    assert metric(node, "pharos_raft_proposals_refused_total") == 0


def test_a_refused_rollback_says_how_to_free_the_release(group, pharos):
    """The release advised a scale-down, which Helm refuses while the rollback is pending."""
    server = group.pharos(pharos, ONE_PARTITION).ready()
    refused = run(pharos, "cluster", "can-shrink", "0", f"--url={url(server)}")
    assert refused.returncode == 1 and "helm rollback --no-hooks" in refused.stdout + refused.stderr


def test_the_status_names_a_zone_that_holds_a_quorum(group, pharos):
    """The release said "all well", and did not count the bytes that cross zones."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    common = [store_flag(group), TWO_PARTITIONS, "--cluster.name=test", f"--cluster.initial-nodes={','.join(addresses)}"]
    nodes = [group.pharos(pharos, *common, f"--cluster.listen-address={at}", f"--cluster.zone={zone}") for at, zone in zip(addresses, "aab")]
    node = [node.ready() for node in nodes][0]
    problem = "Losing zone a would cost the quorum of 2 of 2 partitions and the metadata group."
    eventually("the zone is the only problem", lambda: status(node)["problems"] == [problem], 15)
    assert status(node)["critical_zones"] == [{"zone": "a", "partitions": 2, "metadata": True}]
    assert problem in output(pharos, "cluster", "status", f"--url={url(node)}")
    for labels in ['cross_zone="false",peer_zone="a"', 'cross_zone="true",peer_zone="b"']:
        eventually(labels, lambda: metric(node, f"pharos_rpc_zone_sent_bytes_total{{{labels}}}") > 0, 15)
