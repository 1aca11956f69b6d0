"""Blocked queries, dropped series, and the report of unused metrics."""

import json
from urllib.parse import urlencode

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from nodes import log_of
from samples import ADMIN, metric, output, push_document, query, run, total, url
from servers import eventually


def push(pharos, server, text, *flags):
    file = server.folder / "drop.yml"
    file.write_text(text)
    return run(pharos, "cluster", "config", "push", "drop.yml", file, f"--url={url(server)}", *flags)


def scraping(address):
    return f"global: {{scrape_interval: 500ms, evaluation_interval: 500ms}}\nscrape_configs: [{{job_name: j, static_configs: [{{targets: ['{address}']}}]}}]\n"


def times(server, selector):
    return [at for series in query(server, f"{selector}[5m]") for at, _ in series["values"]]


def test_a_blocked_query_is_refused_with_the_reason(group, pharos):
    server = group.pharos(pharos, ADMIN).ready()
    push_document(server, "limits.yml", "default: {blocked_queries: [{pattern: '.*huge.*', regex: true, reason: ask Ann}]}\ntenants: {free: {blocked_queries: []}}")
    path = "/api/v1/query?" + urlencode({"query": "sum(huge_total)"})
    eventually("the limits apply", lambda: server.ask("GET", path)[0] == 400, 10)
    assert b"the operator has blocked this query: ask Ann" in server.ask("GET", path)[1]
    assert server.ask("GET", path, headers={"X-Scope-OrgID": "free"})[0] == 200
    assert server.ask("GET", "/api/v1/query?query=small")[0] == 200


def test_dropping_and_a_rollback_leave_kept_series_whole(group, pharos, mock, tmp_path):
    target = mock(lambda _: Response(200, b'kept 1\nunwanted 1\nhttp{code="200"} 1\nhttp{code="500"} 1\n', {"Content-Type": "text/plain"}))
    rules = tmp_path / "rules.yml"
    rules.write_text("groups: [{name: g, rules: [{alert: Unwanted, expr: unwanted > 5}]}]")
    server = group.pharos(pharos, ADMIN, config=scraping(target.address) + f"rule_files: [{rules}]").ready()
    eventually("the target is scraped", lambda: total(server, "unwanted") == 1, 15)
    assert push(pharos, server, "drop: []").returncode == 0

    document = """drop: [{tenant: anonymous, metrics: [unwanted]}, {tenant: anonymous, match: 'http{code="500"}'}]"""
    refused = push(pharos, server, document)
    assert refused.returncode == 1 and "the rule Unwanted in group g of tenant anonymous reads" in refused.stderr, refused
    assert [tenant["droppedSeries"] for tenant in json.loads(output(pharos, "usage", "preview", server.folder / "drop.yml", f"--url={url(server)}", "-o", "json"))["tenants"]] == [2]
    assert push(pharos, server, document, "--force").returncode == 0
    eventually("the series end", lambda: total(server, "unwanted") == 0 and total(server, "http") == 1, 10)
    eventually("the rule fails", lambda: "drop.yml drops" in server.data("/api/v1/rules")["groups"][0]["rules"][0].get("lastError", ""), 10)
    for expression, expected in [("unwanted", ["drops all new samples"]), ("http", ["may lack series"]), ('http{code="200"}', []), ("kept", [])]:
        warnings = json.loads(server.ask("GET", "/api/v1/query?" + urlencode({"query": expression}))[1]).get("warnings", [])
        assert len(warnings) == len(expected) and all(part in warning for part, warning in zip(expected, warnings)), (expression, warnings)

    output(pharos, "cluster", "config", "rollback", "drop.yml", "--to=1", f"--url={url(server)}")
    rolled_back = times(server, "up")[-1]
    eventually("the series are back", lambda: total(server, "unwanted") == 1, 10)
    back = min(at for at in times(server, "unwanted") if at >= rolled_back)
    succeeded = [at for series in query(server, "up[5m]") for at, value in series["values"] if value == "1"]
    assert len([at for at in succeeded if rolled_back < at < back]) <= 2
    assert set(succeeded) <= set(times(server, "kept")) & set(times(server, 'http{code="200"}'))
    # A staleness marker would hide the series until the next scrape.
    assert all(total(server, "kept", round(at * 1000) + 1) == 1 for at in succeeded)


@pytest.mark.parametrize("message", ["prometheus.WriteRequest", "io.prometheus.write.v2.Request"])
def test_prometheus_sees_no_failure_if_everything_is_dropped(group, pharos, message):
    server = group.pharos(pharos, ADMIN).ready()
    push_document(server, "drop.yml", """drop: [{tenant: anonymous, match: '{__name__=~".+"}'}]""")
    eventually("the rules apply", lambda: b"drop.yml" in server.ask("GET", "/api/v1/query?query=go_threads")[1], 10)
    # Without the protected metrics, no request has a sample that is stored.
    keep = "[{source_labels: [__name__], regex: 'go_.*', action: keep}]"
    destination = f"{{url: '{url(server)}/api/v1/write', protobuf_message: {message}, write_relabel_configs: {keep}, queue_config: {{batch_send_deadline: 200ms}}}}"
    sender = group.prometheus("prometheus", config=scraping("127.0.0.1:{port}") + f"remote_write: [{destination}]").ready()
    eventually("samples are dropped", lambda: metric(server, "pharos_remote_write_dropped_samples_total") > 500, 30)
    assert metric(sender, "prometheus_remote_storage_samples_failed_total") == 0
    assert "level=ERROR" not in log_of(sender)
    assert query(server, '{__name__=~".+"}') == []
