"""The memory budget for alerts and for the configurations of tenants."""

import json

from alerts import PATIENCE, Receiver, serving, webhook
from samples import ADMIN, ONE_PARTITION, compressed, metric, now, push_document, series
from servers import WRITE_HEADERS, eventually

# A quarter of this is for alerts.
SMALL_NODE = ["--memory.limit=256MB", "--web.enable-mimir-api", ADMIN, ONE_PARTITION]
RULES = "/mimir/prometheus/config/v1/rules/n"
ALERTMANAGER = "/mimir/api/v1/alerts"


def of(tenant):
    return {"X-Scope-OrgID": tenant}


def upload(server, tenant, path, content):
    return server.ask("POST", path, json.dumps(content).encode(), of(tenant))


def write_pods(server, tenant, pods):
    body = compressed(*(series("pod_up", [now()], 0.0, pod=str(pod)) for pod in pods))
    assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | of(tenant))[0] == 204


def rules_of(server, tenant):
    return json.loads(server.ask("GET", "/mimir/prometheus/api/v1/rules", b"", of(tenant))[1])["data"]["groups"][0]["rules"]


def start(group, pharos, receiver, **limits):
    server = group.pharos(pharos, *SMALL_NODE).ready()
    open_limits = {"ruler_min_rule_evaluation_interval": "1s", "alertmanager_receivers_firewall_block_private_addresses": False}
    push_document(server, "limits.yml", json.dumps({"default": open_limits | limits}))
    for tenant in ("storm", "quiet"):
        assert upload(server, tenant, ALERTMANAGER, {"alertmanager_config": webhook(receiver)})[0] == 201
    return server


def set_rules(server, tenant, *rules):
    group = {"name": "g", "interval": "2s", "query_offset": "0s", "rules": rules}
    eventually("the group is accepted", lambda: upload(server, tenant, RULES, group)[0] == 202)


def test_a_storm_beyond_the_budget_is_summarized_and_spares_other_tenants(group, pharos):
    # Each rule expands to 10 MB.
    annotations = {"text": "{{ $labels.pod }} {{ range 100 }}" + "x" * 1000 + "{{ end }}"}
    # Pending alerts are charged too, and save the test from sending them.
    holds = {"A": "1h", "B": "1h", "C": "0s"}
    with serving(Receiver()) as receiver:
        server = start(group, pharos, receiver)
        write_pods(server, "storm", range(100))
        rules = [{"alert": name, "expr": "pod_up == 0", "for": hold, "annotations": annotations} for name, hold in holds.items()]
        set_rules(server, "storm", *rules)
        summary = receiver.wait_until_notified("C", "firing")
        assert summary["labels"] == {"alertname": "C", "alerts_omitted": "true", "job": "j", "instance": "i"}
        eventually("the last rule has been evaluated", lambda: rules_of(server, "storm")[-1]["health"] == "err", PATIENCE)
        first, *_, last = rules_of(server, "storm")
        assert (first["health"], len(first["alerts"])) == ("ok", 100)
        assert last["lastError"].startswith("100 alerts are omitted") and "--alerts.max-memory" in last["lastError"]

        write_pods(server, "quiet", [0])
        set_rules(server, "quiet", {"alert": "Quiet", "expr": "pod_up == 0"})
        assert "alerts_omitted" not in receiver.wait_until_notified("Quiet", "firing")["labels"]
        assert metric(server, "pharos_alert_memory_bytes") <= metric(server, "pharos_alert_memory_limit_bytes")


def test_alerts_that_fire_are_not_resolved_at_the_limit_of_their_tenant(group, pharos):
    with serving(Receiver()) as receiver:
        server = start(group, pharos, receiver, ruler_max_alerts_size_bytes=5000)
        write_pods(server, "storm", [9])
        set_rules(server, "storm", {"alert": "Down", "expr": "pod_up == 0"})
        receiver.wait_until_notified("Down", "firing")
        write_pods(server, "storm", range(9))
        eventually("the summary is sent", lambda: any("alerts_omitted" in it["labels"] for it in receiver.notified("Down", "firing")), PATIENCE)
        eventually("the limit is named", lambda: "ruler_max_alerts_size_bytes" in rules_of(server, "storm")[0].get("lastError", ""), PATIENCE)
        assert "9" in [alert["labels"].get("pod") for alert in rules_of(server, "storm")[0]["alerts"]]
        assert receiver.notified("Down", "resolved") == []


def test_alerts_that_fit_only_later_are_notified_on_time(group, pharos):
    """The pending summary was dropped, and the alerts began their `for` afresh."""
    with serving(Receiver()) as receiver:
        server = start(group, pharos, receiver, ruler_max_alerts_size_bytes=1)
        write_pods(server, "storm", range(3))
        set_rules(server, "storm", {"alert": "Down", "expr": "pod_up == 0", "for": "8s"})

        def alerts():
            groups = json.loads(server.ask("GET", "/mimir/prometheus/api/v1/rules", b"", of("storm"))[1])["data"]["groups"]
            return [alert for it in groups for alert in it["rules"][0]["alerts"]]

        eventually("the summary is pending", alerts, PATIENCE)
        limits = {"ruler_min_rule_evaluation_interval": "1s", "alertmanager_receivers_firewall_block_private_addresses": False}
        assert server.ask("PUT", "/api/v1/config/documents/limits.yml?expected=1", json.dumps({"default": limits}).encode())[0] == 200
        eventually("the alerts fit", lambda: len(alerts()) >= 3, PATIENCE)
        assert "alerts_omitted" in receiver.wait_until_notified("Down", "firing")["labels"]


def integrations(count, http_config=lambda _: {}):
    hooks = [{"url": f"http://127.0.0.1:1/{at}", "http_config": http_config(at)} for at in range(count)]
    return {"alertmanager_config": json.dumps({"route": {"receiver": "r"}, "receivers": [{"name": "r", "webhook_configs": hooks}]})}


def test_uploads_are_refused_once_the_configurations_fill_their_budget(group, pharos):
    server = group.pharos(pharos, *SMALL_NODE).ready()
    # Each integration needs a client of its own, so the configuration takes more than 3 MB.
    large = integrations(200, lambda at: {"authorization": {"credentials": str(at)}})
    responses = [upload(server, f"t{tenant}", ALERTMANAGER, large) for tenant in range(12)]
    assert responses[0][0] == 201
    assert responses[-1][0] == 400 and b"--alerts.max-memory" in responses[-1][1]
    rules = [{"alert": "A", "expr": "up == 0", "annotations": {"a": "{{ 1 }}" * 20}}] * 200
    status, body = upload(server, "new", RULES, {"name": "g", "rules": rules})
    assert status == 400 and b"--alerts.max-memory" in body

    # A replacement needs no room, and a deletion frees it.
    assert upload(server, "t0", ALERTMANAGER, large)[0] == 201
    assert server.ask("DELETE", ALERTMANAGER, b"", of("t0"))[0] == 200
    eventually("another tenant fits", lambda: upload(server, "new", ALERTMANAGER, large)[0] == 201, PATIENCE)
