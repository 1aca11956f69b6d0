"""Blocked queries, dropped series, and the report of unused metrics."""

import hashlib
import json
import signal
from urllib.parse import urlencode

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, log_of, owner_of, start_with, store_flag, store_of, wait_until_shipped
from samples import ADMIN, HOUR, ONE_PARTITION, QUICK_SEALS, compressed, metric, now, output, push_document, query, run, sample_fields, series, total, url, write
from servers import eventually
from wire import field

RECORDING = (ONE_PARTITION, "--query.record-usage", "--query.usage-interval=1s", "--object-store.ship-interval=1s")
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def push(pharos, server, text, *flags):
    file = server.folder / "drop.yml"
    file.write_text(text)
    return run(pharos, "cluster", "config", "push", "drop.yml", file, f"--url={url(server)}", *flags)


def scraping(address):
    return f"global: {{scrape_interval: 500ms, evaluation_interval: 500ms}}\nscrape_configs: [{{job_name: j, static_configs: [{{targets: ['{address}']}}]}}]\n"


def times(server, selector):
    return [at for found in query(server, f"{selector}[5m]") for at, _ in found["values"]]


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
    succeeded = [at for found in query(server, "up[5m]") for at, value in found["values"] if value == "1"]
    assert len([at for at in succeeded if rolled_back < at < back]) <= 2
    assert set(succeeded) <= set(times(server, "kept")) & set(times(server, 'http{code="200"}'))
    # A staleness marker would hide the series until the next scrape.
    assert all(total(server, "kept", round(at * 1000) + 1) == 1 for at in succeeded)


def test_a_push_refuses_to_drop_what_is_forwarded_or_what_a_template_reads(group, pharos, mock, tmp_path):
    rules = tmp_path / "rules.yml"
    # The alert never fires, so its template is never expanded.
    rule = {"alert": "Full", "expr": "disk > 5", "annotations": {"summary": '{{ query "in_template" | first | value }}'}}
    rules.write_text(json.dumps({"groups": [{"name": "g", "rules": [rule]}]}))
    keep = {"source_labels": ["__name__"], "regex": "forwarded", "action": "keep"}
    destination = {"url": mock(lambda _: Response(204)).url, "write_relabel_configs": [keep]}
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, config=json.dumps({"rule_files": [str(rules)], "remote_write": [destination]})).ready()
    write(server, *(series(name, [now()]) for name in ["forwarded", "in_template", "unread"]))
    eventually("the rule is loaded", lambda: server.data("/api/v1/rules")["groups"], 30)
    for name, reason in [("forwarded", "remote_write forwards"), ("in_template", "the rule Full in group g of tenant anonymous reads")]:
        refused = push(pharos, server, f"drop: [{{tenant: anonymous, metrics: [{name}]}}]")
        assert refused.returncode == 1 and f'{reason} {{__name__="{name}"}}' in refused.stderr, refused
    # This writes the first version, so it also shows that the refused pushes have stored nothing.
    push_document(server, "drop.yml", "drop: [{tenant: anonymous, metrics: [unread]}]")


