"""Blocked queries, dropped series, and the report of unused metrics."""

from urllib.parse import urlencode

from samples import ADMIN, push_document
from servers import eventually


def test_a_blocked_query_is_refused_with_the_reason(group, pharos):
    server = group.pharos(pharos, ADMIN).ready()
    push_document(server, "limits.yml", "default: {blocked_queries: [{pattern: '.*huge.*', regex: true, reason: ask Ann}]}\ntenants: {free: {blocked_queries: []}}")
    path = "/api/v1/query?" + urlencode({"query": "sum(huge_total)"})
    eventually("the limits apply", lambda: server.ask("GET", path)[0] == 400, 10)
    assert b"the operator has blocked this query: ask Ann" in server.ask("GET", path)[1]
    assert server.ask("GET", path, headers={"X-Scope-OrgID": "free"})[0] == 200
    assert server.ask("GET", "/api/v1/query?query=small")[0] == 200
