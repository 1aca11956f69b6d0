"""Usage and refusals by tenant: in the metrics, the log, the API and the query log."""

import hashlib
import json
import re
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest
from nodes import cluster, log_of
from samples import ADMIN, HOUR, MINUTE, ONE_PARTITION, compressed, label_fields, now, push_document, sample_fields, series
from servers import WRITE_HEADERS, Server, eventually
from wire import field


def push(server: Server, tenant: str, *encoded: bytes, headers: Mapping[str, str] = {}) -> int:
    return server.ask("POST", "/api/v1/write", compressed(*encoded), {**WRITE_HEADERS, "X-Scope-OrgID": tenant, **headers})[0]


def by_tenant(servers: list[Server], name: str, **labels: str) -> dict[str, float]:
    """Sums a metric over the servers, as `sum by (tenant)` does."""
    sums: dict[str, float] = {}
    for server in servers:
        for found, value in re.findall(rf"^{name}{{(.*)}} (\S+)$", server.ask("GET", "/metrics")[1].decode(), re.MULTILINE):
            pairs = dict(re.findall(r'(\w+)="([^"]*)"', found))
            if labels.items() <= pairs.items():
                sums[pairs["tenant"]] = sums.get(pairs["tenant"], 0) + float(value)
    return sums


def set_limits(server: Server, tenants: Mapping[str, object]) -> None:
    push_document(server, "limits.yml", json.dumps({"tenants": tenants}))
    eventually("the limits apply", lambda: "using the limits" in log_of(server), 30)


def test_sums_by_tenant_equal_what_was_sent_across_a_failover(group, pharos):
    """The release exported nothing by tenant."""
    nodes = cluster(group, pharos, 3, "--cluster.partitions=6")
    sizes = {"a": 30, "b": 7}
    start = now()

    def send(receivers, at):
        for receiver, (tenant, size) in zip(receivers, sizes.items()):
            encoded = [series("m", [at], instance=str(number)) for number in range(size)]
            eventually("the samples are stored", lambda: push(receiver, tenant, *encoded) == 204, 60)

    send(nodes, start)
    assert push(nodes[1], "b", series("m", [start], 2.0, instance="0")) == 400
    eventually("each series counts once", lambda: by_tenant(nodes, "pharos_tenant_series") == sizes, 30)
    assert [(it["tenant"], it["reason"]) for it in nodes[0].data("/api/v1/status/refusals")] == [("b", "duplicate_timestamp")]

    eventually("the third node leads series", lambda: sum(by_tenant(nodes[2:], "pharos_tenant_series").values()) > 0, 60)
    nodes.pop().kill()
    send(nodes[::-1], start + 1)
    eventually("the new leaders count the series", lambda: by_tenant(nodes, "pharos_tenant_series") == sizes, 60)
    assert by_tenant(nodes, "pharos_tenant_samples_total") == {"a": 60, "b": 14}
    assert by_tenant(nodes, "pharos_tenant_refused_samples_total") == {"b": 1}


