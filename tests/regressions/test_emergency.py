"""Without a quorum, no rule over all targets fired any more."""

import json
import os
import time
from contextlib import ExitStack

import pytest
from alerts import Receiver, from_now, serving, webhook
from mocks import Response, mock_fixture  # noqa: F401
from nodes import log_of, status, store_of
from outages import (
    ACTIVE,
    ANNOTATION,
    DELAY_MAX,
    PATIENCE,
    Relay,
    exposition,
    job,
    kill,
    notifications,
    notified_at,
    revive,
    rules_of,
    start,
    wait_for_evaluations,
)
from samples import compressed, now, push_document, query, series, total, write
from servers import eventually

# Only the long run has the machine to itself, so only it measures delays.
IS_TIMED = bool(os.environ.get("PHAROS_LONG_TESTS"))
TARGETS = 12
RECORDED = [{"record": "job:fault:sum", "expr": "sum by (job) (fault)"}]
ALERTS = [
    {"alert": "Heartbeat", "expr": "count(up{job='app'}) > 0"},
    {"alert": "Fault", "expr": "fault == 1", "annotations": {"summary": "{{ $labels.instance }} is broken"}},
    {"alert": "AllBroken", "expr": f"job:fault:sum == {TARGETS}", "for": "2s"},
    {"alert": "Slow", "expr": "max(fault) == 1", "for": "1h"},
    # This also matches a pushed series, which must not keep the scraped one from firing.
    {"alert": "Down", "expr": "up{job!='app'} == 0"},
    # This would fire after the first emergency scrape, and after the first scrape of a returning leader.
    {"alert": "FewSamples", "expr": "count_over_time(fault[10s]) == 1 and fault == 1"},
    {"alert": "Silenced", "expr": "max(fault) == 1"},
    # This is the same fault on the healthy cluster.
    {"alert": "Baseline", "expr": "baseline == 1"},
]
EXPECTED = ["AllBroken", "Down", *["Fault"] * TARGETS, "Heartbeat"]
# The fault arms these rules, and missing data would then make each of them fire.
TRAPS = {
    "TooFewTargets": f"count(up{{job='app'}}) < {TARGETS}",
    "TooFewWithAgents": f"count(last_over_time(up[10s])) < {TARGETS + 2}",
    "NoTargets": "absent(up{job='app'})",
    "NothingPushed": "absent_over_time(pushed[10s])",
    "NeverPushed": "absent(first_pushed_in_the_outage)",
    "PushIsLate": "time() - timestamp(pushed) > 10",
    "Vanished": "only_while_healthy and armed == 1",
}


