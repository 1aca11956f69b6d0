"""A view returns what one node with all series would, or says which source is missing. Releases had no views."""

import hashlib
import json
import math
import os
import shlex
import shutil
import struct
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import quote, urlencode

import pytest
from mocks import Response, as_json, environment, mock_fixture  # noqa: F401
from nodes import owner_of, start_with, store_flag, store_of, wipe
from samples import ADMIN, MINUTE, ONE_PARTITION, compressed, label_fields, now, push_document, run, series, url, write
from servers import WRITE_HEADERS, eventually, free_port
from wire import field, varint

VIEW = {"X-Scope-OrgID": "global"}


def define(server, **sources):
    push_document(server, "views.yml", json.dumps({"views": {"global": {"label": "region", "sources": sources}}}))
    eventually("the view exists", lambda: b"read-only" in server.ask("POST", "/api/v1/write", b"", WRITE_HEADERS | VIEW)[1], 5)


def get(server, path, headers=VIEW, **parameters):
    status, body = server.ask("GET", f"/api/v1/{path}?{urlencode(parameters)}", headers=headers)
    return status, json.loads(body)


def data(server, path, headers=VIEW, **parameters):
    status, response = get(server, path, headers, **parameters)
    assert status == 200, (parameters, response)
    return response["data"]


def points(result):
    """The values of a matrix, by labels and time."""
    return {(json.dumps(one["metric"], sort_keys=True), at): float(value) for one in result["result"] for at, value in one["values"]}


def requests(times, scale, **more):
    """Counters of two jobs, each with two instances."""
    encoded = []
    for at, (job, instance) in enumerate((job, instance) for job in ("api", "db") for instance in "12"):
        samples = b"".join(field(2, field(1, 1000.0 + scale * (at + 1) * i) + field(2, time)) for i, time in enumerate(times))
        encoded.append(field(1, label_fields({"__name__": "requests", "job": job, "instance": instance, **more}) + samples))
    return encoded


def latency(time, counts, **more):
    """A native histogram with the custom bounds 1, 2 and 4. The usual JSON omits the bounds of its empty buckets."""

    def doubles(values):
        return struct.pack(f"<{len(values)}d", *values)

    layout = varint(4 << 3) + varint(105) + field(11, field(2, len(counts))) + field(16, doubles([1, 2, 4]))
    histogram = field(2, float(sum(counts))) + field(3, 9.0) + layout + field(13, doubles(counts)) + field(15, time)
    return field(1, label_fields({"__name__": "latency", "job": "api", **more}) + field(4, histogram))


def sizes(time, offset, **more):
    """A native histogram of schema 3 with two buckets."""
    layout = field(4, 2 * 3) + field(11, field(1, 2 * offset) + field(2, 2)) + field(12, varint(2 * 4) + varint(2 * 1))
    histogram = field(1, 9) + field(3, 20.0) + layout + field(15, time)
    return field(1, label_fields({"__name__": "sizes", "job": "api", **more}) + field(4, histogram))


