"""Clusters of standalone Alertmanagers."""

import re
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
from alerts import PATIENCE, Receiver, addresses, alert, cluster_status, from_now, get, log, post, serving, start, start_pair
from alerts import config, wait_for_cluster, webhook
from servers import eventually


@pytest.fixture
def receiver():
    with serving(Receiver()) as mock:
        yield mock


def wait_until_ready(node):
    eventually("the node is ready without its peer", lambda: node.ask("GET", "/-/ready")[0] == 200, PATIENCE)


def test_a_posted_alert_expires_without_a_quorum(pharos, group, receiver):
    """The release kept the alert firing for as long as one of two nodes was down."""
    survivor, other = start_pair(group, pharos, webhook(receiver))
    other.kill()
    eventually("the other node is known to be down", lambda: len(cluster_status(survivor)["peers"]) == 1, PATIENCE)
    post(survivor, alert("Heartbeat", endsAt=from_now(5)))
    eventually("the alert has expired", lambda: get(survivor, "/api/v2/alerts") == [], 15)
    receiver.wait_until_notified("Heartbeat", "resolved")


def test_a_new_node_notifies_alone_while_its_peer_is_missing(pharos, group, receiver):
    """The release responded with 503 until the peer had started."""
    own, missing = addresses(2)
    node = start(group, pharos, webhook(receiver), f"--cluster.peer={missing}", listen=own)
    wait_until_ready(node)
    post(node, alert("A"))
    receiver.wait_until_notified("A", "firing")


def test_a_node_that_waits_for_a_peer_advises_only_flags_that_it_accepts(pharos, group, receiver):
    """The release advised correcting `--cluster.initial-nodes`, which this command rejects."""
    own, missing = addresses(2)
    node = start(group, pharos, webhook(receiver), f"--cluster.peer={missing}", listen=own)
    texts = []

    def has_reported_the_wait():
        status, body = node.ask("GET", "/-/ready")
        texts[:] = [body.decode(), log(node)]
        return status == 200 or any(re.search(f"waiting.* for .*{missing}", text) for text in texts)

    eventually("the node says what it waits for", has_reported_the_wait, PATIENCE)
    usage = subprocess.run([pharos, "alertmanager", "--help"], capture_output=True, text=True, check=True).stdout
    flag = re.compile(r"--[a-z]+(?:[.-][a-z]+)+")
    assert set(flag.findall(" ".join(texts))) - set(flag.findall(usage)) == set()


# For each node, in the order in which they start, the indexes of the nodes that it lists.
PEER_LISTS = {
    "each lists all": [[0, 1, 2], [0, 1, 2], [0, 1, 2]],
    "each lists the others": [[1], [0]],
    "ring": [[1], [2], [0]],
    "each lists the next": [[1], [2], []],
    "all list the last": [[2], [2], [2]],
}


@pytest.mark.parametrize("lists", PEER_LISTS.values(), ids=PEER_LISTS)
def test_nodes_that_start_one_by_one_form_a_cluster_and_keep_their_alerts(pharos, group, receiver, lists):
    """The release did not become ready before all listed peers were running."""
    listen = addresses(len(lists))
    nodes = []
    for at, listed in enumerate(lists):
        nodes.append(start(group, pharos, webhook(receiver), *(f"--cluster.peer={listen[it]}" for it in listed), listen=listen[at]))
        if at == 0:
            wait_until_ready(nodes[0])
            post(nodes[0], alert("Early"))
            receiver.wait_until_notified("Early", "firing")
        elif at < len(lists) - 1:
            wait_until_ready(nodes[at])
    wait_for_cluster(nodes)
    eventually("all nodes have the alert", lambda: all(get(node, "/api/v2/alerts") for node in nodes), PATIENCE)
    assert len(receiver.notified("Early", "firing")) == 1


def test_nodes_that_start_together_with_different_lists_form_a_cluster(pharos, group, receiver):
    """The release exited, or waited for ever, unless all nodes had the same list."""
    listen = addresses(3)
    wait_for_cluster([start(group, pharos, webhook(receiver), f"--cluster.peer={listen[at - 1]}", listen=listen[at]) for at in range(3)])


def test_peers_may_be_listed_by_other_names_than_they_advertise(pharos, group, receiver):
    """The release took each name for another node, and exited or waited for ever."""
    listen = addresses(2)
    peers = [f"--cluster.peer={address.replace('127.0.0.1', 'localhost')}" for address in listen]
    wait_for_cluster([start(group, pharos, webhook(receiver), *peers, listen=address) for address in listen])


def test_an_ipv4_address_may_be_in_brackets_as_the_prometheus_operator_writes_it(pharos, group, receiver):
    """The release exited, because it took `[127.0.0.1]` for a host name."""
    listen = addresses(2)
    peers = [f"--cluster.peer={address}" for address in listen]
    bracketed = [address.replace("127.0.0.1", "[127.0.0.1]") for address in listen]
    wait_for_cluster([start(group, pharos, webhook(receiver), *peers, listen=address) for address in bracketed])


def test_the_advertised_address_may_be_only_a_port(pharos, group, receiver):
    """The release advertised the address without a host, at which no peer could reach the node."""
    listen = addresses(2)
    peers = [f"--cluster.peer={address}" for address in listen]
    advertise = {address: f"--cluster.advertise-address={address.removeprefix('127.0.0.1')}" for address in listen}
    wait_for_cluster([start(group, pharos, webhook(receiver), *peers, advertise[address], listen=address) for address in listen])


