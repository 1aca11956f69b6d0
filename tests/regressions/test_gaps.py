"""Rules trusted samples that an outage had left incomplete, and a moment of contact made the nodes forget the outage."""

import json
import signal
import socket
import socketserver
import threading
import time
from contextlib import ExitStack, suppress

import pytest
from alerts import Receiver, serving
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, join_as_query_node, status
from outages import (
    ACTIVE,
    ANNOTATION,
    PATIENCE,
    accepts_calls,
    exposition,
    job,
    kill,
    node_id,
    notifications,
    repeating,
    revive,
    rules_of,
    start,
    wait_for_evaluations,
)
from samples import compressed, metric, now, push_document, query, series, total, write
from servers import eventually, free_port

TARGETS = 12
HEARTBEAT = {"alert": "Heartbeat", "expr": "vector(1)"}


@pytest.fixture
def receiver():
    with serving(Receiver()) as started:
        yield started


def rule_file(*groups):
    return json.dumps({"groups": [{"name": f"g{at}", "rules": rules} for at, rules in enumerate(groups)]})


def notified(receiver, state):
    return sorted(alert["labels"]["alertname"] for alert in notifications(receiver) if alert["status"] == state)


class Sender:
    """Like Prometheus, it repeats a batch until that is accepted, and only then sends the samples that have queued up."""

    def __init__(self, node, hosts):
        self.node = node
        self.hosts = list(hosts)
        self.queued = []
        self.batch = []
        self.accepted = 0
        self.refused_at = 0

    def send(self):
        self.queued.append(now())
        if not self.batch:
            self.batch, self.queued = self.queued, []
        if self.node.write(compressed(*(series("up", self.batch, job="edge", instance=host) for host in self.hosts)))[0] == 204:
            self.batch = []
            self.accepted += 1
        else:
            self.refused_at = now()


def test_a_restarted_node_fires_no_pending_alert_on_an_old_sample_and_says_so(group, pharos):
    (group.folder / "rules.yml").write_text(rule_file([{"alert": "Fault", "expr": "fault == 1", "for": "15s"}]))
    node = group.pharos(pharos, config=f"global: {{evaluation_interval: 500ms}}\nrule_files: [{group.folder}/rules.yml]").ready()

    def states():
        return {alert["labels"]["instance"]: alert["state"] for alert in rules_of(node)["Fault"]["alerts"]}

    write(node, *(series("fault", [now()], instance=name) for name in ["ends", "lasts"]))
    eventually("the alerts are pending", lambda: len(states()) == 2, PATIENCE)
    node.kill()
    # A shorter gap holds back no page.
    time.sleep(21)
    revive([node])
    wait_for_evaluations(node, "Fault", 2)
    assert states() == {"ends": "pending", "lasts": "pending"}
    rule = rules_of(node)["Fault"]
    assert (rule["health"], rule["inputHealth"]) == ("ok", "held")
    assert "has no current sample: Pharos could not store all samples from" in rule["warnings"][0]

    write(node, series("fault", [now()], 0.0, instance="ends"), series("fault", [now()], instance="lasts"))
    eventually("the current samples decide", lambda: states() == {"lasts": "firing"}, PATIENCE)
    assert "inputHealth" not in rules_of(node)["Fault"]


def stall_uploads(node, connections):
    """Fills the memory for the request bodies of a node with 256 MB."""
    for _ in range(80):
        upload = connections.enter_context(socket.create_connection(("127.0.0.1", node.port)))
        with suppress(ConnectionError):
            upload.sendall(b"POST /api/v1/write HTTP/1.1\r\nHost: localhost\r\nContent-Length: 262145\r\n\r\n" + bytes(262144))


