"""Senders that are cut off and catch up. The release resolved their alerts, and kept wrong recorded values."""

import itertools
import json
import select
import shutil
import socket
import socketserver
import threading
import time
from contextlib import contextmanager, suppress

import pytest
from alerts import Receiver, serving, webhook
from mocks import mock_fixture  # noqa: F401
from nodes import cluster
from outages import exposition, job, wait_for_evaluations
from samples import ADMIN, ONE_PARTITION, compressed, metric, now, output, push_document, query, run, series, total, url
from servers import WRITE_HEADERS, eventually, free_port

LATE = "PharosSourceLate"
PATIENCE = 60
QUICK_RULES = """
groups:
- name: quick
  interval: 1s
  query_offset: 3s
  rules:
  - {record: all:load, expr: "sum(last_over_time(load[3s]))"}
  - {record: all:double, expr: "2 * all:load"}
  - {alert: DiskFull, expr: "last_over_time(disk_full[3s]) == 1"}
  - {alert: LoadLow, expr: "all:load < 150"}
"""


@pytest.fixture
def receiver():
    with serving(Receiver()) as started:
        yield started


def alerting(group, receiver, rules):
    """Returns the flag and the configuration of a node with these rules."""
    (group.folder / "rules.yml").write_text(rules)
    (group.folder / "alertmanager.yml").write_text(webhook(receiver, group_by=["..."]))
    return f"--alertmanager.config.file={group.folder}/alertmanager.yml", f"rule_files: [{group.folder}/rules.yml]"


def track(nodes, **keys):
    push_document(nodes[0], "limits.yml", json.dumps({"default": {"source_label": "cluster", **keys}}))
    for node in nodes:
        eventually("the limits apply", lambda node=node: b'"source_label":"cluster"' in node.ask("GET", "/api/v1/user_limits")[1], 10)


def start(group, pharos, receiver, rules="groups: []", *flags, **keys):
    flag, config = alerting(group, receiver, rules)
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, "--web.enable-mimir-api", flag, *flags, config=config).ready()
    track([server], **{"source_late_after": "6s", **keys})
    return server


class Sender:
    """Scrapes `values` twice a second, and keeps what it cannot send."""

    def __init__(self, server, tenant="anonymous", **labels):
        self.server, self.labels, self.headers = server, labels, {**WRITE_HEADERS, "X-Scope-OrgID": tenant}
        self.values, self.queue, self.is_cut = {"load": 100.0, "disk_full": 0.0}, [], False
        self.scraped = now() // 500 * 500

    def step(self):
        times = range(self.scraped + 500, now(), 500)
        self.scraped = max(times, default=self.scraped)
        self.queue += [series(name, times, value, **self.labels) for name, value in self.values.items() if times]
        if self.is_cut or not self.queue:
            return
        if self.server.ask("POST", "/api/v1/write", compressed(*self.queue), self.headers)[0] in (202, 204):
            self.queue = []


@contextmanager
def sending(*senders):
    stop = threading.Event()

    def send():
        while not stop.wait(0.2):
            for sender in senders:
                sender.step()

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield senders
    finally:
        stop.set()
        thread.join()


def states(server):
    status, body = server.ask("GET", "/api/v1/sources")
    return {source["name"]: source["state"] for source in json.loads(body)["data"]["sources"]} if status == 200 else {}


def wait_for_states(server, seconds=PATIENCE, **expected):
    eventually(f"the sources are {expected}", lambda: states(server) == expected, seconds)


def notified(receiver, name, status):
    """The values of the label `cluster` in the notifications of an alert."""
    return {alert["labels"].get("cluster") for alert in receiver.notified(name, status)}


def recorded(server, name, since):
    """The values of a recorded series since a time, each with its timestamp."""
    return [(at, round(float(value))) for at, value in query(server, f"{name}[{now() - since}ms]")[0]["values"]]