class Scenario:
    def __init__(self, group, pharos, mock, receiver, **cluster):
        self.receiver = receiver
        self.fault = self.armed = self.baseline = 0
        traps = [{"alert": name, "expr": f"({expression}) and on () max(armed) == 1"} for name, expression in TRAPS.items()]
        groups = [{"name": name, "rules": rules} for name, rules in [("recorded", RECORDED), ("alerts", ALERTS), ("traps", traps)]]
        jobs = [job("app", mock(self.respond), TARGETS), job("other", mock(lambda _: Response(503 if self.fault else 200)), 1)]
        self.nodes = start(group, pharos, receiver, jobs, json.dumps({"groups": groups}), **cluster)
        matchers = [{"name": "alertname", "value": "Silenced", "isRegex": False}]
        silence = {"matchers": matchers, "startsAt": from_now(0), "endsAt": from_now(3600), "createdBy": "test", "comment": "test"}
        request = ("POST", "/api/v2/silences", json.dumps(silence).encode(), {"Content-Type": "application/json"})
        eventually("the silence is created", lambda: self.nodes[0].ask(*request)[0] == 200, PATIENCE)
        eventually("all targets are scraped", lambda: total(self.nodes[0], "count(fault) + count(job:fault:sum)") == TARGETS + 1, PATIENCE)
        eventually("the heartbeat is notified", lambda: receiver.notified("Heartbeat", "firing"), PATIENCE)
        write(self.nodes[0], series("pushed", [now()]), series("up", [now()], job="agent"))
        wait_for_evaluations(self.nodes[0], "Heartbeat", 1)

    def respond(self, _):
        values = f"fault {self.fault}\narmed {self.armed}\nbaseline {self.baseline}\n"
        return exposition(values + ("" if self.fault else "only_while_healthy 1\n"))

    def notified(self, state):
        names = (alert["labels"]["alertname"] for alert in notifications(self.receiver) if alert["status"] == state)
        return sorted(name for name in names if name != "Baseline")

    def delay_of(self, name, since):
        """Returns after how many seconds the alert had been notified for all targets."""
        eventually(f"{name} is notified", lambda: len(notified_at(self.receiver, name)) == TARGETS, PATIENCE)
        return max(notified_at(self.receiver, name).values()) - since

    def kill_and_break_targets(self, dead):
        """Waits for the alerts, and compares their delay with that on the healthy cluster."""
        healthy = None
        if IS_TIMED:
            self.baseline = 1
            healthy = self.delay_of("Baseline", time.time())
        killed_at = kill(dead) / 1000
        self.break_targets()
        self.wait_for_alerts()
        delay = self.delay_of("Fault", killed_at)
        print(f"notified after {delay:.1f} s, and after {healthy} s on the healthy cluster")
        assert healthy is None or delay <= healthy + DELAY_MAX

    def break_targets(self):
        self.fault = 1
        self.armed = 1

    def wait_for_alerts(self):
        eventually("the fault is notified", lambda: len(self.notified("firing")) >= len(EXPECTED), PATIENCE)
        assert self.notified("firing") == EXPECTED

    def end_outage(self, dead):
        """The traps are disarmed first, because no sender catches up in these tests."""
        survivor = next(node for node in self.nodes if node not in dead)
        self.armed = 0
        revive(dead)
        firing = "ALERTS{alertstate='firing', alertname!~'Baseline|Silenced'}"
        eventually("the leaders have the alerts", lambda: total(survivor, firing) == len(EXPECTED), PATIENCE)
        wait_for_evaluations(survivor, "Fault", 2)
        assert (self.notified("firing"), self.notified("resolved")) == (EXPECTED, [])


@pytest.fixture
def receiver():
    with serving(Receiver()) as started:
        yield started


def test_the_last_of_three_nodes_notifies_a_new_fault_and_nothing_else(group, pharos, mock, receiver):
    scenario = Scenario(group, pharos, mock, receiver)
    survivor, *dead = scenario.nodes
    scenario.kill_and_break_targets(dead)
    in_outage = now()
    alert = receiver.notified("Fault", "firing")[0]
    assert set(alert["labels"]) == {"alertname", "job", "instance"}
    assert set(alert["annotations"]) == {"summary", ANNOTATION}
    assert survivor.write(compressed(series("first_pushed_in_the_outage", [now()])))[0] == 503

    left_out = {"TooFewWithAgents", "NothingPushed", "NeverPushed", "PushIsLate", "Down"}
    eventually("the gap has passed", lambda: survivor.metric("pharos_emergency_unevaluated_rules") == len(left_out), PATIENCE)
    for path in ["/api/v1/rules", "/api/v1/alerts"]:
        assert "emergency" in json.loads(survivor.ask("GET", path)[1])["warnings"][0]
    rules = rules_of(survivor)
    assert {name for name, rule in rules.items() if "not evaluated" in rule.get("lastError", "")} == left_out
    assert rules["Silenced"]["state"] == "firing"

    scenario.end_outage(dead)
    assert rules_of(survivor)["Slow"]["alerts"][0]["activeAt"] == rules["Slow"]["alerts"][0]["activeAt"]
    assert query(survivor, "fault[5s]", in_outage) == [], "nothing is written back"
    assert survivor.metric(ACTIVE) == 0


@pytest.mark.long
def test_four_of_six_nodes_notify_a_new_fault_without_the_bucket(group, pharos, mock, receiver):
    scenario = Scenario(group, pharos, mock, receiver, size=6, partitions=8)
    cluster = status(scenario.nodes[0])
    by_id = {
        it["id"]: node for it in cluster["nodes"] for node in scenario.nodes if f"--cluster.advertise-address={it['peer']}" in node.command
    }
    dead = [by_id[replica["node"]] for replica in cluster["partitions"][0]["replicas"][:2]]
    store = store_of(group)
    hidden = store.rename(store.with_name("hidden"))
    store.touch()
    scenario.kill_and_break_targets(dead)
    assert sum(node.metric(ACTIVE) for node in scenario.nodes) == 1

    store.unlink()
    hidden.rename(store)
    scenario.end_outage(dead)
    eventually("the handover is over", lambda: not any(node.metric("pharos_emergency_alerts") for node in scenario.nodes), PATIENCE)
    wait_for_evaluations(dead[0], "Fault", 2)
    assert scenario.notified("resolved") == []
    scenario.fault = 0
    eventually("the alerts are resolved", lambda: scenario.notified("resolved") == [it for it in EXPECTED if it != "Heartbeat"], PATIENCE)
    assert scenario.notified("firing") == EXPECTED


