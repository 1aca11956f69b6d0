"""What people and tools that come from Mimir expect of a tenant's rules, Alertmanager and OTLP receiver."""

import json
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
from alerts import Receiver, config, serving
from nodes import log_of
from samples import ADMIN, ONE_PARTITION, compressed, metric, now, push_document, series
from servers import WRITE_HEADERS, eventually

RULES = "/prometheus/config/v1/rules"
LOOSE = {"ruler_min_rule_evaluation_interval": "1s", "alertmanager_receivers_firewall_block_private_addresses": False}


class Tenant:
    def __init__(self, node, name):
        self.node, self.name = node, name

    def ask(self, method, path, body=None):
        headers = {"X-Scope-OrgID": self.name, "Content-Type": "application/json"}
        status, answer = self.node.ask(method, f"/mimir{path}", b"" if body is None else json.dumps(body).encode(), headers)
        return status, answer.decode()

    def data(self, path, **parameters):
        status, answer = self.ask("GET", f"/prometheus/api/v1/{path}?{urlencode(parameters)}")
        assert status == 200, answer
        return json.loads(answer)["data"]

    def upload(self, name, namespace="n", **keys):
        """Uploads a group that records its evaluation time under its own name."""
        group = {"name": name, "interval": "1s", "rules": [{"record": name, "expr": "vector(time())"}], **keys}
        status, answer = self.ask("POST", f"{RULES}/{namespace}", group)
        assert status == 202, answer

    def newest(self, name):
        """Returns the time of the newest sample that a group has recorded, in seconds."""
        eventually(f"{name} is recorded", lambda: self.data("query", query=name)["result"], 30)
        return float(self.data("query", query=name)["result"][0]["value"][1])

    def delay_minutes(self, name):
        newest = self.newest(name)
        return int(now() / 1000 - newest) // 60


@pytest.fixture
def tenants(group, pharos):
    """Starts a node, and returns a client of each tenant that is given with its limits."""

    def start(**limits):
        node = group.pharos(pharos, ONE_PARTITION, ADMIN, "--web.enable-mimir-api").ready()
        push_document(node, "limits.yml", json.dumps({"default": LOOSE, "tenants": limits}))
        eventually("the limits apply", lambda: node.ask("GET", "/api/v1/user_limits")[1].count(b'interval":"1s"'))
        return [Tenant(node, name) for name in limits]

    return start


def test_new_groups_are_evaluated_a_minute_in_the_past(tenants):
    """The release evaluated them at the present, before remote write had delivered the samples."""
    [a] = tenants(a={})
    a.upload("delayed")
    a.upload("prompt", query_offset="0s")
    assert (a.delay_minutes("delayed"), a.delay_minutes("prompt")) == (1, 0)


def test_the_limits_and_the_keys_of_mimir_set_the_timing(tenants):
    """The release rejected all three keys."""
    [a] = tenants(a={"ruler_evaluation_delay_duration": "2m"})
    a.upload("of_limits")
    a.upload("own", evaluation_delay="3m", align_evaluation_time_on_interval=True)
    assert (a.delay_minutes("of_limits"), a.delay_minutes("own"), a.newest("own") % 1) == (2, 3, 0)
    assert 'evaluation_delay: "3m"\nalign_evaluation_time_on_interval: true\n' in a.ask("GET", f"{RULES}/n/own")[1]
    limits = json.dumps({"default": {**LOOSE, "ruler_evaluation_delay_duration": "0s"}})
    assert a.node.ask("PUT", "/api/v1/config/documents/limits.yml?expected=1", limits.encode())[0] == 200
    eventually("the running group follows the limits", lambda: a.delay_minutes("of_limits") == 0, 30)


def test_limits_disable_kinds_of_rules_and_bound_their_results(tenants):
    """The release rejected these keys."""
    a, b = tenants(a={"ruler_alerting_rules_evaluation_enabled": False}, b={"ruler_max_rule_evaluation_results": 1})
    two = 'vector(1) or label_replace(vector(1), "a", "b", "", "")'
    for tenant in a, b:
        tenant.upload("g", rules=[{"alert": "Alerting", "expr": two}, {"record": "recording", "expr": two}])
    assert [rule["name"] for rule in a.data("rules")["groups"][0]["rules"]] == ["recording"]
    eventually("the rule fails", lambda: "exceeded limit of 1" in str(b.data("rules")), 30)


def test_the_paths_of_cortex_and_the_filters_of_mimir_work(tenants):
    """The release responded with 404 to cortextool, and ignored filters without brackets."""
    [a] = tenants(a={})
    for prefix, name in [("/api/v1/rules", "first"), ("/api/prom/rules", "second")]:
        assert a.ask("POST", f"{prefix}/{name}", {"name": name, "rules": [{"record": name, "expr": "up"}]})[0] == 202
        assert a.ask("GET", prefix) == a.ask("GET", RULES)
    for key in ["file", "rule_group", "rule_name"]:
        assert [group["name"] for group in a.data("rules", **{key: "second"})["groups"]] == ["second"]
    assert [a.ask("DELETE", path)[0] for path in ["/api/v1/rules/first/first", "/api/prom/rules/second"]] == [202, 202]
    assert a.data("rules")["groups"] == []