def test_nodes_that_ran_alone_form_a_cluster_when_they_get_peers(pharos, group, receiver):
    """The release refused to start next to a peer that had data of its own."""
    listen = addresses(2)
    nodes = [start(group, pharos, webhook(receiver)).ready() for _ in listen]
    for node, own, peer in zip(nodes, listen, reversed(listen)):
        node.kill()
        node.command[node.command.index("--cluster.listen-address=")] += own
        node.command.append(f"--cluster.peer={peer}")
        node.start()
    wait_for_cluster(nodes)


def test_nodes_find_each_other_after_all_of_their_addresses_have_changed(pharos, group, receiver):
    """The release kept calling the old addresses, as after a restart of all pods with persistent volumes."""
    nodes = start_pair(group, pharos, webhook(receiver))

    def is_replicated(node):
        status = node.data("/api/v1/status/cluster")
        return len(status["metadata"]["voters"]) == 2 and all(len(it["replicas"]) == 2 and not it["move"] for it in status["partitions"])

    # Until the node that joined is a voter, the other has a quorum by itself.
    eventually("both nodes are voters", lambda: all(map(is_replicated, nodes)), 2 * PATIENCE)
    for node in nodes:
        node.kill()
    listen = addresses(2)
    for node, own in zip(nodes, listen):
        node.command = [it for it in node.command if not it.startswith(("--cluster.peer=", "--cluster.listen-address="))]
        node.command += [f"--cluster.listen-address={own}", *(f"--cluster.peer={address}" for address in listen)]
        node.start()
    wait_for_cluster(nodes)


def test_a_member_with_another_receiver_takes_no_notification_away(pharos, group, receiver):
    """The release sent each notification from one node, whatever that node's receiver of the same name was."""
    listed = addresses(2)
    flags = ["--cluster.label=shared", *(f"--cluster.peer={address}" for address in listed)]
    names = [f"A{number}" for number in range(20)]
    with serving(Receiver()) as foreign:
        configurations = [webhook(mock, group_by=["alertname"]) for mock in (receiver, foreign)]
        nodes = [start(group, pharos, configuration, *flags, listen=own) for configuration, own in zip(configurations, listed)]
        wait_for_cluster(nodes)

        post(nodes[0], *map(alert, names))
        for name in names:
            receiver.wait_until_notified(name, "firing")
            foreign.wait_until_notified(name, "firing")
        assert len(receiver.requests) == len(names)


def test_a_node_without_a_label_joins_only_once_it_has_the_same_configuration(pharos, group, receiver):
    """The release joined whichever cluster a stale peer address led to."""
    own, other = addresses(2)
    member = start(group, pharos, webhook(receiver), listen=own).ready()
    stranger = start(group, pharos, config("webhook", {"url": f"{receiver.url}/other"}), f"--cluster.peer={own}", listen=other).ready()
    nodes = [member, stranger]
    eventually("both nodes have met", lambda: all("has another configuration" in log(node) for node in nodes), PATIENCE)
    assert [len(cluster_status(node)["peers"]) for node in nodes] == [1, 1]

    (stranger.folder / "config").write_text(webhook(receiver))
    wait_for_cluster(nodes)


def test_an_invalid_retention_is_reported_under_the_name_of_its_flag(pharos, group, receiver):
    """The release named `--alertmanager.retention`, which this command rejects."""
    node = start(group, pharos, webhook(receiver), "--data.retention=0s")
    assert node.process.wait(PATIENCE) != 0
    assert "--data.retention=0s" in log(node)


def test_a_lone_node_that_listens_for_peers_is_ready_and_lists_itself(pharos, group, receiver):
    """The release reported the cluster as `disabled`, without a name or peers."""
    [own] = addresses(1)
    node = start(group, pharos, webhook(receiver), listen=own).ready()
    eventually("the node has settled", lambda: cluster_status(node)["status"] != "settling", PATIENCE)
    status = cluster_status(node)
    assert status["status"] == "ready"
    assert status["name"] and status["peers"] == [{"address": own, "name": status["name"]}]


def test_nodes_warn_if_their_time_zones_differ(pharos, group, receiver):
    """The release logged nothing about time zones."""
    nodes = start_pair(group, pharos, webhook(receiver), zones=("Asia/Tokyo", "UTC"))
    warning = re.compile(r"level=warn.*time zone.*\+09:00", re.IGNORECASE)
    eventually("both nodes warn about the time zone", lambda: all(warning.search(log(node)) for node in nodes), PATIENCE)


@pytest.mark.long
def test_an_alert_that_reaches_all_nodes_at_once_is_notified_once(pharos, group, receiver):
    """Each node gives it a start time. A node could notify with its own, and again when a later one arrived."""
    listed = addresses(3)
    peers = [f"--cluster.peer={address}" for address in listed]
    nodes = [start(group, pharos, webhook(receiver, group_by=["alertname"]), *peers, listen=address) for address in listed]
    wait_for_cluster(nodes)

    names = [f"A{number}" for number in range(1000)]
    with ThreadPoolExecutor(len(nodes)) as pool:
        for name in names:
            list(pool.map(post, nodes, [alert(name, endsAt=from_now(15))] * len(nodes)))

    def notified(status):
        alerts = [it for request in list(receiver.requests) for it in request.json()["alerts"]]
        return Counter(it["labels"]["alertname"] for it in alerts if it["status"] == status)

    eventually("all alerts are resolved", lambda: len(notified("resolved")) == len(names))
    assert notified("firing") == Counter(names)