def test_a_late_source_is_named_until_it_is_forgotten(group, pharos, receiver):
    server = start(group, pharos, receiver, alertmanager_receivers_firewall_block_private_addresses=False)
    senders = [Sender(server, cluster="eu"), Sender(server, cluster="us"), Sender(server, "a", cluster="ap")]
    with serving(Receiver()) as own, sending(*senders):
        upload = json.dumps({"alertmanager_config": webhook(own, group_by=["..."])}).encode()
        assert server.ask("POST", "/mimir/api/v1/alerts", upload, {"X-Scope-OrgID": "a"})[0] == 201
        wait_for_states(server, eu="current", us="current")
        eventually("all are tracked", lambda: metric(server, "pharos_sources") == 3, PATIENCE)
        senders[1].is_cut = senders[2].is_cut = True

        eventually("both are named", lambda: notified(receiver, LATE, "firing") == {"us", "ap"}, PATIENCE)
        labels = own.wait_until_notified(LATE, "firing")["labels"]
        assert labels == {"alertname": LATE, "cluster": "ap", "severity": "critical", "source": "ap", "tenant": "a"}
        assert notified(own, LATE, "firing") == {"ap"}
        lag = 'pharos_source_lag_seconds{source="us",tenant="anonymous"}'
        eventually("the lag is exported", lambda: metric(server, lag) >= 6, PATIENCE)

        server.kill()
        server.start()
        assert states(server.ready()) == {"eu": "current", "us": "late"}
        source = [pharos, "source", f"--url={url(server)}"]
        assert [line.split()[:2] for line in output(*source, "list", "--tenant=a").splitlines()[1:2]] == [["ap", "late"]]
        assert "has no source ap" in run(*source, "forget", "ap").stderr
        output(*source, "forget", "us")
        assert states(server) == {"eu": "current"}


def test_a_failover_and_an_outage_of_pharos_make_no_source_late(group, pharos, receiver):
    server = start(group, pharos, receiver, accept_ha_samples=True, ha_tracker_failover_timeout="2s")
    with sending(*(Sender(server, cluster="eu", __replica__=replica) for replica in "ab")) as pair:
        wait_for_states(server, eu="current")
        elected = json.loads(server.ask("GET", "/distributor/ha_tracker")[1])["elected"][0]["replica"]
        pair["ab".index(elected)].is_cut = True
        eventually("the standby is elected", lambda: metric(server, "pharos_ha_failovers_total") == 1, PATIENCE)
        assert states(server) == {"eu": "current"}

        # The node is down for longer than a source may be silent, and the sender returns only after it.
        server.kill()
        standby = pair[1 - "ab".index(elected)]
        standby.is_cut = True
        time.sleep(7)
        server.start()
        assert states(server.ready()) == {"eu": "current"}
        standby.is_cut = False
        eventually("the backlog has arrived", lambda: server.data("/api/v1/sources")["sources"][0]["lagSeconds"] < 3, PATIENCE)
        assert states(server) == {"eu": "current"}
        assert not receiver.notified(LATE, "firing")


def test_the_alerts_of_a_late_source_are_kept_and_its_recorded_series_are_repaired(group, pharos, receiver):
    server = start(group, pharos, receiver, QUICK_RULES)
    with sending(Sender(server, cluster="eu"), Sender(server, cluster="us")) as (eu, us):
        us.values["disk_full"] = 1.0
        eventually("the disk of us is full", lambda: notified(receiver, "DiskFull", "firing") == {"us"}, PATIENCE)
        # A repair needs to know since when the rules have existed, which is recorded every five seconds.
        wait_for_evaluations(server, "all:load", 6)
        since = now()
        receiver.requests.clear()
        us.is_cut = True
        eu.values["disk_full"] = 1.0

        assert receiver.wait_until_notified("LoadLow", "firing")["annotations"] == {"late_sources": "us"}
        eventually("the alert of eu fires", lambda: "eu" in notified(receiver, "DiskFull", "firing"), PATIENCE)
        eu.values["disk_full"] = 0.0
        receiver.wait_until_notified("DiskFull", "resolved")
        wait_for_states(server, eu="current", us="late")
        assert 100 in dict(recorded(server, "all:load", since)).values()

        us.is_cut = False
        wait_for_states(server, eu="current", us="current")
        eventually("the repair has ended", lambda: server.data("/api/v1/sources")["unrepairedFrom"] is None, PATIENCE)
        for name, value in [("all:load", 200), ("all:double", 400)]:
            assert {value for _, value in recorded(server, name, since)} == {value}, recorded(server, name, since)
        assert notified(receiver, "DiskFull", "resolved") == {"eu"}

        us.values["disk_full"] = 0.0
        eventually("the alert of us is resolved", lambda: "us" in notified(receiver, "DiskFull", "resolved"), PATIENCE)


class Link(socketserver.ThreadingTCPServer):
    """Forwards connections to the first node that accepts them, unless it is cut."""

    daemon_threads = True

    def __init__(self, nodes):
        super().__init__(("127.0.0.1", free_port()), _LinkHandler)
        self.nodes, self.is_cut = nodes, False