def test_two_clusters_and_a_prometheus_agree_with_their_union(group, pharos):
    eu, us, union = (group.pharos(pharos, ADMIN, ONE_PARTITION) for _ in range(3))
    ap = group.prometheus(shutil.which("prometheus"), "--web.enable-remote-write-receiver", "--enable-feature=native-histograms")
    # No sample is at the edge of a window, where Prometheus 2 differs.
    end = now() // MINUTE * MINUTE - MINUTE
    times = range(end - 20 * MINUTE + 250, end, 15_000)
    for region, server, scale in [("eu", eu, 1.0), ("us", us, 2.3), ("ap", ap, 0.7)]:
        write(server.ready(), *requests(times, scale))
        write(union.ready(), *requests(times, scale, region=region))
    for region, server, counts in [("eu", eu, [3, 0, 0, 1]), ("us", us, [0, 5, 2])]:
        write(server, latency(times[-10], counts))
        write(union, latency(times[-10], counts, region=region))
    for region, server, offset in [("eu", eu, 4), ("ap", ap, 5)]:
        write(server, sizes(times[-10], offset))
        write(union, sizes(times[-10], offset, region=region))
    define(eu, eu={"tenant": "anonymous"}, us={"urls": [url(us)]}, ap={"urls": [url(ap)]})

    steps = {"start": (end - 10 * MINUTE) / 1000, "end": end / 1000, "step": 31}
    for expression in [
        'requests{region!="us"}',
        "sum by (job) (rate(requests[5m]))",
        "avg without (region, instance) (requests)",
        "count(requests > 1100) or vector(0)",
        "topk(2, requests)",
        "quantile by (job) (0.9, requests @ end())",
        "requests / on (job) group_left () sum by (job) (requests)",
        "requests / on (region, job) group_left () max by (region, job) (requests offset 1m)",
        "max_over_time(stddev(requests)[3m:20s])",
        "count_over_time(count(requests)[4m:50ms])",
        'absent(nothing{region="ap", job="a"})',
        "histogram_quantile(0.6, sum(latency))",
        "histogram_quantile(0.6, sum(sizes))",
    ]:
        expected = points(data(union, "query_range", {}, query=expression, **steps))
        got = points(data(eu, "query_range", query=expression, **steps))
        assert expected and got.keys() == expected.keys(), expression
        assert all(math.isclose(got[key], expected[key], rel_tol=1e-12) for key in expected), expression
    for path, parameters in [
        ("query", {"query": "requests[1m]", "time": end / 1000}),
        ("query", {"query": "sum(latency)", "time": end / 1000}),
        ("labels", {}),
        ("label/region/values", {"match[]": "latency"}),
        ("label/job/values", {"match[]": '{region="ap"}'}),
        ("series", {"match[]": 'requests{instance="1"}'}),
    ]:
        assert data(eu, path, **parameters) == data(union, path, {}, **parameters), (path, parameters)
    assert "us: sum by (job) (requests)" in json.dumps(data(eu, "explain", query="sum by (job) (requests)"))

    write(us, series("requests", [times[-1]], region="elsewhere"))
    status, response = get(eu, "query", query="sum(requests)", time=end / 1000)
    assert (status, 'source us of view global: it stores series with region="elsewhere"' in response["error"]) == (422, True)


def test_a_view_hides_no_tenant_and_refuses_what_it_cannot_serve(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    body = compressed(series("temperature", [now()]))
    assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | {"X-Scope-OrgID": "shop"})[0] == 204
    hiding = b"views: {shop: {label: region, sources: {eu: {tenant: anonymous}}}}"
    status, error = server.ask("PUT", "/api/v1/config/documents/views.yml?expected=0", hiding)
    assert (status, b"would hide the tenant" in error) == (400, True)

    define(server, eu={"tenant": "shop"}, again={"urls": [url(server)], "tenant": "global"})
    assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | VIEW)[0] == 400
    assert "is a view" in get(server, "sql", query="SELECT 1")[1]["error"]
    assert "together with other tenants" in get(server, "query", {"X-Scope-OrgID": "global|shop"}, query="temperature")[1]["error"]
    assert "among its own sources" in get(server, "query", query="temperature")[1]["error"]
    assert len(data(server, "query", query='temperature{region="eu"}')["result"]) == 1