def test_each_reason_of_one_request_leads_to_its_tenant_client_and_series(group, pharos):
    """The release counted refusals only by reason, and logged none."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--web.enable-remote-write-receiver").ready()
    limits = {"max_global_series_per_user": 3, "max_label_value_length": 30, "out_of_order_time_window": "10m"}
    set_limits(server, {"a": limits | {"accept_ha_samples": True, "ha_max_clusters": 1}})
    at = now()
    assert push(server, "a", series("of_duplicate_timestamp", [at]), series("of_too_old", [at]), series("m", [at], cluster="1", __replica__="r")) == 204

    refused = {
        "duplicate_timestamp": series("of_duplicate_timestamp", [at], 2.0),
        "too_old": series("of_too_old", [at - HOUR // 2]),
        "too_far_ahead": series("of_too_far_ahead", [at + 20 * MINUTE]),
        "out_of_bounds": series("of_out_of_bounds", [at * 1000]),
        "series_limit": series("of_series_limit", [at]),
        "label_limit": series("of_label_limit", [at], long="x" * 31),
        "invalid_labels": field(1, label_fields({"name": "of_invalid_labels"}) + sample_fields([at])),
        "histogram": series("of_histogram", [], more=field(4, field(1, 1) + field(4, 200) + field(15, at))),
        "ha_cluster": series("of_ha_cluster", [at], cluster="2", __replica__="r"),
    }
    for _ in range(3):
        assert push(server, "a", *refused.values(), headers={"User-Agent": "edge/1", "X-Forwarded-For": "192.0.2.7"}) == 400

    listed = {it["reason"]: it for it in server.data("/api/v1/status/refusals", tenant="a")}
    lines = [line for line in log_of(server).splitlines() if "refused a push" in line]
    assert listed.keys() == refused.keys() and len(lines) == len(refused)
    for reason, it in listed.items():
        assert [it[key] for key in ["tenant", "samples", "clientIP", "forwardedFor", "userAgent"]] == ["a", 1, "127.0.0.1", "192.0.2.7", "edge/1"]
        assert f"of_{reason}" in it["series"]
        assert any(all(part in line for part in ["tenant=a", f"reason={reason}", "client=127.0.0.1", f"of_{reason}"]) for line in lines)
        assert by_tenant([server], "pharos_tenant_refused_samples_total", reason=reason) == {"a": 3}


def test_the_reasons_that_need_another_state_have_an_owner_too(group, pharos):
    """The release counted them without a tenant."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--storage.head.max-memory=1MiB").ready()
    set_limits(server, {"pair": {"accept_ha_samples": True}, "strict": {"out_of_order_time_window": "0s"}})
    at = now() - 20 * MINUTE

    def export(tenant, name, times_ns, **labels):
        attributes = [{"key": key, "value": {"stringValue": value}} for key, value in labels.items()]
        points = [{"attributes": attributes, "timeUnixNano": str(at * 10**6 + ns), "asInt": 1} for ns in times_ns]
        counter = {"name": name, "sum": {"aggregationTemporality": 1, "isMonotonic": True, "dataPoints": points}}
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [counter]}]}]}).encode()
        return server.ask("POST", "/otlp/v1/metrics", body, {"Content-Type": "application/json", "X-Scope-OrgID": tenant})[0]

    assert [push(server, "strict", series("of_out_of_order", [ts])) for ts in (at, at - 1)] == [204, 400]
    assert [export("deltas", "of_undecidable_delta", times) for times in (range(0, 2000 * 10**6, 10**6), [1])] == [200, 400]
    assert [export("pair", name, [0], cluster="c", __replica__=name) for name in ("elected", "of_awaited_delta")] == [200, 400]
    without_samples = b"".join(field(4, symbol) for symbol in ["", "__name__", "of_no_samples"]) + field(5, field(1, bytes([1, 2])))
    assert push(server, "empty", without_samples, headers={"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request"}) == 400
    explosion = [series("of_memory_limit", [now()], id=f"{number:0100}") for number in range(5000)]
    eventually("the heads are full", lambda: push(server, "large", *explosion) == 400)

    reasons = {"strict": "out_of_order", "deltas": "undecidable_delta", "pair": "awaited_delta", "empty": "no_samples", "large": "memory_limit"}
    for tenant, reason in reasons.items():
        [it] = [it for it in server.data("/api/v1/status/refusals", tenant=tenant) if it["reason"] != "retry_later"]
        assert (it["reason"], it["clientIP"], f"of_{reason}" in it["series"]) == (reason, "127.0.0.1", True), it
        assert re.search(f"refused a push.*tenant={tenant} reason={reason} client=127.0.0.1.*of_{reason}", log_of(server))
        assert by_tenant([server], "pharos_tenant_refused_samples_total", reason=reason) == {tenant: it["samples"]}