class _LinkHandler(socketserver.BaseRequestHandler):
    server: Link

    def handle(self):
        for node in self.server.nodes:
            with suppress(OSError), socket.create_connection(("127.0.0.1", node.port)) as upstream:
                other = {self.request: upstream, upstream: self.request}
                while (source := select.select(list(other), [], [])[0][0]) and not self.server.is_cut and (data := source.recv(1 << 16)):
                    other[source].sendall(data)
                return


FLEET_RULES = """
groups:
- name: fleet
  interval: 15s
  query_offset: 1m
  rules:
  - {record: all:requests:rate1m, expr: "sum(rate(requests_total[1m]))"}
  - {alert: DiskFull, expr: "disk_full == 1"}
  - {alert: TrafficLow, expr: "all:requests:rate1m < 150"}
"""


@pytest.mark.long
def test_a_prometheus_that_is_cut_off_for_seven_minutes(group, pharos, receiver, mock):
    flag, config = alerting(group, receiver, FLEET_RULES)
    nodes = cluster(group, pharos, 3, ONE_PARTITION, flag, config=config)
    track(nodes)
    disks = {"eu": 0, "us": 1}

    def scrape(site):
        # The explicit timestamp makes the rate exact, however long the scrape takes.
        at = now()
        return exposition(f"requests_total {at / 10} {at}\ndisk_full {disks[site]}\n")

    with serving(Link(nodes)) as eu, serving(Link(nodes[::-1])) as us:
        for site, link in [("eu", eu), ("us", us)]:
            settings = {
                "global": {"scrape_interval": "5s", "external_labels": {"cluster": site}},
                "scrape_configs": [job("app", mock(lambda _, site=site: scrape(site)), 1)],
                "remote_write": [{"url": f"http://127.0.0.1:{link.server_address[1]}/api/v1/write"}],
            }
            group.prometheus(shutil.which("prometheus"), config=json.dumps(settings)).ready()
        eventually("the sum is right", lambda: round(total(nodes[0], "all:requests:rate1m")) == 200, 300)
        eventually("only the disk alerts", lambda: [it["metric"]["alertname"] for it in query(nodes[0], "ALERTS")] == ["DiskFull"], 180)
        since = now()
        time.sleep(30)
        receiver.requests.clear()
        us.is_cut = True
        cut = time.monotonic()

        eventually("us is named", lambda: notified(receiver, LATE, "firing") == {"us"}, 150)
        assert receiver.wait_until_notified("TrafficLow", "firing")["annotations"] == {"late_sources": "us"}
        # The offset, an evaluation, a scrape and a batch take 85 seconds.
        for value, status in [(1, "firing"), (0, "resolved")]:
            disks["eu"] = value
            eventually(f"the alert of eu is {status}", lambda status=status: "eu" in notified(receiver, "DiskFull", status), 100)
        time.sleep(max(0, cut + 420 - time.monotonic()))
        assert 100 in dict(recorded(nodes[0], "all:requests:rate1m", since)).values()
        us.is_cut = False

        leader = kill_the_leader_during_the_repair(nodes)
        survivor = next(node for node in nodes if node is not leader)
        wait_for_states(survivor, eu="current", us="current")
        eventually("the repair has ended", lambda: survivor.data("/api/v1/sources")["unrepairedFrom"] is None, 180)
        values = recorded(survivor, "all:requests:rate1m", since)
        assert {value for _, value in values} == {200}, values
        assert {round(after - before) for (before, _), (after, _) in itertools.pairwise(values)} == {15}, values

        eventually("us is no longer named", lambda: receiver.notified(LATE, "resolved"))
        assert notified(receiver, LATE, "firing") == {"us"}
        assert notified(receiver, "DiskFull", "resolved") == {"eu"}


def kill_the_leader_during_the_repair(nodes):
    """The only partition is the tenant's home and runs the job, so its leader has both parts of the repair."""
    deadline = time.monotonic() + 240
    while time.monotonic() < deadline:
        for node in nodes:
            if metric(node, "pharos_sources") and metric(node, "pharos_backfill_jobs"):
                node.kill()
                survivor = next(other for other in nodes if other is not node)
                print("jobs after the kill:", survivor.ask("GET", "/api/v1/rules/backfills"))
                return node
    raise AssertionError("no repair was seen running")