def test_a_grant_with_matchers_restricts_queries_and_lookups_of_every_source(group, pharos):
    eu, us = (group.pharos(pharos, ADMIN, ONE_PARTITION) for _ in range(2))
    for server, scale in [(eu, 1.0), (us, 10.0)]:
        write(server.ready(), series("cost", [now()], scale, tier="public"), series("cost", [now()], 2 * scale, tier="secret"))
        write(server, series("salaries", [now()], tier="secret", employee="ann"))
    define(eu, eu={"tenant": "anonymous"}, us={"urls": [url(us)]})
    read = {"roles": ["read"], "tenants": ["global"]}
    grants = {"all": read, "public": read | {"matchers": '{tier!="secret"}'}, "us": read | {"matchers": '{region="us"}'}, "operator": {"roles": ["operator"]}}
    tokens = {name: f"pharos_{name:A<43}" for name in grants}
    identities = [{"name": name, "token_sha256": hashlib.sha256(tokens[name].encode()).hexdigest(), "grants": [grant]} for name, grant in grants.items()]
    push_document(eu, "auth.yml", json.dumps({"identities": identities}))
    eventually("the policy applies", lambda: eu.ask("GET", "/api/v1/labels")[0] == 401, 30)

    for name, cost, secret_cost, regions, tiers in [
        ("all", ["33"], ["22"], ["eu", "us"], ["public", "secret"]),
        ("public", ["11"], [], ["eu", "us"], ["public"]),
        ("us", ["30"], ["20"], ["us"], ["public", "secret"]),
    ]:
        headers = VIEW | {"Authorization": f"Bearer {tokens[name]}"}
        for expression, expected in [("sum(cost)", cost), ("sum(last_over_time(cost[1h]))", cost), ('sum(cost{tier="secret"})', secret_cost)]:
            assert values(get(eu, "query", headers, query=expression)[1]) == expected, (name, expression)
        found = data(eu, "series", headers, **{"match[]": "cost"})
        assert sorted((it["region"], it["tier"]) for it in found) == [(region, tier) for region in regions for tier in tiers], name
        assert data(eu, "label/region/values", headers) == regions, name
        assert data(eu, "label/tier/values", headers) == tiers, name
        assert data(eu, "label/__name__/values", headers) == (["cost", "salaries"] if secret_cost else ["cost"]), name
        assert data(eu, "labels", headers) == ["__name__", *(["employee"] if secret_cost else []), "instance", "job", "region", "tier"], name


class Region:
    """A source whose temperature is 90, until it has a fault."""

    def __init__(self):
        self.fault, self.released = None, threading.Event()

    def __call__(self, request):
        if self.fault == "hung":
            self.released.wait(20)
        form = request.form
        result = [] if "last_over_time" in form["query"] else [{"metric": {}, "value": [float(form["time"]), "90"]}]
        whole = {"status": "success", "data": {"resultType": "vector", "result": result}}
        return {
            "down": Response(503, "no leader"),
            "cut off": Response(200, json.dumps(whole), cut_at=50),
            "flagged": as_json(whole | {"warnings": ["a store did not respond"]}),
        }.get(self.fault, as_json(whole))


def start_with_region(group, pharos, mock, timeout, *flags):
    region = Region()
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, *flags).ready()
    write(server, series("temperature", [now() - 1000], 10.0))
    source = mock(region)
    define(server, eu={"tenant": "anonymous"}, us={"urls": [source.url], "timeout": timeout})
    return server, region, source


def values(response):
    return [element["value"][1] for element in response["data"]["result"]]


@pytest.mark.parametrize("fault", ["down", "hung", "cut off", "flagged"])
def test_a_failed_source_gives_an_error_or_a_flagged_result(group, pharos, mock, fault):
    server, region, _ = start_with_region(group, pharos, mock, "2s")
    assert values(get(server, "query", query="sum(temperature)")[1]) == ["100"]
    region.fault = fault
    status, response = get(server, "query", query="sum(temperature)")
    assert (status, response["error"].startswith("source us of view global: ")) == (503, True)
    _, response = get(server, "query", query="sum(temperature)", partial_response="true")
    assert (values(response), response["warnings"][0].startswith("partial response, without source us")) == (["10"], True)
    region.released.set()


@pytest.mark.parametrize("features", ["st-storage", "st-storage,use-start-timestamps"])
def test_a_header_decides_whether_a_query_and_its_sources_use_start_timestamps(group, pharos, features):
    """The release ignored the header."""
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, f"--enable-feature={features}").ready()
    # The counter starts over before each sample, which its values do not show.
    end = now() // MINUTE * MINUTE - 30 * MINUTE
    samples = b"".join(field(2, field(1, 5.0) + field(2, at) + field(3, at - 1000)) for at in range(end - 2 * MINUTE, end + 1, MINUTE))
    request = b"".join(field(4, symbol) for symbol in ["", "__name__", "jobs_total"]) + field(5, field(1, varint(1) + varint(2)) + samples)
    version = {"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request", "X-Prometheus-Remote-Write-Version": "2.0.0"}
    assert server.ask("POST", "/api/v1/write", compressed(request), WRITE_HEADERS | version)[0] == 204
    define(server, eu={"tenant": "anonymous"}, us={"urls": [url(server)]})

    name = "X-Prometheus-Use-Start-Timestamps"
    steps = {"query": "resets(jobs_total[10m])", "start": end / 1000, "end": end / 1000 + 60, "step": 60}
    for header, resets in [({}, 2 if "use" in features else 0), ({name: "true"}, 2), ({name: "false"}, 0)]:
        for tenant, count in [({}, 2), (VIEW, 4)]:
            assert list(points(data(server, "query_range", tenant | header, **steps)).values()) == [resets] * count, (header, tenant)
    assert get(server, "query", {name: "maybe"}, query="1")[0] == 400