def test_the_first_drop_can_be_rolled_back_and_a_rollback_shows_what_it_drops(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    assert push(pharos, server, "drop: [{tenant: anonymous, metrics: [m]}]").returncode == 0
    rollback = [pharos, "cluster", "config", "rollback", "drop.yml", f"--url={url(server)}"]
    output(*rollback, "--to=0")
    eventually("nothing is dropped", lambda: b"drop.yml" not in server.ask("GET", "/api/v1/query?query=m")[1], 10)
    write(server, series("m", [now()]))
    assert run(*rollback, "--to=1").stderr.splitlines()[1].split() == ["anonymous", "1", "0", "1", "1"]


def test_otlp_samples_are_dropped_by_their_translated_names(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()

    def export(at, value):
        points = [{"timeUnixNano": str(at * 10**6), "asDouble": value, "attributes": [{"key": "status.code", "value": {"stringValue": code}}]} for code in ["200", "500"]]
        metrics = [{"name": name, "gauge": {"dataPoints": points}} for name in ["app.unwanted", "app.http"]]
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
        assert server.ask("POST", "/api/v1/otlp/v1/metrics", body, {"Content-Type": "application/json"}) == (200, b"{}")

    at = now()
    export(at - 1000, 1)
    document = """drop: [{tenant: anonymous, metrics: [app_unwanted]}, {tenant: anonymous, match: 'app_http{status_code="500"}'}]"""
    assert push(pharos, server, document).returncode == 0
    eventually("the rules apply", lambda: b"drop.yml" in server.ask("GET", "/api/v1/query?query=app_unwanted")[1], 10)
    export(at, 2)
    newest = {(it["metric"]["__name__"], it["metric"]["status_code"]): it["value"][1] for it in query(server, '{__name__=~"app_.*"}', at)}
    assert newest == {("app_http", "200"): "2", ("app_http", "500"): "1", ("app_unwanted", "200"): "1", ("app_unwanted", "500"): "1"}
    assert metric(server, "pharos_remote_write_dropped_samples_total") == 3


def test_senders_see_no_failure_if_everything_is_dropped(group, pharos):
    server = group.pharos(pharos, ADMIN).ready()
    push_document(server, "drop.yml", """drop: [{tenant: anonymous, match: '{__name__=~".+"}'}]""")
    eventually("the rules apply", lambda: b"drop.yml" in server.ask("GET", "/api/v1/query?query=go_threads")[1], 10)
    points = [{"timeUnixNano": str(at * 10**6), "asDouble": 1} for at in [now() - 1, now()]]
    export = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [{"name": "by_otlp", "gauge": {"dataPoints": points}}]}]}]})
    assert server.ask("POST", "/api/v1/otlp/v1/metrics", export.encode(), {"Content-Type": "application/json"}) == (200, b"{}")
    assert (query(server, "by_otlp"), metric(server, "pharos_remote_write_dropped_samples_total")) == ([], 2)
    # Without the protected metrics, no request has a sample that is stored.
    keep = "[{source_labels: [__name__], regex: 'go_.*', action: keep}]"
    destination = f"{{url: '{url(server)}/api/v1/write', write_relabel_configs: {keep}, queue_config: {{batch_send_deadline: 200ms}}}}"
    sender = group.prometheus("prometheus", config=scraping("127.0.0.1:{port}") + f"remote_write: [{destination}]").ready()
    eventually("samples are dropped", lambda: metric(server, "pharos_remote_write_dropped_samples_total") > 500, 30)
    assert metric(sender, "prometheus_remote_storage_samples_failed_total") == 0
    assert "level=error" not in log_of(sender).lower()
    # With remote write 2.0, Prometheus takes a success for a failure if it says that nothing was written.
    request = b"".join(field(4, symbol) for symbol in ["", "__name__", "m"]) + field(5, field(1, bytes([1, 2])) + sample_fields([now() - 1, now()]))
    version_2 = {"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request", "Content-Encoding": "snappy"}
    status, headers, _ = server.exchange("POST", "/api/v1/write", compressed(request), version_2)
    assert (status, headers["x-prometheus-remote-write-samples-written"]) == (204, "2")
    assert query(server, '{__name__=~".+"}') == []


def readers(server):
    """The readers of each metric that has any, or nothing while the node cannot tell."""
    status, body = server.ask("GET", "/api/v1/status/usage")
    return {it["name"]: it["readers"] for it in json.loads(body)["data"]["metrics"] if it["readers"]} if status == 200 else {}


def suggested(pharos, server, *flags):
    done = run(pharos, "usage", "suggest", f"--url={url(server)}", "-o", "json", *flags)
    assert done.returncode == 0, done
    return [it["name"] for it in json.loads(done.stdout)["metrics"]]