def test_grafana_accepts_the_alertmanager_of_a_new_tenant(tenants):
    """The release responded with 412."""
    [a] = tenants(a={})
    status, answer = a.ask("GET", "/alertmanager/api/v2/status")
    assert status == 200 and "nobody" in json.loads(answer)["config"]["original"]
    assert {a.ask("GET", f"/alertmanager/api/v2/{path}") for path in ["alerts", "alerts/groups", "silences"]} == {(200, "[]\n")}
    assert a.ask("POST", "/alertmanager/api/v2/alerts", [{"labels": {"alertname": "Lost"}}])[0] == 412
    assert a.ask("GET", "/alertmanager/api/v2/receivers")[0] == 412


def test_templates_have_the_functions_of_mimir(tenants):
    """The release rejected the upload."""
    [a] = tenants(a={})
    link = '{{ grafanaExploreURL "https://grafana.example" "uid" "now-1h" "now" (queryFromGeneratorURL (index .Alerts 0).GeneratorURL) }}'
    expression = 'vector(5) % 3 + 1 > 0 unless up{a="&"}'
    with serving(Receiver()) as slack:
        settings = {"api_url": slack.url, "channel": "c", "title": "{{ tenantID }}", "text": '{{ template "link" . }}'}
        upload = {"alertmanager_config": config("slack", settings), "template_files": {"t": '{{ define "link" }}' + link + "{{ end }}"}}
        assert a.ask("POST", "/api/v1/alerts", upload) == (201, "")
        a.upload("g", rules=[{"alert": "A", "expr": expression}])
        [attachment] = slack.wait_for(1, "the alert is notified")[0].json()["attachments"]
    assert attachment["title"] == "a" and attachment["text"].startswith("https://grafana.example/explore?left=")
    query = {"datasource": {"type": "prometheus", "uid": "uid"}, "expr": expression, "instant": False, "range": True, "refId": "A"}
    assert json.loads(parse_qs(urlsplit(attachment["text"]).query)["left"][0]) == {"range": {"from": "now-1h", "to": "now"}, "queries": [query]}


def test_a_failing_receiver_is_counted_and_logged_for_its_tenant(tenants):
    """Release 0.3.0 counted it with the operator's own receivers, and named no tenant."""
    [a] = tenants(a={})
    failed = 'pharos_tenant_notifications_failed_total{integration="webhook",tenant="a"}'
    with serving(Receiver(lambda _: (400, {}, b"no"))) as hook:
        assert a.ask("POST", "/api/v1/alerts", {"alertmanager_config": config("webhook", {"url": hook.url})}) == (201, "")
        a.upload("g", rules=[{"alert": "A", "expr": "vector(1)"}])
        eventually("the failure is counted", lambda: metric(a.node, failed) > 0, 30)
    assert metric(a.node, "alertmanager_notifications_failed_total") == 0
    eventually("the log names the tenant", lambda: any("Notify attempt failed" in it and "tenant=a" in it for it in log_of(a.node).splitlines()), 10)


def test_limits_bound_templates_and_the_size_of_silences(tenants):
    """The release rejected these keys."""
    [a] = tenants(a={"alertmanager_max_templates_count": 1, "alertmanager_max_template_size_bytes": 2, "alertmanager_max_silence_size_bytes": 200})
    for files, status, text in [({"a": "", "b": ""}, 400, "templates_count"), ({"a": "123"}, 400, "template_size"), ({"a": "12"}, 201, "")]:
        answer = a.ask("POST", "/api/v1/alerts", {"alertmanager_config": "{route: {receiver: r}, receivers: [name: r]}", "template_files": files})
        assert answer[0] == status and text in answer[1], answer
    silence = {"matchers": [{"name": "a", "value": "b", "isRegex": False}], "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z"}
    statuses = [a.ask("POST", "/alertmanager/api/v2/silences", {**silence, "createdBy": "ann", "comment": "x" * size})[0] for size in [1, 200]]
    assert statuses == [200, 400]


def test_each_tenant_has_its_own_translation_of_otlp(tenants):
    """The release added suffixes for all tenants or for none."""
    own = {"otel_metric_suffixes_enabled": False, "promote_otel_resource_attributes": "k8s.pod.name,other"}
    sums = {"aggregationTemporality": 2, "isMonotonic": True, "dataPoints": [{"asDouble": 1, "timeUnixNano": f"{now()}000000"}]}
    resource = {"attributes": [{"key": "k8s.pod.name", "value": {"stringValue": "p"}}]}
    export = {"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [{"name": "cpu.time", "unit": "s", "sum": sums}]}]}]}
    expected = [{"__name__": "cpu_time", "k8s_pod_name": "p"}, {"__name__": "cpu_time_seconds_total"}, {"__name__": "cpu.time"}]
    for tenant, labels in zip(tenants(a=own, b={}, c={"otel_translation_strategy": "NoTranslation"}), expected):
        assert tenant.ask("POST", "/prometheus/api/v1/otlp/v1/metrics", export)[0] == 200
        assert tenant.data("series", **{"match[]": '{__name__=~"cpu.*"}'}) == [labels]


def test_the_recording_rules_of_grafana_write_below_the_prefix(tenants):
    """The release responded with 404 at the path that Grafana derives from `/mimir/prometheus`."""
    a, b = tenants(a={}, b={})
    headers = {**WRITE_HEADERS, "X-Scope-OrgID": "a"}
    assert a.node.ask("POST", "/mimir/api/v1/push", compressed(series("recorded", [now() - 1000])), headers) == (204, b"")
    assert [len(tenant.data("query", query="recorded")["result"]) for tenant in (a, b)] == [1, 0]