def test_a_lookup_says_that_a_source_has_applied_its_own_limit(group, pharos, mock):
    truncated = "results truncated due to limit"
    source = mock(lambda _: as_json({"status": "success", "data": ["api", "db"], "warnings": [truncated]}))
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    define(server, us={"urls": [source.url]})
    for limit, warning in [(0, f"{truncated} (source us)"), (5, f"{truncated} (source us)"), (1, truncated)]:
        assert get(server, "label/job/values", limit=limit)[1].get("warnings") == [warning], limit


def test_a_hung_source_delays_no_query_of_another(group, pharos, mock):
    server, region, source = start_with_region(group, pharos, mock, "1m", "--query.max-concurrency=1")
    region.fault = "hung"
    with ThreadPoolExecutor() as threads:
        waiting = [threads.submit(get, server, "query", query="sum(temperature)") for _ in range(3)]
        eventually("all queries wait for the source", lambda: len(source.requests) >= 2 * len(waiting), 10)
        assert values(get(server, "query", query='sum(temperature{region="eu"})')[1]) == ["10"]
        assert not any(query.done() for query in waiting)
        region.released.set()
        assert [values(query.result()[1]) for query in waiting] == [["100"]] * len(waiting)


def test_a_rule_keeps_its_alert_while_a_source_is_hung_cut_off_or_down(group, pharos, mock):
    routes = group.folder / "alertmanager.yml"
    routes.write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
    server, region, _ = start_with_region(group, pharos, mock, "2s", "--web.enable-mimir-api", f"--alertmanager.config.file={routes}")
    push_document(server, "limits.yml", "tenants: {ops: {ruler_tenant_federation_enabled: true, ruler_min_rule_evaluation_interval: 1s}}")
    ops, rules = {"X-Scope-OrgID": "ops"}, [{"alert": "Hot", "expr": "sum(temperature) > 50"}]
    uploaded = json.dumps({"name": "g", "interval": "1s", "query_offset": "0s", "source_tenants": ["global"], "rules": rules}).encode()
    eventually("the group is accepted", lambda: server.ask("POST", "/mimir/prometheus/config/v1/rules/n", uploaded, ops)[0] == 202, 10)

    def loaded():
        groups = json.loads(server.ask("GET", "/mimir/prometheus/api/v1/rules", headers=ops)[1])["data"]["groups"]
        return [rule for group in groups for rule in group["rules"]]

    def states():
        return [(rule["state"], rule["health"]) for rule in loaded()]

    eventually("the alert fires", lambda: states() == [("firing", "ok")], 20)
    eventually("the alert has the sum of both sources", lambda: float(loaded()[0]["alerts"][0]["value"]) == 100, 30)
    [alert] = loaded()[0]["alerts"]
    for fault, error in [("hung", "no response within 2s"), ("cut off", "unexpected EOF")]:
        region.fault = fault
        eventually(f"the rule fails, because the source is {fault}", lambda: error in loaded()[0].get("lastError", ""), 30)
        assert (states(), loaded()[0]["alerts"]) == ([("firing", "err")], [alert]), fault
        region.fault = None
        region.released.set()
        eventually("the rule recovers", lambda: states() == [("firing", "ok")], 30)
    region.fault = "down"
    eventually("the source is reported", lambda: b"PharosViewSourceDown" in server.ask("GET", "/api/v2/alerts")[1], 30)
    assert (states(), loaded()[0]["alerts"]) == ([("firing", "err")], [alert])


