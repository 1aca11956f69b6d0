"""Nodes whose files or discovered targets differ."""

import json

import pytest
from alerts import Receiver, get, serving, webhook
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, status
from samples import LIFECYCLE, metric, push_document, reload
from servers import eventually

CONFIG = "rule_files: [rules*.yml]\nscrape_configs: [{job_name: web, file_sd_configs: [{files: [targets.json]}]}]\n"


@pytest.mark.long
def test_inputs_that_only_one_node_has_are_reported_and_then_alerted(group, pharos, mock):
    """The release silently left out the targets and rules that belonged to the other nodes."""
    exporter = mock(lambda _: Response())
    files = {
        "targets.json": json.dumps([{"targets": [exporter.address], "labels": {"instance": str(it)}} for it in range(18)]),
        "rules.yml": json.dumps({"groups": [{"name": str(it), "rules": [{"record": f"r{it}", "expr": "1"}]} for it in range(18)]}),
        "own.tmpl": '{{ define "own" }}{{ end }}',
    }

    def equip(node, config=CONFIG):
        for name, text in files.items():
            (node.folder / name).write_text(text)
        reload(node, config)

    with serving(Receiver()) as receiver:
        nodes = cluster(group, pharos, 3, LIFECYCLE, "--cluster.partitions=6", config=CONFIG)
        # RuleGroupNotEvaluated fires too, and each change of a shared group would send all of its alerts again.
        routes = json.loads(webhook(receiver, group_by=["alertname"]))
        push_document(nodes[0], "alertmanager.yml", json.dumps({**routes, "templates": ["*.tmpl"]}))
        eventually("all is well", lambda: not any(status(node)["problems"] for node in nodes))
        equip(nodes[0], CONFIG + "global: {external_labels: {site: a}}\n")
        inputs = ["configuration", "external labels", "notification templates", "targets of job web", "rule file rules.yml"]
        for node in nodes:
            eventually("all inputs are named", lambda: all(f"Nodes differ in the {it}:" in str(status(node)["problems"]) for it in inputs))
        listed = get(nodes[0], "/api/v1/targets")
        assert "job web are neither scraped nor listed" in listed["warnings"][0]
        unscraped = f"{18 - len(listed['data']['activeTargets'])} targets are not scraped"
        [problem] = [problem for problem in status(nodes[1])["problems"] if unscraped in problem]
        assert all(member["id"][:8] in problem for member in status(nodes[1])["nodes"])
        assert metric(nodes[2], "pharos_inputs_differing") == len(inputs)
        assert receiver.requests == []

        # With its own external labels, the node would raise an alert of its own.
        reload(nodes[0], CONFIG)
        eventually("the alert fires", lambda: receiver.notified("PharosWorkNotDone", "firing"), 300)
        for node in nodes[1:]:
            equip(node)
        eventually("the alert is resolved", lambda: receiver.notified("PharosWorkNotDone", "resolved"))
        [alert] = receiver.notified("PharosWorkNotDone", "firing")
        assert "because they are unknown to node" in alert["annotations"]["summary"]
        assert status(nodes[0])["problems"] == []