def test_a_metric_that_any_reader_has_read_is_never_suggested(group, pharos, tmp_path):
    # The import is local, so that the other tests run without this package.
    from adbc_driver_flightsql import dbapi

    nodes = cluster(group, pharos, 3, *RECORDING)
    remote_read = compressed(field(1, field(1, 0) + field(2, now()) + field(3, field(2, "__name__") + field(3, "by_remote_read"))))
    backtest = urlencode({"rules": "groups: [{name: g, rules: [{alert: A, expr: by_backtest > 0}]}]", "since": "5m"}).encode()
    reads = {
        "by_query": ("query", "/api/v1/query", b"query=by_query", FORM),
        "by_regex": ("query", "/api/v1/query", urlencode({"query": '{__name__=~"by_reg.*"}'}).encode(), FORM),
        "by_label": ("query", "/api/v1/query", urlencode({"query": '{only="by_label"}'}).encode(), FORM),
        "by_sql": ("sql", "/api/v1/sql", urlencode({"query": "SELECT count(*) FROM by_sql"}).encode(), FORM),
        "by_exemplars": ("exemplars", "/api/v1/query_exemplars", b"query=by_exemplars", FORM),
        "by_lookup": ("lookup", "/api/v1/labels", b"match[]=by_lookup", FORM),
        "by_federation": ("federation", "/federate?match[]=by_federation", b"", {}),
        "by_remote_read": ("remote_read", "/api/v1/read", remote_read, {}),
        "by_backtest": ("backtest", "/api/v1/rules/backtest", backtest, FORM),
    }
    write(nodes[0], *(series(name, [now()], only=name) for name in [*reads, "by_flight_sql", "at_the_end", "in_dashboard", "unread"]))
    for at, (_, path, body, headers) in enumerate(reads.values()):
        status, response = nodes[at % 3].ask("POST" if body else "GET", path, body, headers)
        assert status == 200, (path, response)
    with dbapi.connect(f"grpc://127.0.0.1:{nodes[1].port}", autocommit=True) as connection, connection.cursor() as cursor:
        cursor.execute("SELECT value FROM by_flight_sql")
        assert cursor.fetchall() == [(1.0,)]
    expected = {name: [reader] for name, (reader, *_) in reads.items()} | {"by_flight_sql": ["sql"]}
    eventually("the reads are stored", lambda: readers(nodes[0]) == expected, 15)
    (tmp_path / "dashboard.json").write_text(r'''{"expr": "sum(\nin_dashboard{job=\"$job\"})"}''')
    dashboards = f"--dashboards={tmp_path}"
    assert suggested(pharos, nodes[1], dashboards) == ["at_the_end", "unread"]

    query(nodes[2], "at_the_end")
    nodes[2].process.send_signal(signal.SIGTERM)
    nodes[2].process.wait(30)
    nodes[2].start()
    expected["at_the_end"] = ["query"]
    eventually("a restart has lost no read", lambda: readers(nodes[2]) == expected, 30)

    # With a long interval, the recorder pauses, so that everything gets shipped.
    for node in nodes:
        node.kill()
    for node in nodes:
        start_with(node, "--query.usage-interval=1h")
    eventually("a crash has lost no stored read", lambda: readers(nodes[0]) == expected, 30)
    wait_until_shipped(nodes[0])
    for node in nodes:
        node.kill()
    restored = group.pharos(pharos, *RECORDING, store_flag(group), f"--object-store.restore-from={owner_of(store_of(group))}", "--object-store.restore-force").ready()
    eventually("a restore has lost no read", lambda: readers(restored) == expected, 30)
    assert suggested(pharos, restored, dashboards) == ["unread"]