def test_otlp_and_requests_that_are_refused_as_a_whole_have_an_owner(group, pharos):
    """The release counted them without a tenant."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    set_limits(server, {"fast": {"request_rate": 0.001, "request_burst_size": 1}})
    points = {"name": "of.otlp", "sum": {"dataPoints": [{"asDouble": 1, "timeUnixNano": str(now() * 10**6)}]}}
    export = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [points]}]}]}).encode()

    assert [push(server, "fast", series("m", [now()])) for _ in range(2)] == [204, 429]
    assert push(server, "garbled", b"\xff") == 400
    assert server.ask("POST", "/api/v1/write", b"", WRITE_HEADERS | {"X-Scope-OrgID": "large", "Content-Length": str(1 << 30)})[0] == 413
    status, body = server.ask("POST", "/otlp/v1/metrics", export, {"Content-Type": "application/json", "X-Scope-OrgID": "otel"})
    assert (status, json.loads(body)["partialSuccess"]["rejectedDataPoints"]) == (200, 1)

    listed = {it["tenant"]: (it["reason"], it["samples"], it["series"]) for it in server.data("/api/v1/status/refusals")}
    whole = {"fast": "rate_limit", "garbled": "bad_request", "large": "too_large"}
    assert listed == {tenant: (reason, None, "") for tenant, reason in whole.items()} | {"otel": ("untranslated", 1, "of.otlp")}
    assert by_tenant([server], "pharos_tenant_refused_requests_total") == dict.fromkeys(whole, 1)


@pytest.mark.parametrize("tenants", [700, pytest.param(9_990, marks=pytest.mark.long)])
def test_many_tenants_leave_metrics_and_log_bounded_and_those_that_matter_named(group, pharos, tenants):
    """The release logged a line for each request with invalid labels."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    set_limits(server, {"near": {"max_global_series_per_user": 5, "ingestion_rate": 1000}})
    at = now()

    def send_all(*encoded):
        with ThreadPoolExecutor(16) as pool:
            assert set(pool.map(lambda number: push(server, f"t{number}", *encoded), range(tenants))) == {204}

    send_all(series("m", [at]))
    assert sum(by_tenant([server], "pharos_tenant_samples_total").values()) == tenants
    assert push(server, "large", *(series("m", [at], n=str(n)) for n in range(100))) == 204
    assert push(server, "near", *(series("m", [at], n=str(n)) for n in range(4))) == 204
    eventually("all series count", lambda: sum(by_tenant([server], "pharos_tenant_series").values()) == tenants + 104, 30)
    counts = by_tenant([server], "pharos_tenant_series")
    assert (len(counts), counts["large"], counts["near"]) == (501, 100, 4)
    for name, value in [("pharos_tenant_limit", 5), ("pharos_tenant_limit_usage", 4)]:
        assert by_tenant([server], name, limit="max_global_series_per_user") == {"near": value}
    assert 0 < by_tenant([server], "pharos_tenant_limit_usage", limit="ingestion_rate")["near"] < 1

    send_all(field(1, label_fields({"no": "name"}) + sample_fields([at])))
    assert len(by_tenant([server], "pharos_tenant_refused_samples_total")) <= 501
    minutes = (now() - at) // MINUTE + 1
    assert 100 <= log_of(server).count("refused a push") <= 100 * minutes
    assert len(server.data("/api/v1/status/refusals", tenant="t0")) == 1


def test_a_tenant_sees_only_its_own_refusals_and_the_query_log_names_the_caller(group, pharos, tmp_path):
    """The query log of the release had no tenant, user or dashboard."""
    log = tmp_path / "queries.log"
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, config=f"global: {{query_log_file: {log}}}").ready()
    grants = {name: {"roles": ["read", "write"], "tenants": [name]} for name in "ab"} | {"ops": {"roles": ["operator"]}}
    tokens = {name: f"pharos_{name:A<43}" for name in grants}
    login = {name: {"Authorization": f"Bearer {token}"} for name, token in tokens.items()}
    identities = [{"name": f"of-{name}", "token_sha256": hashlib.sha256(tokens[name].encode()).hexdigest(), "grants": [grants[name]]} for name in grants]
    assert server.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", json.dumps({"identities": identities}).encode(), login["ops"])[0] == 200
    eventually("the policy applies", lambda: server.ask("GET", "/api/v1/labels")[0] == 401, 10)

    grafana = {"X-Grafana-User": "viewer", "X-Dashboard-Uid": "nodes", "X-Panel-Id": "2"}
    assert server.ask("GET", "/api/v1/query?query=up", b"", login["a"] | grafana)[0] == 200
    eventually("the query is logged", lambda: log.read_text().endswith("\n"), 10)
    line = json.loads(log.read_text())
    assert [line.get("tenant"), *map(line["httpRequest"].get, ["identity", "user", "dashboard", "panel"])] == ["a", "of-a", "viewer", "nodes", "2"]
    seconds = re.findall(r'pharos_tenant_query_seconds_total{tenant="(.*)"} (\S+)', server.ask("GET", "/metrics", b"", login["ops"])[1].decode())
    assert [(tenant, float(value) > 0) for tenant, value in seconds] == [("a", True)]

    def seen_by(name, parameters=""):
        status, body = server.ask("GET", f"/api/v1/status/refusals{parameters}", b"", login[name])
        return sorted(it["identity"] for it in json.loads(body)["data"]) if status == 200 else status

    assert [push(server, name, series("m", [now() * 1000]), headers=login[name]) for name in "ab"] == [400, 400]
    assert [seen_by("a"), seen_by("b"), seen_by("a", "?tenant=b"), seen_by("ops")] == [["of-a"], ["of-b"], 403, ["of-a", "of-b"]]
