"""A cluster whose nodes stop and die behaves as one Prometheus that keeps running. `PHAROS_FAILOVER_SEED` selects the history."""

import itertools
import json
import os
import random
import signal
import time

import pytest
from alerts import config as alertmanager_config
from fleet import Fleet, labels
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, status
from samples import LIFECYCLE, ONE_PARTITION
from servers import eventually

SEED = int(os.environ.get("PHAROS_FAILOVER_SEED", 1))
INTERVAL = 2
# W5 allows 10 s and a scrape. Discovery, scrapes, rules and notification groups also have other phases than in Prometheus.
PROMISED_LAG = 10 + INTERVAL + 5 + 2 * INTERVAL + 1
# A busy machine gets longer. A series that lacks its marker stays for 300 s.
PATIENCE = 90


def live(server, selector='{__name__=~"up|own|relayed|recorded"}'):
    code, body = server.ask("GET", f"/api/v1/query?query={selector}".replace('"', "%22"))
    result = json.loads(body)["data"]["result"] if code == 200 else [{"metric": {}, "value": [0, body]}]
    return {labels(**element["metric"]): element["value"][1] for element in result}


def notified(receiver):
    """Returns the statuses that were sent for each alert, in order."""
    statuses = {}
    for request in list(receiver.requests):
        for alert in json.loads(request.body)["alerts"]:
            statuses.setdefault(labels(**alert["labels"]), []).append(alert["status"])
    return statuses


def transitions(receiver):
    return {alert: [state for state, _ in itertools.groupby(sent)] for alert, sent in notified(receiver).items()}


def firing(receiver):
    return {alert for alert, sent in notified(receiver).items() if sent[-1] == "firing"}


def becomes(observe, expected, until):
    while (found := observe()) != expected and time.monotonic() < until:
        time.sleep(0.5)
    assert found == expected


def write_rules(file, reloads):
    rules = [{"alert": f"Added{number}", "expr": "vector(1)"} for number in range(reloads)] + [
        {"record": "recorded", "expr": "up"},
        {"alert": "Down", "expr": 'up{kind="server"} == 0', "for": f"{2 * INTERVAL}s", "annotations": {"reloads": str(reloads)}},
        {"alert": "PodDown", "expr": 'up{kind="pod"} == 0', "for": "1m"},
    ]
    file.write_text(json.dumps({"groups": [{"name": "fleet", "rules": rules}]}))


def start_both(group, pharos, config, reference, receiver):
    """Starts Prometheus with an Alertmanager that notifies `reference`, and three nodes that notify `receiver`."""
    routes = [alertmanager_config("webhook", {"url": to.url}, group_by=["..."]) for to in [reference, receiver]]
    flags = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    alertmanager = group.start(["prometheus-alertmanager", *flags, "--cluster.listen-address="], routes[0]).ready()
    alerting = {"alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{alertmanager.port}"]}]}]}
    # After a reload, Prometheus drops alerts until it has discovered its Alertmanager again. They must be resent soon, but
    # they expire after four of these delays.
    flags = [LIFECYCLE, "--rules.alert.resend-delay=7s"]
    prometheus = group.prometheus("prometheus", *flags, config=json.dumps({**config, "alerting": alerting}))
    (group.folder / "routes.yml").write_text(routes[1])
    flags = [LIFECYCLE, "--cluster.partitions=6", f"--alertmanager.config.file={group.folder}/routes.yml"]
    return prometheus.ready(), cluster(group, pharos, 3, *flags, config=json.dumps(config))