def test_after_a_restore_without_its_document_a_view_fails_until_that_is_pushed(group, pharos):
    """It passed for a tenant without series, so its rules succeeded and resolved their alerts."""
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, store_flag(group), "--web.enable-mimir-api").ready()
    define(server, eu={"tenant": "anonymous"})
    push_document(server, "limits.yml", "tenants: {ops: {ruler_tenant_federation_enabled: true, ruler_min_rule_evaluation_interval: 1s}}")
    ops, rules = {"X-Scope-OrgID": "ops"}, [{"alert": "Overheated", "expr": "sum(temperature) > 50"}]
    uploaded = json.dumps({"name": "g", "interval": "1s", "source_tenants": ["global"], "rules": rules}).encode()
    eventually("the group is accepted", lambda: server.ask("POST", "/mimir/prometheus/config/v1/rules/n", uploaded, ops)[0] == 202, 10)
    eventually("the group is backed up", lambda: any("Overheated" in path.read_text() for path in store_of(group).glob("state/*.jsonl")), 10)
    wipe(server)
    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}", "--object-store.restore-force").ready()

    for path, parameters in [("query", {"query": "temperature"}), ("labels", {})]:
        status, response = get(server, path, partial_response="true", **parameters)
        assert (status, "push views.yml again" in response.get("error", "")) == (503, True)
    eventually("the rule fails", lambda: b"push views.yml again" in server.ask("GET", "/mimir/prometheus/api/v1/rules", headers=ops)[1], 15)
    document = "/api/v1/config/documents/views.yml?expected=1"
    assert server.ask("PUT", document, b"")[0] == 400
    assert server.ask("PUT", document, b"views: {global: {label: region, sources: {eu: {tenant: anonymous}}}}")[0] == 200
    eventually("the view responds", lambda: get(server, "query", query="temperature")[0] == 200, 5)


def test_blocked_queries_and_drop_rules_apply_through_a_view(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, "--web.enable-mimir-api").ready()
    write(server, series("temperature", [now()]))
    define(server, eu={"tenant": "anonymous"})
    blocked = {tenant: {"blocked_queries": [{"pattern": f".*{name}.*", "regex": True}]} for tenant, name in [("global", "huge"), ("anonymous", "vast")]}
    push_document(server, "limits.yml", json.dumps({"tenants": blocked | {"ops": {"ruler_tenant_federation_enabled": True}}}))
    eventually("the limits apply", lambda: get(server, "query", query="huge")[0] == 400, 10)
    error = get(server, "query", query="sum(vast)")[1]["error"]
    assert error.startswith("source eu of view global: ") and "has blocked this query" in error

    ops, rules = {"X-Scope-OrgID": "ops"}, [{"record": "hottest", "expr": 'max(temperature{region="eu"})'}]
    uploaded = json.dumps({"name": "g", "source_tenants": ["global"], "rules": rules}).encode()
    assert server.ask("POST", "/mimir/prometheus/config/v1/rules/n", uploaded, ops)[0] == 202
    eventually("the rule is loaded", lambda: b"hottest" in server.ask("GET", "/mimir/prometheus/api/v1/rules", headers=ops)[1], 10)
    status, refusal = server.ask("PUT", "/api/v1/config/documents/drop.yml?expected=0", b"drop: [{tenant: anonymous, metrics: [temperature]}]")
    assert (status, b"the rule hottest in group g of tenant ops" in refusal) == (400, True)


def test_a_target_whose_tenant_is_a_view_is_down(group, pharos, mock):
    target = mock(lambda _: Response(200, "x 1\n", {"Content-Type": "text/plain"}))
    job = {"job_name": "j", "scrape_interval": "500ms", "static_configs": [{"targets": [target.address], "labels": {"__tenant_id__": "global"}}]}
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    define(server, eu={"tenant": "anonymous"})
    push_document(server, "prometheus.yml", json.dumps({"scrape_configs": [job]}))
    eventually("the target fails", lambda: b"tenant global is a view" in server.ask("GET", "/api/v1/targets", headers=VIEW)[1], 15)
    assert not target.requests


