"""Through an outage of ten intervals, a cluster sends the same notifications as a Prometheus and an Alertmanager that have none."""

import itertools
import json
import signal
import threading
import time
from contextlib import contextmanager

import pytest
from alerts import Receiver, serving, webhook
from mocks import ListedStore, Response, mock_fixture  # noqa: F401
from nodes import status
from outages import DELAY_MAX, accepts_calls, exposition, job, kill, node_id, notifications, notified_at, repeating, revive, start
from samples import total, url
from servers import eventually

TARGETS = 12
HOSTS = 60
INHIBITIONS = [{"source_matchers": ["alertname=Maintenance"], "target_matchers": ["alertname=Inhibited"]}]
ERRORS = [f"Errors{at}" for at in range(6)]
ALWAYS_FIRING = {"Heartbeat", "Maintenance", "RecordedErrors", *ERRORS}
REPEAT = "10s"
# The longest hold after an outage.
HOLD_MAX = 300


def rule_file(interval):
    """The alerts that are alike have groups of their own, so that all partitions have some."""
    rate = f"rate(errors_total[{4 * interval}s])"
    pending = {"for": f"{4 * interval}s"}
    groups = [
        [{"alert": "Heartbeat", "expr": "vector(1)"}],
        [{"alert": "Maintenance", "expr": "vector(1)"}],
        [{"alert": name, "expr": "up{job='dying'} == 0"} for name in ["Down", "Inhibited"]],
        [{"alert": "Recovered", "expr": "up{job='recovering'} == 0", **pending}],
        [{"alert": "RecoveredLately", "expr": "last_over_time(up{job='recovering'}[1h]) == 0", **pending}],
        [{"record": "errors:rate", "expr": rate}, {"alert": "RecordedErrors", "expr": "errors:rate > 7"}],
        [{"alert": "FewTargets", "expr": f"count(up{{job='recovering'}}) < {TARGETS}"}],
        [{"alert": "FewErrors", "expr": f"{rate} < 7"}],
        *([{"alert": name, "expr": f"{rate} > 7"}] for name in ERRORS),
        *([{"alert": "Absent", "expr": f"absent_over_time(alive{{job='edge', instance='{at}'}}[{3 * interval}s])"}] for at in range(10)),
    ]
    return json.dumps({"groups": [{"name": f"g{at}", "rules": rules} for at, rules in enumerate(groups)]})


class Targets:
    def __init__(self):
        self.failing = set()
        self.silent_hosts = set()

    def counter(self, _):
        return exposition(f"errors_total {time.monotonic() * 10}\n")

    def dying(self, _):
        return Response(503 if "dying" in self.failing else 200)

    def recovering(self, _):
        return Response(503 if "recovering" in self.failing else 200)

    def edge(self, request):
        return exposition("" if request.path in self.silent_hosts else "alive 1\n")


class LimitedStore(ListedStore):
    """Like R2, it accepts one write a second to each key."""

    def __init__(self):
        super().__init__()
        self.written_at = {}
        self.lock = threading.Lock()

    def __call__(self, request):
        with self.lock:
            if request.method == "PUT":
                if time.monotonic() < self.written_at.get(request.path, 0) + 1:
                    return Response(429)
                self.written_at[request.path] = time.monotonic()
            return super().__call__(request)


# Each outage gets the nodes, of which the first must survive.


@contextmanager
def two_die(nodes):
    kill(nodes[1:])
    yield
    revive(nodes[1:])


@contextmanager
def survivor_restarts(nodes):
    with two_die(nodes):
        time.sleep(40)
        kill(nodes[:1])
        revive(nodes[:1])
        yield


@contextmanager
def crash_loop(nodes):
    def crash():
        nodes[1].start()
        eventually("the node accepts calls", lambda: accepts_calls(nodes[1]))
        time.sleep(1)
        nodes[1].kill()

    with two_die(nodes), repeating(crash, 5):
        yield


@contextmanager
def two_hang(nodes):
    for node in nodes[1:]:
        node.process.send_signal(signal.SIGSTOP)
    yield
    for node in nodes[1:]:
        node.process.send_signal(signal.SIGCONT)


@contextmanager
def two_of_six_die(nodes):
    cluster = status(nodes[0])
    others = {node_id(cluster, node): node for node in nodes[1:]}
    replicas = [others[it["node"]] for it in cluster["partitions"][0]["replicas"] if it["node"] in others]
    with two_die([nodes[0], *replicas[:2]]):
        yield


@contextmanager
def two_zones_die(nodes):
    dead = [node for at, node in enumerate(nodes) if at % 3]
    kill(dead)
    yield
    revive(dead)


CLUSTERS = {two_of_six_die: {"size": 6, "partitions": 24}, two_zones_die: {"size": 12, "partitions": 12, "zones": 3}}


