"""A cluster that has lost a quorum still serves the reads that accept a partial response, and reports the outage once."""

import json
import signal
from urllib.parse import urlencode

import alerts
import pytest
from nodes import cluster, start_with, status
from samples import HOUR, MINUTE, QUICK_SEALS, START, compressed, metric, output, series, url, write
from servers import eventually

RECENT = START + 2 * HOUR
INSTANCES = 40
BOTH = {"query": "count(last_over_time(sealed[3h])) + (count(recent) or vector(0))", "time": RECENT / 1000}
GRAPH = {"query": "count(sealed)", "start": START / 1000, "end": (START + MINUTE) / 1000, "step": 30}


def ask(node, path, **parameters):
    code, headers, body = node.exchange("GET", f"/api/v1/{path}?{urlencode(parameters)}", b"", {})
    return code, headers, json.loads(body)


def partial(node, path, warning="no quorum", **parameters):
    code, headers, body = ask(node, path, partial_response="true", **parameters)
    assert code == 200, body
    assert body["warnings"][0].startswith("partial response") and warning in body["warnings"][0]
    assert headers["cache-control"] == "no-store"
    return body["data"]


def value(data):
    return int(data["result"][0]["value"][1])


def fill(nodes):
    """Puts one metric into the data files and one into the heads of all replicas."""
    eventually("the cluster is at rest", lambda: not status(nodes[0])["problems"])
    for name, at in [("sealed", START), ("recent", RECENT)]:
        write(nodes[0], *(series(name, [at], instance=f"i{n}") for n in range(INSTANCES)))
    eventually("the samples are sealed", lambda: sum(metric(node, "pharos_storage_samples_sealed_total") for node in nodes) >= INSTANCES)
    for node in nodes:
        body = ask(node, "query", partial_response="true", **BOTH)[2]
        assert value(body["data"]) == 2 * INSTANCES and "warnings" not in body


def check_sealed(node):
    assert [point[1] for point in partial(node, "query_range", **GRAPH)["result"][0]["values"]] == [str(INSTANCES)] * 3
    assert len(partial(node, "series", **{"match[]": "sealed"})) == INSTANCES
    assert len(partial(node, "label/instance/values")) == INSTANCES
    assert "instance" in partial(node, "labels")
    assert partial(node, "query_exemplars", query="recent") == []


def with_rules(group, name):
    """Returns the flag for a configuration with one rule group."""
    rules = {"groups": [{"name": name, "interval": "1s", "rules": [{"alert": "Never", "expr": "vector(0) > 1"}]}]}
    (group.folder / f"{name}.yml").write_text(json.dumps(rules))
    path = group.folder / f"{name}-config.yml"
    path.write_text(json.dumps({"global": {"external_labels": {"cluster": "eu"}}, "rule_files": [f"{name}.yml"]}))
    return f"--config.file={path}"


def restart(nodes, *flags):
    for node in nodes:
        node.kill()
        start_with(node, *flags)
    for node in nodes:
        node.ready()


def test_the_last_of_three_nodes_serves_partial_responses(group, pharos):
    """The release failed every query and lookup, listed no rule, and named the missing nodes only by their IDs."""
    survivor, dead, frozen = nodes = cluster(group, pharos, 3, QUICK_SEALS, "--cluster.partitions=2")
    fill(nodes)
    before = status(survivor)
    dead.kill()
    frozen.process.send_signal(signal.SIGSTOP)
    assert value(partial(survivor, "query", **BOTH)) == 2 * INSTANCES
    check_sealed(survivor)
    assert metric(survivor, "pharos_query_results_cache_bytes") == 0
    assert partial(survivor, "explain", analyze="true", **BOTH)["measured"]["series"] == 1
    assert partial(survivor, "alert_history")["alerts"] == []
    assert "partial response" in output(pharos, "query", "instant", url(survivor), "count(recent)", "--partial-response")

    code, _, body = ask(survivor, "query_range", **GRAPH)
    assert code == 503
    assert all(member["peer"] in body["error"] for member in before["nodes"] if member["id"] != before["node"]), body
    assert survivor.write(compressed(series("recent", [RECENT + 1])))[0] == 503

    frozen.kill()
    restart([survivor], with_rules(group, "g"), "--no-rules.emergency-evaluation")
    check_sealed(survivor)
    assert [rule["health"] for rule in partial(survivor, "rules", "no node evaluates")["groups"][0]["rules"]] == ["unknown"]


def test_partial_responses_use_the_replicas_of_other_nodes_and_then_the_data_files(group, pharos):
    nodes = cluster(group, pharos, 5, QUICK_SEALS, "--cluster.partitions=4")
    fill(nodes)
    by_id = {status(node)["node"]: node for node in nodes}
    first, second, third = (by_id.pop(replica["node"]) for replica in status(nodes[0])["partitions"][0]["replicas"])
    first.kill()
    second.kill()
    for node in [*by_id.values(), third]:
        assert value(partial(node, "query", **BOTH)) == 2 * INSTANCES
        assert len(partial(node, "series", **{"match[]": "recent"})) == INSTANCES
    third.kill()
    for node in by_id.values():
        assert INSTANCES < value(partial(node, "query", "no replica", **BOTH)) < 2 * INSTANCES
        check_sealed(node)


@pytest.mark.long
def test_a_lost_quorum_is_reported_once(group, pharos):
    """The release also raised RuleGroupNotEvaluated for each group, a minute after the loss."""
    routes = group.folder / "alertmanager.yml"
    routes.write_text(json.dumps({"route": {"receiver": "r"}, "receivers": [{"name": "r"}]}))
    survivor, *others = nodes = cluster(group, pharos, 3, "--cluster.partitions=1", f"--alertmanager.config.file={routes}")
    restart(nodes, with_rules(group, "g"))
    for node in others:
        node.kill()
    overdue_at = alerts.from_now(75)
    eventually("the alerts are raised again", lambda: any(it["updatedAt"] > overdue_at for it in alerts.get(survivor, "/api/v2/alerts")))
    assert [it["labels"]["alertname"] for it in alerts.get(survivor, "/api/v2/alerts")] == ["PharosNodeMissing"] * 2


@pytest.mark.long
def test_the_alert_about_an_unevaluated_group_has_the_external_labels(group, pharos):
    """The release left them out. Each node has another group here, and only the leader evaluates its own."""
    routes = group.folder / "alertmanager.yml"
    routes.write_text(json.dumps({"route": {"receiver": "r"}, "receivers": [{"name": "r"}]}))
    nodes = cluster(group, pharos, 2, "--cluster.partitions=1", f"--alertmanager.config.file={routes}")
    for name, node in zip("ab", nodes):
        restart([node], with_rules(group, name))

    def raised():
        return [it["labels"] for node in nodes for it in alerts.get(node, "/api/v2/alerts") if "rule_group" in it["labels"]]

    eventually("a group is overdue", raised)
    assert raised()[0].get("cluster") == "eu"