def test_the_example_of_the_manual_runs_against_the_demo(pharos, tmp_path):
    root, ports = Path(__file__).parents[2], [free_port(), free_port()]
    lines = (root / "docs/manual/views.md").read_text().splitlines()
    query, explain = (shlex.split(line.replace(":9190", f":{ports[0]}")) for line in lines if "curl " in line and ":9190" in line)
    environment = os.environ | {"PHAROS": pharos, "DEMO_DIR": str(tmp_path), "DEMO_PORTS": " ".join(map(str, ports))}
    with subprocess.Popen([root / "deploy/demo-regions.sh"], env=environment) as demo:
        try:
            eventually("both regions respond", lambda: '"region":"eu"' in (body := run(*query).stdout) and '"region":"us"' in body, 30)
            assert "us: sum(up)" in run(*explain).stdout
        finally:
            demo.terminate()


def test_a_view_follows_aligned_steps_and_passes_on_a_lookback_limit(group, pharos, mock):
    """The release failed over the query frontend of Thanos, and took the limit for an outage."""

    def frontend(request):
        form = request.form
        form |= {name: float(form[name]) // 60 * 60 for name in ["start", "end"] if name in form}
        return Response(*server.ask("GET", f"{request.path}?{urlencode(form)}"))

    server, end = group.pharos(pharos, ADMIN, ONE_PARTITION).ready(), now() // MINUTE * MINUTE - MINUTE
    write(server, *requests(range(end - 20 * MINUTE, end, 15_000), 1.0))
    define(server, eu={"tenant": "anonymous"}, us={"urls": [mock(frontend).url]})
    aligned = {"start": end / 1000 - 600, "end": end / 1000, "step": 60}
    unaligned = aligned | {"start": aligned["start"] + 47.5, "end": aligned["end"] + 47.5}
    status, response = get(server, "query_range", query="sum(requests)", **unaligned)
    assert status == 200 and "source us requires" in response["infos"][0], response
    assert response["data"] == data(server, "query_range", {}, query="2 * sum(requests)", **aligned)
    assert data(server, "explain", query="sum(requests)", analyze="true", **unaligned)
    assert data(server, "query_range", query='requests{region="eu"}', **unaligned)["result"][0]["values"][0][0] == unaligned["start"]

    push_document(server, "limits.yml", "tenants: {anonymous: {max_query_lookback: 1h}}")
    longer = {"query": "count(requests)", **aligned, "start": aligned["end"] - 7200}
    eventually("the limit applies", lambda: "warnings" in get(server, "query_range", {}, **longer)[1], 10)
    status, response = get(server, "query_range", **longer)
    assert status == 200 and set(points(response["data"]).values()) == {8}, response
    assert [it.partition("older than its ")[2] for it in response["warnings"]] == [f"max_query_lookback (source {it})" for it in ["eu", "us"]]


def test_the_managed_services_of_clouds_can_be_sources(group, pharos, mock):
    """The release had no cloud credentials for them, and sent parameters that Google rejects."""

    def service(request):
        if request.path.endswith("/token"):
            return as_json({"access_token": request.query.get("scopes") or request.form["scope"], "expires_in": 3600})
        if (request.query | request.form).keys() - {"query", "time", "start", "end", "step", "match[]"}:
            return Response(400, "Cannot bind query parameter")
        return Region()(request) if "query" in request.form else as_json({"status": "success", "data": ["api"]})

    cloud = mock(service)
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, environment=environment(group.folder, cloud, AZURE_AUTHORITY_HOST=cloud.url)).ready()
    azure = {"oauth": {"client_id": "00000000-0000-0000-0000-000000000001", "tenant_id": "t", "client_secret": "s"}}
    sources = {
        "amazon": ({"sigv4": {"region": "r", "access_key": "a", "secret_key": "s"}}, "/r/aps/aws4_request"),
        "azure": ({"azuread": azure}, "Bearer https://prometheus.monitor.azure.com/.default"),
        "google": ({"google_iam": {}}, "Bearer https://www.googleapis.com/auth/monitoring.read"),
        "proxied": ({"kind": "managed"}, "none"),
    }
    define(server, **{name: {"urls": [f"{cloud.url}/{name}"], **keys} for name, (keys, _) in sources.items()})
    assert values(get(server, "query", query="sum(temperature)")[1]) == ["360"]
    assert data(server, "label/job/values", limit=5, **{"match[]": "temperature"}) == ["api"]
    for name, (_, expected) in sources.items():
        assert {expected in it.headers.get("Authorization", "none") for it in cloud.requests if it.path.startswith(f"/{name}/")} == {True}, name