def start_reference(group, receiver, jobs, timing):
    routes = webhook(receiver, inhibit_rules=INHIBITIONS, group_by=["..."], repeat_interval=REPEAT)
    flags = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    alertmanager = group.start(["prometheus-alertmanager", *flags, "--cluster.listen-address="], routes).ready()
    alerting = {"alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{alertmanager.port}"]}]}]}
    config = {"global": timing, "alerting": alerting, "scrape_configs": jobs, "rule_files": [f"{group.folder}/rules.yml"]}
    return group.prometheus("prometheus", "--web.enable-remote-write-receiver", config=json.dumps(config)).ready()


def transitions(receiver):
    """The changes of each alert's status, by its name and instance."""
    statuses = {}
    for alert in notifications(receiver):
        statuses.setdefault((alert["labels"]["alertname"], alert["labels"].get("instance")), []).append(alert["status"])
    return {alert: [state for state, _ in itertools.groupby(sent)] for alert, sent in statuses.items()}


def firing(receiver):
    return {name for (name, _), states in transitions(receiver).items() if states[-1] == "firing"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("outage", "interval"),
    [
        *((outage, 15) for outage in [two_die, survivor_restarts, crash_loop, two_hang, two_of_six_die, two_zones_die]),
        *((outage, 60) for outage in [survivor_restarts, two_of_six_die]),
    ],
)
def test_notifications_agree_with_an_undisturbed_prometheus(group, pharos, mock, outage, interval):
    targets = Targets()
    jobs = [job(it.__name__, mock(it), count) for it, count in [(targets.counter, 1), (targets.dying, 1), (targets.recovering, TARGETS)]]
    timing = {"scrape_interval": f"{interval}s", "evaluation_interval": f"{interval}s"}
    patience = HOLD_MAX + 6 * interval

    with serving(Receiver()) as receiver, serving(Receiver()) as reference:
        bucket = mock(LimitedStore()) if outage is two_zones_die else None
        options = {"interval": f"{interval}s", "repeat": REPEAT, "inhibitions": INHIBITIONS, "bucket": bucket}
        nodes = start(group, pharos, receiver, jobs, rule_file(interval), **options, **CLUSTERS.get(outage, {"partitions": 6}))
        prometheus = start_reference(group, reference, jobs, timing)
        urls = [{"url": f"{url(server)}/api/v1/write"} for server in [nodes[0], prometheus]]
        sender = {"global": timing, "scrape_configs": [job("edge", mock(targets.edge), HOSTS)], "remote_write": urls}
        group.prometheus("prometheus", config=json.dumps(sender)).ready()

        for server, notified in [(nodes[0], receiver), (prometheus, reference)]:
            eventually("the range has filled", lambda: total(server, "errors:rate") > 9.5, patience)
            eventually("the alerts of the start are over", lambda: firing(notified) == ALWAYS_FIRING, patience)
        targets.failing = {"recovering"}
        eventually("alerts are pending", lambda: total(nodes[0], "ALERTS{alertstate='pending'}") == 2 * TARGETS, patience)
        receiver.requests.clear()
        reference.requests.clear()

        ends = time.monotonic() + 10 * interval
        targets.failing = set()
        with outage(nodes):
            eventually("the outage is reported", lambda: receiver.notified("PharosNodeMissing", "firing"), patience)
            # The last repeat may have been on its way.
            time.sleep(5)
            heartbeats = len(receiver.notified("Heartbeat", "firing"))
            targets.failing = {"dying"}
            eventually("the target is notified", lambda: all(notified_at(it, "Down") for it in [receiver, reference]), patience)
            time.sleep(max(0, ends - time.monotonic()))
            assert len(receiver.notified("Heartbeat", "firing")) == heartbeats
            assert not receiver.notified("PharosNodeMissing", "resolved")

        eventually("the heartbeat resumes", lambda: len(receiver.notified("Heartbeat", "firing")) > heartbeats, patience)
        eventually("the outage is over", lambda: receiver.notified("PharosNodeMissing", "resolved"), patience)
        # The traps have their chance until the ranges have filled.
        time.sleep(5 * interval)
        targets.failing = set()
        targets.silent_hosts = {"/0"}
        for notified in [receiver, reference]:
            eventually("the silent host is notified", lambda: notified.notified("Absent", "firing"), patience)
            eventually("the target has recovered", lambda: notified.notified("Down", "resolved"), patience)

        delays = {name: round(notified_at(receiver, name)["0"] - notified_at(reference, name)["0"]) for name in ["Down", "Absent"]}
        print(f"notified so many seconds later than by Prometheus: {delays}")
        assert transitions(receiver) == transitions(reference)
        assert {name for name, _ in transitions(reference)} == {*ALWAYS_FIRING, "Down", "Absent"}
        assert not receiver.notified("PharosIngestionStalled", "firing")
        # Scrapes and evaluations have other phases than in Prometheus.
        assert delays["Down"] <= DELAY_MAX + 2 * interval