@pytest.mark.parametrize("role", ["storage", "query"])
def test_pushes_that_are_refused_for_lack_of_capacity_page_nobody(group, pharos, role):
    """The hosts of a sender that got 503 counted as absent."""
    # The range must outlast a slow push and the report of a query node, which takes up to two checks of two seconds.
    absent = [{"alert": name, "expr": f"absent_over_time(up{{instance='{name}'}}[12s])"} for name in ["Goes", "Stays"]]
    (group.folder / "rules.yml").write_text(rule_file([{"alert": "Heartbeat", "expr": "vector(1)"}, *absent]))
    config = f"global: {{evaluation_interval: 500ms}}\nrule_files: [{group.folder}/rules.yml]"
    [node] = cluster(group, pharos, 1, "--memory.limit=256MB", config=config)
    receiving = join_as_query_node(group, pharos, node, "--memory.limit=256MB", config=config) if role == "query" else node

    def firing():
        return [name for name, rule in rules_of(node).items() if rule["alerts"]]

    # The other hosts make a request too large for the memory that the uploads leave.
    sender = Sender(receiving, ["Goes", "Stays", *(f"{number:0200}" for number in range(2000))])
    with repeating(sender.send, 0.5):
        eventually("the hosts are present", lambda: total(node, "count(up)") == len(sender.hosts) and firing() == ["Heartbeat"], PATIENCE)
        with ExitStack() as connections:
            stalled_after = set()

            def are_ranges_empty():
                # A push that was in flight while the uploads arrived has left room for the next one.
                if sender.accepted not in stalled_after:
                    stalled_after.add(sender.accepted)
                    stall_uploads(receiving, connections)
                return not query(node, "last_over_time(up[14s])")

            eventually("the ranges are empty", are_ranges_empty, PATIENCE)
            assert sender.refused_at
            wait_for_evaluations(node, "Stays", 2)
            assert firing() == ["Heartbeat"]
            assert "has no current sample: Pharos delayed pushes" in rules_of(node)["Stays"]["warnings"][0]

        # A host whose last sample is from before a refusal would rightly be held for two minutes.
        eventually("the sender has caught up", lambda: total(node, "timestamp(up{instance='Goes'})") * 1000 > sender.refused_at, PATIENCE)
        eventually("the hold ends", lambda: "inputHealth" not in rules_of(node)["Goes"], PATIENCE)
        sender.hosts = [host for host in sender.hosts if host != "Goes"]
        eventually("the silent host pages", lambda: firing() == ["Heartbeat", "Goes"], PATIENCE)


@pytest.mark.long
def test_the_refused_pushes_of_one_sender_do_not_hide_the_death_of_another(group, pharos):
    """The alert waited for five minutes, which each restart began again."""
    (group.folder / "rules.yml").write_text(rule_file([{"alert": "Dead", "expr": "absent_over_time(heartbeat{site='eu'}[10s])"}]))
    config = f"global: {{evaluation_interval: 1s}}\nrule_files: [{group.folder}/rules.yml]"
    [node] = cluster(group, pharos, 1, "--memory.limit=256MB", config=config)
    push_document(node, "limits.yml", json.dumps({"default": {"source_label": "site"}}))
    sites = ["eu", "us"]
    large = Sender(node, [f"{number:0200}" for number in range(2000)])

    def refuse():
        with ExitStack() as connections:
            stall_uploads(node, connections)
            large.batch = []
            large.send()

    with repeating(lambda: node.write(compressed(*(series("heartbeat", [now()], site=site) for site in sites))), 1), repeating(refuse, 5):
        eventually("pushes are refused", lambda: large.refused_at and total(node, "heartbeat") == 2, PATIENCE)
        eventually("no site is absent", lambda: not rules_of(node)["Dead"]["alerts"], PATIENCE)
        sites.remove("eu")
        eventually("the dead site pages", lambda: rules_of(node)["Dead"]["alerts"], 70)


@pytest.mark.long
def test_a_ratio_of_a_scraped_and_a_pushed_series_does_not_page_after_an_outage(group, pharos, mock):
    """Only the sender fills its hole, but a thin range was taken to cancel out in every ratio."""
    skew = {"alert": "Skew", "expr": "abs(sum(rate(requests_total[20s])) / sum(rate(balancer_total[20s])) - 1) > 0.4"}
    (group.folder / "rules.yml").write_text(rule_file([skew]))
    scraped = job("app", mock(lambda _: exposition(f"requests_total {now()}\n")), 1)
    timing = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config = json.dumps({"global": timing, "scrape_configs": [scraped], "rule_files": [f"{group.folder}/rules.yml"]})
    node = group.pharos(pharos, config=config).ready()
    queued = []

    def push():
        queued.append(now())
        with suppress(OSError):
            if node.write(compressed(*(series("balancer_total", [at], float(at)) for at in queued)))[0] == 204:
                queued.clear()

    def have_ranges_filled():
        return total(node, "count(rate(requests_total[20s]) > 950) + count(rate(balancer_total[20s]) > 950)") == 2

    with repeating(push, 1):
        eventually("the ranges have filled", have_ranges_filled, PATIENCE)
        eventually("the alerts of the start are over", lambda: not query(node, "ALERTS"), PATIENCE)
        stopped_at = now()
        node.kill()
        time.sleep(25)
        revive([node])
        eventually("the ranges have filled again", have_ranges_filled, PATIENCE)
        assert query(node, f"count_over_time(ALERTS[{now() - stopped_at}ms])") == []