def test_a_response_that_decodes_to_more_than_the_budget_is_refused(group, pharos, mock):
    """The release charged twice the JSON, and could be killed by what that became."""
    bodies = {"values": {"data": ["a"] * 400_000}, "series": {"data": [{}] * 400_000}, "query": {"data": {"resultType": "vector", "result": [{"metric": {}}] * 100_000}}}
    source = mock(lambda request: as_json({"status": "success", **bodies[request.path.rpartition("/")[2]]}))
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, "--query.max-total-memory=32MB").ready()
    define(server, us={"urls": [source.url]})
    for path in ["label/job/values", "series", "query"]:
        status, response = get(server, path, query="x", **{"match[]": "x"})
        assert status == 422 and "memory" in response["error"], (path, response)
    bodies["values"]["data"] = ["a"] * 50_000
    assert data(server, "label/job/values") == ["a"]


def test_a_source_blocks_the_same_queries_through_a_view_as_directly(group, pharos):
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    define(server, eu={"tenant": "anonymous"})
    entries = [
        {"pattern": 'sum by (a, b) (x{p=~"(?i)q"})'},
        {"step_size_shorter_than": "1m"},
        {"unaligned_range_queries": True},
        {"time_range_longer_than": "30m"},
    ]
    push_document(server, "limits.yml", json.dumps({"tenants": {"anonymous": {"blocked_queries": entries}}}))
    eventually("the limits apply", lambda: get(server, "query", {}, query=entries[0]["pattern"])[0] == 400, 10)
    cases = [
        ("query", {"query": 'sum by (b, a) (x{p=~"(?i)q"})'}),
        *(("query_range", {"query": "x", "start": 0, "end": end, "step": step}) for end, step in [(600, 15), (601, 60), (3600, 60), (600, 60)]),
        ("query", {"query": "max_over_time(sum(x)[1h:15s])"}),
    ]
    for headers in [{}, VIEW]:
        errors = [get(server, path, headers, **parameters)[1].get("error") for path, parameters in cases]
        assert [error and "has blocked" in error for error in errors] == 4 * [True] + 2 * [None], errors


def test_the_warning_of_a_source_is_masked_after_it_is_classified(group, pharos, mock):
    body = {"status": "success", "data": {"resultType": "vector", "result": []}, "warnings": ["PromQL warning: hunter2%252Fhunter3"]}
    source = mock(lambda _: Response(200, json.dumps(body)))
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    define(server, eu={"urls": [f"{source.url}?token=hunter2/hunter3&language=PromQL"]})
    status, response = get(server, "query", query="x")
    assert status == 200 and "hunter" not in str(response["warnings"]), response


def test_a_reader_does_not_get_the_token_that_a_source_repeats(group, pharos, mock):
    token = "hunter2/hunter3+"
    responses = {
        "bare": Response(400, json.dumps({"status": "error", "error": f"1:5: invalid token {token}"})),
        "login": Response(500, "/login?rd=" + quote(f"/?token={quote(token, safe='')}", safe="")),
        "header": Response(403, "invalid token hunter4"),
    }
    source = mock(lambda request: responses[request.path.split("/")[1]])
    server = group.pharos(pharos, ADMIN, ONE_PARTITION).ready()
    parameters = urlencode({"token": token, "nocache": 1})
    define(server, **{name: {"urls": [f"{source.url}/{name}?{parameters}"], "authorization": {"credentials": "hunter4"}} for name in responses})
    for name, kept in [("bare", "1:5: invalid token"), ("login", "status 500: /login"), ("header", "status 403")]:
        error = get(server, "query", query=f'x{{region="{name}"}}')[1]["error"]
        assert kept in error and "hunter" not in error, error