def test_the_report_counts_series_by_a_label_and_can_ignore_a_broad_selector(group, pharos):
    server = group.pharos(pharos, *RECORDING).ready()
    counts = [("app_read", "shop", 1), ("app_broad", "shop", 2), ("unread", "shop", 4), ("app_read", "bank", 3), ("app_broad", "bank", 1)]
    # The first sample precedes the recording, so that no metric is new.
    sampled = [now() - HOUR // 2, now()]
    write(server, *(series(name, sampled, namespace=namespace, number=str(number)) for name, namespace, count in counts for number in range(count)))
    broad = '{__name__=~"app_.+"}'
    assert (total(server, "app_read"), total(server, broad)) == (4, 7)
    eventually("the reads are stored", lambda: readers(server) == {"app_read": ["query"], "app_broad": ["query"]}, 30)
    assert f"The selector {broad} counts as a read of 2 metrics" in output(pharos, "usage", f"--url={url(server)}")

    def by_namespace(*flags):
        rows = map(str.split, output(pharos, "usage", "--by=namespace", f"--url={url(server)}", *flags).splitlines())
        return [row for row in rows if row[:1] in (["shop"], ["bank"])]

    assert by_namespace() == [["shop", "7", "4"], ["bank", "4", "0"]]
    assert by_namespace(f"--ignore={broad}") == [["shop", "7", "6"], ["bank", "4", "1"]]
    assert suggested(pharos, server) == ["unread"]
    assert suggested(pharos, server, f"--ignore={broad}") == ["unread", "app_broad"]


def test_a_grant_with_matchers_sees_neither_the_report_nor_its_series(group, pharos):
    server = group.pharos(pharos, ADMIN, *RECORDING).ready()
    write(server, series("salaries", [now()], tier="secret"), series("public", [now()]))
    query(server, "salaries")
    eventually("the read is stored", lambda: readers(server) == {"salaries": ["query"]}, 15)
    grants = {"limited": {"roles": ["read"], "tenants": ["anonymous"], "matchers": '{tier!="secret"}'}, "operator": {"roles": ["operator"]}}
    tokens = {name: f"pharos_{name:A<43}" for name in grants}
    identities = [{"name": name, "token_sha256": hashlib.sha256(tokens[name].encode()).hexdigest(), "grants": [grant]} for name, grant in grants.items()]
    push_document(server, "auth.yml", json.dumps({"identities": identities}))
    eventually("the policy applies", lambda: server.ask("GET", "/api/v1/labels")[0] == 401, 10)
    headers = {"Authorization": f"Bearer {tokens['limited']}", "X-Scope-OrgID": "anonymous"}
    assert server.ask("GET", "/api/v1/status/usage", headers=headers)[0] == 403
    status, body = server.ask("GET", "/api/v1/series?" + urlencode({"match[]": '{__name__=~".+"}'}), headers=headers)
    assert (status, [it["__name__"] for it in json.loads(body)["data"]]) == (200, ["public"])


def test_a_selector_of_a_nightly_job_protects_its_metrics_during_the_day(group, pharos, tmp_path):
    rules = tmp_path / "rules.yml"
    rules.write_text("""groups: [{name: g, rules: [{alert: Nightly, expr: 'count({job="backup"}) > 9'}]}]""")
    server = group.pharos(pharos, ADMIN, *RECORDING, config=f"rule_files: [{rules}]").ready()
    names = ["of_backup", "of_export", "unread"]
    # The heartbeat starts the observed period before the night.
    write(server, series("pharos_usage", [now() - 13 * HOUR], 0.0, pharos_node="earlier"), *(series(name, [now() - 13 * HOUR]) for name in names))
    write(server, series("of_backup", [now() - 12 * HOUR], job="backup"), series("of_export", [now() - 12 * HOUR], job="export"))
    write(server, *(series(name, [now()]) for name in names))
    assert query(server, '{job="export"}') == []
    eventually("the read is stored", lambda: readers(server) == {"of_backup": ["rule"], "of_export": ["query"]}, 15)
    assert suggested(pharos, server) == ["unread"]
    refused = push(pharos, server, "drop: [{tenant: anonymous, metrics: [of_backup]}]")
    assert refused.returncode == 1 and "the rule Nightly" in refused.stderr, refused
    assert push(pharos, server, "drop: [{tenant: anonymous, metrics: [unread]}]").returncode == 0


def test_the_use_of_a_metric_is_unknown_while_recording_is_off(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION).ready()
    write(server, series("monthly", [now()]))
    assert states(server, "1h") == {"monthly": "unknown"}


def test_the_report_says_why_it_has_observed_little_or_nothing(group, pharos):
    server = group.pharos(pharos, *RECORDING).ready()
    [problem] = server.data("/api/v1/status/usage")["problems"]
    assert "--query.usage-interval" in problem and "--query.record-usage" not in problem
    write(server, series("monthly", [now()]))
    eventually("the metric is suggested", lambda: suggested(pharos, server) == ["monthly"], 15)
    done = run(pharos, "usage", "suggest", "--since=30d", f"--url={url(server)}")
    assert "of the last 30d were observed" in done.stderr and "of the last 30d were observed" in done.stdout, done


def states(server, since):
    return {it["name"]: it["state"] for it in server.data("/api/v1/status/usage", since=since)["metrics"]}


@pytest.mark.parametrize("limit", ["max_global_series_per_user", "series_limit"])
def test_a_reader_of_many_names_neither_stops_writes_nor_hides_a_read(group, pharos, limit):
    server = group.pharos(pharos, ADMIN, *RECORDING).ready()
    push_document(server, "limits.yml", f"default: {{{limit}: 100}}")
    write(server, series("wanted", [now()]), series("unread", [now()]))
    eventually("reads are recorded", lambda: states(server, "1h")["unread"] == "unused", 15)
    query(server, '{__name__=~"' + "|".join(f"absent_{number}" for number in range(200)) + '|wanted"}')
    eventually("reads are left out", lambda: "could not record all reads" in str(server.data("/api/v1/status/usage")["problems"]), 15)
    write(server, *(series("more", [now()], number=str(number)) for number in range(85)))
    assert states(server, "1h")["wanted"] in ("used", "unknown") and suggested(pharos, server) == []
    assert metric(server, "pharos_usage_lost_reads_total") >= 100
    eventually("a later period is complete", lambda: states(server, "3s")["unread"] == "unused", 15)


def test_the_report_estimates_the_memory_of_each_metric(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION).ready()
    write(server, series("small", [now()]), *(series("large", [now()], number=str(number)) for number in range(1000)))
    large, small = (it["memoryBytes"] for it in server.data("/api/v1/status/usage")["metrics"])
    assert large == 1000 * small
    eventually("the estimate is near the charge", lambda: large <= metric(server, "pharos_memory_head_bytes") < 2 * large, 10)


def test_the_report_measures_the_storage_of_the_last_day_on_all_nodes(group, pharos):
    nodes = cluster(group, pharos, 4, "--cluster.partitions=4", QUICK_SEALS)
    targets = [{"job": "j", "instance": str(number)} for number in range(40)]
    for name, at in ("earlier", now() - 60 * HOUR), ("recent", now() - 2 * HOUR):
        write(nodes[0], *(series(name, [at], **target) for target in targets))
    write(nodes[0], *(series(name, [now()], **target) for name in ("earlier", "recent", "unsealed") for target in targets))

    def agrees_with_the_store():
        found = json.loads(run(pharos, "store", "usage", store_of(group), "-o", "json").stdout or "{}")
        sizes = {it["value"]: it["bytes"] for it in found.get("values", []) if it["samples"] == len(targets)}
        reports = [{it["name"]: it["storedBytes"] for it in node.data("/api/v1/status/usage")["metrics"]} for node in nodes]
        return len(sizes) == 2 and reports == 4 * [{"earlier": None, "recent": sizes["recent"], "unsealed": None}]

    eventually("each node reports the sealed samples of the last day", agrees_with_the_store)


def test_browsing_does_not_count_as_use(group, pharos):
    """In the release, one variable of a dashboard or one visit to a metric browser left no metric unused."""
    server = group.pharos(pharos, *RECORDING).ready()
    write(server, *(series(name, [now()]) for name in ["never_a", "never_b", "named"]))
    assert total(server, 'avg(never_a{__ignore_usage__=""})') == 1
    for selector in ['{job=~"j"}', '{__name__=~".*e.*"}', '{__name__=~".+"}', "named"]:
        assert server.data("/api/v1/label/job/values", **{"match[]": selector}) == ["j"]
    eventually("the last read is stored", lambda: "named" in readers(server), 15)
    assert readers(server) == {"named": ["lookup"]}


def test_a_drop_by_namespace_conflicts_only_with_the_rules_that_read_its_series(group, pharos, tmp_path):
    """The release listed ten unaffected rules, and hid the affected one."""
    rules = tmp_path / "rules.yml"
    loads = [f"host_load{number}" for number in range(12)]
    alerts = [*({"alert": f"Host_{name}", "expr": f"{name} > 5"} for name in loads), {"alert": "RunnerStuck", "expr": 'runner_jobs{state="stuck"}'}]
    rules.write_text(json.dumps({"groups": [{"name": "g", "rules": alerts}]}))
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, config=f"rule_files: [{rules}]").ready()
    write(server, *(series(name, [now()]) for name in loads), series("runner_jobs", [now()], namespace="ci"), series("other", [now()], namespace="test"))
    eventually("the rules are loaded", lambda: server.data("/api/v1/rules")["groups"], 30)
    refused = push(pharos, server, """drop: [{tenant: anonymous, match: '{namespace="ci"}'}]""")
    assert refused.returncode == 1 and "RunnerStuck" in refused.stderr and "Host_" not in refused.stderr, refused
    assert push(pharos, server, """drop: [{tenant: anonymous, match: '{namespace="test"}'}]""").returncode == 0