@pytest.mark.long
@pytest.mark.parametrize("uptime", [1.5, 5])
def test_a_node_in_a_crash_loop_silences_no_alert_and_keeps_no_heartbeat_going(group, pharos, mock, receiver, uptime):
    code = [200]
    rules = rule_file([HEARTBEAT], [{"alert": "Down", "expr": "up == 0"}])
    nodes = start(group, pharos, receiver, [job("app", mock(lambda _: Response(code[0])), 1)], rules, interval="10s", repeat="2s")
    # Of two nodes without a leader, the one with the lower ID is expected to evaluate.
    looping, survivor, dead = sorted(nodes, key=lambda node: node_id(status(nodes[0]), node))
    eventually("the heartbeat is repeated", lambda: len(receiver.notified("Heartbeat", "firing")) > 1, PATIENCE)
    eventually("the target is scraped", lambda: total(survivor, "up") == 1, PATIENCE)

    def crash():
        looping.start()
        eventually("the node accepts calls", lambda: accepts_calls(looping))
        time.sleep(uptime)
        looping.kill()

    kill([looping, dead])
    code[0] = 503
    with repeating(crash, 5):
        eventually("the outage is reported", lambda: receiver.notified("PharosNodeMissing", "firing"), 1.5 * PATIENCE)
        heartbeats = len(receiver.notified("Heartbeat", "firing"))
        eventually("the target is notified", lambda: receiver.notified("Down", "firing"), 1.5 * PATIENCE)
        time.sleep(30)
        assert len(receiver.notified("Heartbeat", "firing")) == heartbeats
        assert not receiver.notified("PharosNodeMissing", "resolved")
        assert notified(receiver, "resolved") == []

    revive([looping])
    eventually("the heartbeat resumes", lambda: len(receiver.notified("Heartbeat", "firing")) > heartbeats, PATIENCE)


@pytest.mark.long
def test_a_survivor_that_stalls_does_not_report_the_outage_as_resolved(group, pharos, receiver):
    survivor, *dead = start(group, pharos, receiver, [], rule_file([HEARTBEAT]), repeat="2s")
    kill(dead)
    eventually("the outage is reported", lambda: receiver.notified("PharosNodeMissing", "firing"), PATIENCE)

    survivor.process.send_signal(signal.SIGSTOP)
    time.sleep(15)
    reports = len(receiver.notified("PharosNodeMissing", "firing"))
    survivor.process.send_signal(signal.SIGCONT)

    eventually("it is reported again", lambda: len(receiver.notified("PharosNodeMissing", "firing")) > reports + 2 * len(dead), PATIENCE)
    assert not receiver.notified("PharosNodeMissing", "resolved")


@pytest.mark.long
def test_alerts_that_ended_in_an_outage_do_not_fire_after_it(group, pharos, mock, receiver):
    broken = {f"/{at}" for at in range(TARGETS)}
    targets = {**job("app", mock(lambda it: Response(503 if it.path in broken else 200)), TARGETS), "scrape_interval": "20s"}
    direct = {"alert": "Down", "expr": "up == 0", "for": "50s"}
    chain = [{"record": "instance:up", "expr": "max by (instance) (up)"}, {**direct, "alert": "RecordedDown", "expr": "instance:up == 0"}]
    survivor, *dead = start(group, pharos, receiver, [targets], rule_file([direct], chain))
    eventually("the alerts are pending", lambda: total(survivor, "ALERTS{alertstate='pending'}") == 2 * TARGETS, PATIENCE)

    kill(dead)
    broken.intersection_update({"/0"})
    time.sleep(55)
    revive(dead)
    eventually("only one target has alerts", lambda: total(survivor, "ALERTS") == total(survivor, "ALERTS{alertstate='firing'}") == 2, 200)
    eventually("that target is notified", lambda: len(notifications(receiver)) >= 2, PATIENCE)
    assert {(it["labels"]["instance"], it["status"]) for it in notifications(receiver)} == {("0", "firing")}