@pytest.mark.long
def test_the_heartbeat_is_neither_repeated_nor_sent_to_an_external_alertmanager(group, pharos, mock, receiver):
    external = mock(lambda _: Response(200))

    def posted(name):
        return [alert for it in list(external.requests) for alert in json.loads(it.body) if alert["labels"]["alertname"] == name]

    def heartbeats():
        return len(receiver.notified("Heartbeat", "firing")), len(posted("Heartbeat"))

    scenario = Scenario(group, pharos, mock, receiver, repeat="2s", external=[external.address])
    eventually("the heartbeat is repeated and posted", lambda: heartbeats()[0] > 1 and posted("Heartbeat"), PATIENCE)
    kill(scenario.nodes[1:])
    scenario.break_targets()
    eventually("the fault is posted", lambda: len(posted("Fault")) >= TARGETS, PATIENCE)
    eventually("the outage is reported", lambda: receiver.notified("PharosNodeMissing", "firing"), PATIENCE)
    wait_for_evaluations(scenario.nodes[0], "Fault", 2)
    before = heartbeats()
    assert all(ANNOTATION in alert["annotations"] for alert in posted("Fault"))
    eventually("the resend delay has passed", lambda: len(posted("Fault")) >= 2 * TARGETS, PATIENCE)
    assert heartbeats() == before
    assert len(receiver.notified("Fault", "firing")) == TARGETS


@pytest.mark.long
def test_a_node_that_is_cut_off_evaluates_only_once_the_others_are_dead(group, pharos, mock, receiver):
    with ExitStack() as stack:
        relays = []

        def advertise(address):
            relays.append(stack.enter_context(serving(Relay(address))))
            return relays[-1].address

        scenario = Scenario(group, pharos, mock, receiver, advertise=advertise)
        alone, *others = scenario.nodes
        for relay, blocked in zip(relays, [others, [alone], [alone]]):
            relay.blocked = blocked
        # That alert takes 20 seconds, and an evaluation would start after 8.
        eventually("the nodes are missed", lambda: receiver.notified("PharosNodeMissing", "firing"), PATIENCE)
        wait_for_evaluations(others[0], "Fault", 5)
        assert "starting an emergency evaluation" not in log_of(alone)
        assert scenario.notified("firing") == ["Heartbeat"]

        kill(others)
        scenario.break_targets()
        scenario.wait_for_alerts()


@pytest.mark.long
def test_a_tenant_is_notified_by_a_survivor_that_has_restarted(group, pharos, mock, receiver):
    exposed = {"fault": 0}
    scraped = job("app", mock(lambda _: exposition(f"fault {exposed['fault']}\n")), 1)
    scraped["static_configs"][0]["labels"]["__tenant_id__"] = "a"
    nodes = start(group, pharos, receiver, [scraped], "groups: []")
    limits = {"ruler_min_rule_evaluation_interval": "1s", "alertmanager_receivers_firewall_block_private_addresses": False}
    push_document(nodes[0], "limits.yml", json.dumps({"default": limits}))
    uploads = {
        "/mimir/api/v1/alerts": {"alertmanager_config": webhook(receiver, group_by=["..."])},
        "/mimir/prometheus/config/v1/rules/n": {"name": "g", "interval": "2s", "query_offset": "4s", "rules": ALERTS[:2]},
    }
    for path, body in uploads.items():
        eventually(path, lambda: nodes[0].ask("POST", path, json.dumps(body).encode(), {"X-Scope-OrgID": "a"})[0] in (201, 202), PATIENCE)
    eventually("the heartbeat is notified", lambda: receiver.notified("Heartbeat", "firing"), PATIENCE)
    kill(nodes)
    revive(nodes[:1])
    exposed["fault"] = 1
    eventually("the fault is notified", lambda: receiver.notified("Fault", "firing"), PATIENCE)
    assert ANNOTATION in receiver.notified("Fault", "firing")[0]["annotations"]