def test_rules_without_series_do_not_hide_the_rule_that_a_drop_affects(group, pharos, tmp_path):
    rules = tmp_path / "rules.yml"
    alerts = [*({"alert": f"Absent{at}", "expr": f"absent{at} > 5"} for at in range(12)), {"alert": "RunnerStuck", "expr": "runner_jobs > 5"}]
    rules.write_text(json.dumps({"groups": [{"name": "g", "rules": alerts}]}))
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, config=f"rule_files: [{rules}]").ready()
    write(server, series("runner_jobs", [now()], namespace="ci"))
    eventually("the rules are loaded", lambda: server.data("/api/v1/rules")["groups"], 30)
    refused = push(pharos, server, """drop: [{tenant: anonymous, match: '{namespace="ci"}'}]""")
    assert refused.returncode == 1 and "RunnerStuck" in refused.stderr and "and 3 more" in refused.stderr, refused


def test_a_query_is_blocked_by_its_expression_and_its_times(group, pharos):
    """The release compared texts, and knew none of Mimir's conditions."""

    def status(text, **steps):
        return server.ask("GET", f"/api/v1/query{'_range' if steps else ''}?{urlencode({'query': text, **steps})}")[0]

    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    entries = [{"pattern": "sum(rate(big[60s])) by (pod, job)"}, {"pattern": '.*env="prod".*', "regex": True}]
    push_document(server, "limits.yml", json.dumps({"default": {"blocked_queries": entries}}))
    eventually("the limits apply", lambda: status('up{env="prod"}') == 400, 10)
    for text in ["sum by (pod, job) (rate(big{}[1m])) # why", '(SUM by (job, pod) ((rate({__name__="big"}[1m]))))', "up{env='prod'}", 'up{env = "prod", a=~"\\\\w"}']:
        assert status(text) == 400 and status(text.replace("big", "small").replace("prod", "test")) == 200, text

    entries = [{"time_range_longer_than": "1h"}, {"pattern": "fine", "step_size_shorter_than": "1m", "unaligned_range_queries": True}]
    assert server.ask("PUT", "/api/v1/config/documents/limits.yml?expected=1", json.dumps({"default": {"blocked_queries": entries}}).encode())[0] == 200
    eventually("the conditions apply", lambda: status("up", start=0, end=3601, step=60) == 400, 10)
    assert [status("fine", start=start, end=3600, step=step) for start, step in [(1, 30), (0, 30), (1, 60)]] == [400, 200, 200]
    assert status("fine") == 200