@pytest.mark.long
def test_a_sender_that_a_partial_outage_blocks_is_not_absent_but_a_silent_one_is(group, pharos, receiver):
    hosts = [f"host{at}" for at in range(TARGETS)]
    groups = [[{"alert": "Absent", "expr": f"absent_over_time(up{{job='edge', instance='{host}'}}[30s])", "for": "6s"}] for host in hosts]
    nodes = start(group, pharos, receiver, [], rule_file(*groups), size=6, partitions=8)
    cluster = status(nodes[0])
    lost = [replica["node"] for replica in cluster["partitions"][0]["replicas"][:2]]
    dead = [node for node in nodes if node_id(cluster, node) in lost]
    sender = Sender(next(node for node in nodes if node not in dead), [f"host{at}" for at in range(60)])

    with repeating(sender.send, 1):
        eventually("the hosts are known", lambda: total(sender.node, "up") == 60 and total(sender.node, "ALERTS") == 0, PATIENCE)
        eventually("earlier alerts are over", lambda: len(notified(receiver, "resolved")) == len(notified(receiver, "firing")), PATIENCE)
        receiver.requests.clear()
        kill(dead)
        time.sleep(60)
        assert sender.batch, "the sender is blocked"
        assert notifications(receiver) == []

        revive(dead)
        eventually("the sender has caught up", lambda: not sender.batch and len(sender.queued) < 2, PATIENCE)
        time.sleep(10)
        assert notifications(receiver) == []
        sender.hosts.remove("host0")
        eventually("the silent host is notified", lambda: notifications(receiver), 60)
        assert [it["labels"]["instance"] for it in notifications(receiver)] == ["host0"]


@pytest.mark.long
def test_returning_nodes_resolve_no_alert_while_its_range_fills(group, pharos, mock, receiver):
    counter = mock(lambda _: exposition(f"errors_total {time.monotonic() * 10}\n"))
    groups = [[{"alert": f"Errors{at}", "expr": "rate(errors_total[70s]) > 8"}] for at in range(TARGETS)]
    chain = [{"record": "errors:rate", "expr": "rate(errors_total[70s])"}, {"alert": "RecordedErrors", "expr": "errors:rate > 8"}]
    survivor, *dead = start(group, pharos, receiver, [job("app", counter, 1)], rule_file(*groups, chain), partitions=6)
    eventually("the alerts fire", lambda: len(notified(receiver, "firing")) == TARGETS + 1, PATIENCE)

    kill(dead)
    time.sleep(70)
    revive(dead)
    # No node that has seen the outage is left to remember it.
    time.sleep(10)
    kill([survivor])
    revive([survivor])
    eventually("the range has filled", lambda: total(dead[0], "errors:rate") > 9, PATIENCE)
    wait_for_evaluations(dead[0], "RecordedErrors", 2)
    assert notified(receiver, "resolved") == []


@pytest.mark.long
def test_an_outage_is_not_reported_again_after_it_has_ended(group, pharos, receiver):
    survivor, *hanging = start(group, pharos, receiver, [], rule_file([{"alert": "Never", "expr": "never"}]))
    sender = Sender(survivor, [f"host{at}" for at in range(TARGETS)])
    with repeating(sender.send, 1):
        for node in hanging:
            node.process.send_signal(signal.SIGSTOP)
        time.sleep(75)
        # A load balancer takes the sender elsewhere, so that no later write of the survivor succeeds.
        sender.node = hanging[0]
        time.sleep(5)
        for node in hanging:
            node.process.send_signal(signal.SIGCONT)
        eventually("the outage is over", lambda: receiver.notified("PharosNodeMissing", "resolved"), PATIENCE)
    assert receiver.notified("PharosIngestionStalled", "firing") == []


@pytest.mark.long
def test_a_restarted_survivor_still_inhibits_and_shows_why_a_target_is_down(group, pharos, mock, receiver):
    code = [200]
    jobs = [job("app", mock(lambda _: Response(code[0])), 1)]
    rules = [{"alert": "Maintenance", "expr": "vector(1)"}, *({"alert": name, "expr": "up == 0"} for name in ["Inhibited", "Down"])]
    inhibitions = [{"source_matchers": ["alertname=Maintenance"], "target_matchers": ["alertname=Inhibited"]}]
    nodes = start(group, pharos, receiver, jobs, rule_file(rules), inhibitions=inhibitions)
    eventually("the maintenance is notified", lambda: receiver.notified("Maintenance", "firing"), PATIENCE)
    eventually("the target is scraped", lambda: total(nodes[0], "up") == 1, PATIENCE)
    wait_for_evaluations(nodes[0], "Down", 2)

    kill(nodes)
    revive(nodes[:1])
    code[0] = 503
    eventually("the target is notified", lambda: receiver.notified("Down", "firing"), PATIENCE)
    wait_for_evaluations(nodes[0], "Down", 2)
    assert notified(receiver, "firing") == ["Down", "Maintenance"]
    assert "503" in receiver.notified("Down", "firing")[0]["annotations"][ANNOTATION]
    (target,) = nodes[0].data("/api/v1/targets")["activeTargets"]
    assert target["health"] == "down" and "503" in target["lastError"]