@pytest.mark.parametrize("rounds, lag", [(2, PATIENCE), pytest.param(20, PROMISED_LAG, marks=pytest.mark.long)], ids=["short", "long"])
def test_series_and_notifications_agree_with_an_undisturbed_prometheus(group, pharos, mock, rounds, lag):
    """The release kept the series that ended during a failover for five minutes, and paged for them."""
    rng, fleet, rules = random.Random(SEED), Fleet(group.folder / "targets.json", 24), group.folder / "rules.yml"
    exporter, reference, receiver = mock(fleet), mock(lambda _: Response()), mock(lambda _: Response())
    fleet.publish(exporter.address)
    write_rules(rules, 0)
    config = {
        "global": {"scrape_interval": f"{INTERVAL}s", "evaluation_interval": f"{INTERVAL}s"},
        "rule_files": [str(rules)],
        "scrape_configs": [{"job_name": "fleet", "honor_labels": True, "file_sd_configs": [{"files": [str(fleet.file)]}]}],
    }
    prometheus, nodes = start_both(group, pharos, config, reference, receiver)

    def compare(reloads):
        becomes(lambda: live(prometheus), fleet.series(), time.monotonic() + PATIENCE)
        until = time.monotonic() + lag
        for node in nodes:
            becomes(lambda: live(node), fleet.series(), until)
        alerts = fleet.alerts() | {labels(alertname=f"Added{number}") for number in range(reloads)}
        becomes(lambda: firing(reference), alerts, time.monotonic() + PATIENCE)
        becomes(lambda: transitions(receiver), transitions(reference), time.monotonic() + lag)
        eventually("all is well", lambda: not any(status(node.ready())["problems"] for node in nodes))

    def duplicates():
        changes = transitions(receiver)
        return {alert: len(sent) - len(changes[alert]) for alert, sent in notified(receiver).items()}

    compare(0)
    for number, stop in enumerate(rng.sample([signal.SIGTERM, signal.SIGKILL] * (rounds // 2), rounds), 1):
        before = duplicates()
        write_rules(rules, number)
        assert [server.ask("POST", "/-/reload")[0] for server in [prometheus, *nodes]] == [200] * 4
        fleet.change(rng)
        fleet.publish(exporter.address)
        # The node stops before it has seen the changes, or while it waits to mark the series of removed targets.
        victim, delay, downtime = rng.choice(nodes), rng.choice([0, rng.uniform(0, 3 * INTERVAL)]), rng.uniform(0, 3 * INTERVAL)
        print(f"seed {SEED}, round {number}: {stop.name} for node {nodes.index(victim)} after {delay:.1f} s, for {downtime:.1f} s")
        time.sleep(delay)
        victim.process.send_signal(stop)
        victim.process.wait(PATIENCE)
        time.sleep(downtime)
        victim.start()
        compare(number)
        # A2 allows a duplicate only after a crash.
        allowed = int(stop == signal.SIGKILL)
        assert {alert: count for alert, count in duplicates().items() if count > before.get(alert, 0) + allowed} == {}


def test_only_the_series_that_ended_while_no_node_ran_get_markers(group, pharos, mock):
    """The release marked none of them."""
    started = int(time.time() * 1000)
    waiting = ["http", "consul", "file", "kubernetes"]
    bodies = {f"/{path}": "kept 1\nlost 1\n" for path in ["removed", "renamed", "moved", "failing", "shrinking", "relabelled", *waiting]}
    bodies["/timestamped"] = f"kept 1 {started}\n"
    text = {"Content-Type": "text/plain; version=0.0.4"}
    exporter = mock(lambda request: Response(200, bodies[request.path], text) if request.path in bodies else Response(500))
    jobs = {
        path[1:]: {"metrics_path": path, "static_configs": [{"targets": [exporter.address], "labels": {"job": path[1:]}}]}
        for path in bodies
    }

    def config():
        return json.dumps(
            {"global": {"scrape_interval": "2s"}, "scrape_configs": [{"job_name": name, **job} for name, job in jobs.items()]}
        )

    def series():
        return {(dict(it).get("job"), dict(it).get("__name__")) for it in live(node, '{__name__=~"kept|lost"}')}

    [node] = cluster(group, pharos, 1, ONE_PARTITION, config=config())
    becomes(lambda: len(live(node, "count_over_time(up[5m])%3E1")), len(jobs), time.monotonic() + PATIENCE)
    node.kill()
    del jobs["removed"], jobs["timestamped"], bodies["/failing"]
    jobs["new name"] = jobs.pop("renamed")
    jobs["moved"]["params"] = {"other": ["url"]}
    jobs["relabelled"]["metric_relabel_configs"] = [{"source_labels": ["__name__"], "regex": "lost", "action": "drop"}]
    # A target may still exist while its discovery fails.
    jobs["http"] = {"http_sd_configs": [{"url": f"{exporter.url}/failing"}]}
    jobs["consul"] = {"consul_sd_configs": [{"server": exporter.address, "datacenter": "a", "services": ["web"]}]}
    (node.folder / "truncated.json").write_text("[")
    jobs["file"] = {"file_sd_configs": [{"files": ["truncated.json"]}]}
    jobs["kubernetes"] = {"kubernetes_sd_configs": [{"role": "pod", "kubeconfig_file": "missing"}]}
    bodies.update(dict.fromkeys(["/renamed", "/moved", "/shrinking"], "kept 1\n"))
    (node.folder / "config").write_text(config())
    node.start()
    kept = ["renamed", "moved", "shrinking", "relabelled", "timestamped", *waiting]
    expected = {(job, "kept") for job in kept} | {(job, "lost") for job in waiting}
    becomes(series, expected, time.monotonic() + PATIENCE)
    # False markers would be written within a few intervals of the right ones.
    later = time.time() + 5 * INTERVAL
    eventually("further scrapes are stored", lambda: any(float(at) > later for at in live(node, "timestamp(up)").values()))
    assert series() == expected
    graphs = node.data("/api/v1/query_range", query="kept", start=started / 1000, end=time.time(), step=0.1)["result"]
    gaps = [it["metric"] for it in graphs if any(b[0] - a[0] > 0.15 for a, b in itertools.pairwise(it["values"]))]
    assert gaps == []