def test_suggest_keeps_what_a_selector_without_a_name_selects(group, pharos, tmp_path):
    """The release proposed those metrics."""

    def suggested(expression):
        (tmp_path / "board.json").write_text(json.dumps({"panels": [{"expr": expression}], "query": 'label_values({job=~"$job"}, pod)'}).replace("<", r"\u003c"))
        done = run(pharos, "usage", "suggest", f"--dashboards={tmp_path}", f"--url={url(server)}", "-o", "json")
        return sorted(it["name"] for it in json.loads(done.stdout or '{"metrics": []}')["metrics"])

    server = group.pharos(pharos, *RECORDING).ready()
    write(server, *(series(f"of_{job}", [now() - 120_000, now()], job=job, kind=f"<{job}>") for job in ["db", "shop"]))
    eventually("both are unused", lambda: suggested("up") == ["of_db", "of_shop"], 30)
    assert suggested('topk(5, {job="shop", instance=~"$instance"})') == ["of_db"]
    assert suggested('{job="$job"}') == []
    for expression in ["rate(of_sh${suffix}[5m])", '{"__name__"=~"of_s.*"}', "'{__name__=~''of_s.*''}'", '{"o${part}p"}']:
        assert suggested(expression) == ["of_db"], expression
    for lookup in ["metrics(of)", 'label_values({job="shop"}, __name__)']:
        (tmp_path / "variable.json").write_text(json.dumps({"query": lookup, "values": ["a", "$b", "c"]}))
        assert suggested("up / $m") == [] and suggested("up") == ["of_db", "of_shop"], lookup
    (tmp_path / "variable.json").unlink()
    assert suggested('{kind="<shop>"}') == ["of_db"]
    for expression in ["$m > 0", "100 * $m", "abs($m)", "sum($m / 2)", 'up / $m {job="a"}', "up or $m", "histogram_quantile(0.9, $m)"]:
        assert suggested(expression) == [], expression
    assert suggested("topk($n, clamp_max(up, $max)) > 2 * $limit") == ["of_db", "of_shop"]
    (tmp_path / "board.yml").write_text("title: Node info ($host) and $pod\nexpr: up\nlegend: a or $b\n")
    assert suggested("up") == ["of_db", "of_shop"]
    (tmp_path / "board.yml").write_text("expr: |-\n  $metric\ntitle: t\n")
    assert suggested("up") == []
