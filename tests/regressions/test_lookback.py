"""`max_query_lookback` hides only the samples of its own tenant, and the response says so."""

import json
from urllib.parse import urlencode

import cramjam
import pytest
from samples import ADMIN, HOUR, MINUTE, compressed, now, push_document, series
from servers import WRITE_HEADERS, eventually
from wire import field

BOTH = {"X-Scope-OrgID": "small|large"}
WARNING = "the result leaves out the samples of tenant small that are older than its max_query_lookback"


@pytest.fixture
def server(group, pharos):
    """A node on which both tenants have `orders` for five hours, and `ended` only four hours ago."""
    server = group.pharos(pharos, ADMIN, "--web.enable-mimir-api").ready()
    first = now() - 5 * HOUR + MINUTE // 2
    body = compressed(series("ended", [first + HOUR]), series("orders", range(first, first + 5 * HOUR, MINUTE)))
    for tenant in ("small", "large"):
        assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | {"X-Scope-OrgID": tenant})[0] == 204
    push_document(server, "limits.yml", "tenants: {small: {max_query_lookback: 1h, ruler_min_rule_evaluation_interval: 1s}, large: {max_query_lookback: 1d}}")
    small = {"X-Scope-OrgID": "small"}
    eventually("the limits apply", lambda: b'"max_query_lookback":"1h"' in server.ask("GET", "/api/v1/user_limits", headers=small)[1], 10)
    return server


def get(server, path, **parameters):
    status, body = server.ask("GET", f"{path}?{urlencode(parameters)}", headers=BOTH)
    assert status == 200, body
    response = json.loads(body)
    return response["data"], response.get("warnings", [])


def test_queries_and_lookups_cut_only_the_tenant_with_the_limit(server):
    """The release applied the shortest lookback to all tenants, without a warning."""
    for expression, values, warnings in [
        ('sum_over_time(orders{__tenant_id__="large"}[5h])', ["300"], []),
        ("sort(sum_over_time(orders[5h]))", ["60", "300"], [WARNING]),
        ("sum_over_time(orders[10m])", ["10", "10"], []),
        ("sum(ended offset 239m)", ["1"], [WARNING]),
    ]:
        data, warned = get(server, "/api/v1/query", query=expression)
        assert ([element["value"][1] for element in data["result"]], warned) == (values, warnings), expression

    old = {"start": (now() - 5 * HOUR) / 1000, "end": (now() - 3 * HOUR) / 1000}
    assert get(server, "/api/v1/label/__tenant_id__/values", **old) == (["large"], [WARNING])
    data, warned = get(server, "/api/v1/series", **old, **{"match[]": "ended"})
    assert ([labels["__tenant_id__"] for labels in data], warned) == (["large"], [WARNING])


def test_sql_and_remote_read_cut_only_the_tenant_with_the_limit(server):
    """The release applied the shortest lookback to all tenants, without a warning."""
    start, statement = now() - 6 * HOUR, "SELECT count(*) AS n FROM orders"
    assert get(server, "/api/v1/sql", query=statement, start=start / 1000)[1] == [WARNING]
    parameters = urlencode({"query": statement, "start": start / 1000, "format": "csv"})
    _, headers, body = server.exchange("GET", f"/api/v1/sql?{parameters}", b"", BOTH)
    assert (body.split(), json.loads(headers["x-pharos-warnings"])) == ([b"n", b"360"], [WARNING])

    request = compressed(field(1, field(1, start) + field(2, start + 3 * HOUR) + field(3, field(2, "__name__") + field(3, "ended"))))
    _, headers, body = server.exchange("POST", "/api/v1/read", request, BOTH)
    body = bytes(cramjam.snappy.decompress_raw(body))
    assert (b"large" in body, b"small" in body, json.loads(headers["x-pharos-warnings"])) == (True, False, [WARNING])


def test_an_uploaded_rule_says_that_its_range_was_cut(server):
    """The release recorded the sum of one hour in place of five, without a word."""
    small = {"X-Scope-OrgID": "small"}
    rules = [{"record": "long", "expr": "sum_over_time(orders[5h])"}, {"record": "short", "expr": "sum_over_time(orders[10m])"}]
    for window in ("5h", "10m"):
        annotations = {"orders": '{{ query "sum_over_time(orders[' + window + '])" | first | value }}'}
        rules.append({"alert": f"Orders{window}", "expr": "vector(1)", "annotations": annotations})
    group = json.dumps({"name": "g", "interval": "1s", "rules": rules}).encode()
    assert server.ask("POST", "/mimir/prometheus/config/v1/rules/n", group, small)[0] == 202

    def states():
        groups = json.loads(server.ask("GET", "/mimir/prometheus/api/v1/rules", headers=small)[1])["data"]["groups"]
        return [(rule["health"], rule.get("lastError", "")) for group in groups for rule in group["rules"]]

    eventually("the rules are evaluated", lambda: [health for health, _ in states()] == ["ok"] * len(rules), 30)
    assert states() == [("ok", WARNING), ("ok", ""), ("ok", WARNING), ("ok", "")]