class Hog(socketserver.ThreadingTCPServer):
    """Once it is active, it sends more than the memory for bodies of a node with 256 MB, and then stalls."""

    daemon_threads = True

    def __init__(self):
        super().__init__(("127.0.0.1", free_port()), _HogHandler)
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.is_active = threading.Event()


class _HogHandler(socketserver.BaseRequestHandler):
    server: Hog

    def handle(self):
        self.server.is_active.wait(PATIENCE)
        with suppress(OSError):
            self.request.sendall(b"HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nContent-Length: 50000000\r\n\r\n")
            piece = b"#" * (1 << 20)
            for _ in range(30):
                self.request.sendall(piece)
            while self.request.recv(1 << 16):
                pass


def start_starving(group, pharos, mock, receiver, hog, code=(200,), more_rules=()):
    """Starts three nodes whose victims the `hog` can starve. Another target responds with the status in `code`."""
    body = ("#" * 1023 + "\n") * (3 << 10) + "feature 1\n"
    jobs = [
        {**job("victim", mock(lambda _: exposition(body)), 4), "scrape_interval": "10s"},
        {**job("hog", hog, 15), "scrape_interval": "30s", "scrape_timeout": "30s", "body_size_limit": "1GB"},
        job("app", mock(lambda _: Response(code[0])), 1),
    ]
    groups = [{"name": f"g{at}", "interval": "1s", "rules": [{"alert": f"Down{at}", "expr": "up{job!='hog'} == 0"}]} for at in range(6)]
    groups += [{"name": "more", "interval": "1s", "rules": more_rules}] if more_rules else []
    nodes = start(group, pharos, receiver, jobs, json.dumps({"groups": groups}), more_flags=["--memory.limit=256MB"])
    eventually("the targets are up", lambda: total(nodes[0], "up{job!='hog'}") == 5, PATIENCE)
    return nodes


def victim_errors(node):
    return {it["lastError"] for it in node.data("/api/v1/targets")["activeTargets"] if it["scrapePool"] == "victim"}


@pytest.mark.long
def test_no_node_pages_for_a_scrape_that_another_has_no_memory_for(group, pharos, mock, receiver):
    """Rules learned of the cause a few seconds after they had read `up`."""
    with serving(Hog()) as hog:
        node, *_ = start_starving(group, pharos, mock, receiver, hog)
        hog.is_active.set()
        errors = set()

        def have_starved():
            errors.update(victim_errors(node))
            return total(node, "count(min_over_time(up{job='victim'}[5m]) == 0)") == 4

        eventually("all have starved", have_starved, PATIENCE)
        for at in range(6):
            wait_for_evaluations(node, f"Down{at}", 2)
        assert query(node, "count_over_time(ALERTS[5m])") == [], errors
        assert notifications(receiver) == []


@pytest.mark.long
@pytest.mark.parametrize("starves_at_once", [False, True])
def test_an_emergency_evaluation_pages_for_no_scrape_that_it_has_no_memory_for(group, pharos, mock, receiver, starves_at_once):
    """The series of a target whose first scrape had starved were taken to have ended."""
    code = [200]
    absent = [{"alert": "Absent", "expr": f"absent(feature{{job='victim', instance='{at}'}})"} for at in range(4)]
    with serving(Hog()) as hog:
        survivor, *dead = start_starving(group, pharos, mock, receiver, hog, code, absent)
        wait_for_evaluations(survivor, "Absent", 2)
        eventually("earlier alerts are over", lambda: len(notified(receiver, "resolved")) == len(notified(receiver, "firing")), PATIENCE)
        receiver.requests.clear()
        kill(dead)
        if starves_at_once:
            hog.is_active.set()
        eventually("the evaluation runs", lambda: metric(survivor, ACTIVE) == 1, PATIENCE)
        hog.is_active.set()
        eventually("a target has starved", lambda: any("waiting for the memory" in it for it in victim_errors(survivor)), PATIENCE)
        wait_for_evaluations(survivor, "Down0", 2)
        code[0] = 503
        eventually("the true fault is notified", lambda: "app" in {it["labels"]["job"] for it in notifications(receiver)}, PATIENCE)
        assert {it["labels"]["job"] for it in notifications(receiver)} == {"app"}
