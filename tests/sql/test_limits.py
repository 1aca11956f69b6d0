"""Bad and expensive statements fail with a clear error, and the node stays usable."""

import csv
import http.client
import io
import json
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa
import pyarrow.parquet
import pytest
from dataset import FORM, ask, load, rows, start
from servers import Server, Servers, eventually

CROSS = "FROM cpu a, cpu b, cpu c, cpu d"


def chained(step: str) -> str:
    steps = "".join(f", t{at + 1} AS ({step.replace('@', f't{at}')})" for at in range(40))
    return f"WITH t0 AS (SELECT value AS x FROM cpu){steps} SELECT * FROM t40 WHERE x > 0"


REFUSED = [
    ("SELECT 1,\n  (2 FROM cpu", "2:6: Expected: )"),
    ("SELECT 'open", "1:8: Unterminated"),
    ("SELECT * FROM", "1:14: Expected"),
    ("SELECT nope FROM cpu", "1:8: column 'nope' not found"),
    ("SELECT nope(1)", "1:8: Invalid function 'nope'"),
    ("SELECT * FROM CPU", "1:15: table"),
    ("SELECT 1; SELECT 2", "1:11: expected the end"),
    ("SELECT * FROM promql('sum(')", "in promql(): 1:5"),
    ("SELECT * FROM promql('1', 0, 1, 0)", "positive step"),
    ("SELECT * FROM promql('1', 0, now(), 1)", "11000 steps"),
    ("SELECT * FROM 'samples.csv'", "not found"),
    ("SELECT * FROM read_csv('samples.csv')", "not found"),
    ("SELECT * FROM information_schema.df_settings", "not found"),
    ("COPY cpu TO 'samples.csv'", "read-only"),
    ("CREATE EXTERNAL TABLE t (a INT) STORED AS PARQUET LOCATION 'samples'", "read-only"),
    ("SET datafusion.execution.batch_size = 1", "read-only"),
    ("SHOW ALL", "read-only"),
    ("SELECT 1 INTO t", "read-only"),
    ("EXPLAIN DELETE FROM cpu", "read-only"),
    ("WITH RECURSIVE t AS (SELECT 1 UNION ALL SELECT * FROM t) SELECT * FROM t", "Recursive"),
    ("SELECT 1" + " " * 70_000, "longer than"),
    ("SELECT " + "(" * 10_000, "1:40: parentheses"),
    ("SELECT 1" + "+1" * 20_000, "operators"),
    ("SELECT 1" + "+1" * 1990, "nested"),
    ("SELECT " + "- " * 1990 + "1", "nested"),
    ("SELECT " + "CAST(" * 31 + "1 1", "1:"),
    ("SELECT 1 FROM cpu" + " UNION ALL SELECT 1 FROM cpu" * 256, "more than 256 tables"),
    (chained("SELECT * FROM @ UNION ALL SELECT * FROM @"), "--query.max-memory"),
    ("SELECT 1 FROM cpu GROUP BY CUBE (job" + "".join(f", value + {at}" for at in range(40)) + ")", "--query.max-memory"),
    ("SELECT approx_percentile_cont(value, 0.5, 10000000000) FROM cpu", "--query.max-memory"),
    ("SELECT sum(job) FROM cpu", "No function matches"),
    ("SELECT repeat(job, 1000000) FROM cpu", "--query.max-memory"),
    (f"SELECT * {CROSS} ORDER BY a.value + d.value", "--query.max-memory"),
    ("SELECT sum(a.value + b.value) OVER () FROM cpu a, cpu b", "--query.max-memory"),
]


@pytest.mark.parametrize(("query", "reason"), REFUSED, ids=lambda text: text[:30])
def test_a_statement_is_refused_with_its_reason(node: Server, query: str, reason: str) -> None:
    status, body = ask(node, query)
    assert status in (400, 422) and reason in json.loads(body)["error"], (status, body[:300])


def test_the_deepest_statements_fit_on_the_stack(node: Server) -> None:
    assert rows(node, "SELECT 1" + "+1" * 255) == [[256]]
    assert rows(node, "SELECT 1" + "::INT" * 255) == [[1]]
    assert rows(node, "SELECT * FROM (" * 32 + "SELECT 1" + ") t" * 32) == [[1]]
    assert len(rows(node, "SELECT 1" + " UNION ALL SELECT 1" * 255)) == 256


def active(node: Server) -> Any:
    return node.data("/api/v1/status/active_queries")


@pytest.mark.parametrize("condition", ["true", "a.value + b.value + c.value < -1000"])
def test_a_huge_join_stops_at_the_timeout(group: Servers, condition: str) -> None:
    # On a fast machine, the join would reach the small memory limit of the shared node first.
    [node] = start(group, 1, "--query.max-concurrency=1")
    load([node])
    query = f"SELECT sum(a.value * b.value * c.value) FROM (SELECT value FROM cpu LIMIT 400) a, cpu b, cpu c WHERE {condition}"
    status, body = ask(node, query, timeout="300ms")
    assert (status, json.loads(body)["errorType"]) == (503, "timeout"), body
    eventually("the query has ended", lambda: not active(node))


def begin_export(node: Server, kind: str, encoding: str = "identity") -> tuple[http.client.HTTPConnection, http.client.HTTPResponse]:
    eventually("earlier queries have ended", lambda: not active(node))
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
    connection.request("POST", "/api/v1/sql", urlencode({"query": "SELECT uuid() FROM cpu a, cpu b", "format": kind}), FORM | {"Accept-Encoding": encoding})
    response = connection.getresponse()
    assert response.status == 200
    return connection, response


READERS: dict[str, Callable[[bytes], object]] = {
    "json": json.loads,
    "csv": lambda data: list(csv.reader(io.StringIO(data.decode()), strict=True)),
    "arrow": lambda data: pa.ipc.open_stream(data).read_all(),
    "parquet": lambda data: pyarrow.parquet.read_table(io.BytesIO(data)),
}


@pytest.mark.parametrize("kind", READERS)
def test_an_export_that_is_canceled_midway_does_not_look_complete(node: Server, kind: str) -> None:
    _connection, response = begin_export(node, kind)
    [query] = active(node)
    assert node.ask("POST", f"/api/v1/status/active_queries/cancel?id={query['id']}")[0] == 200
    with pytest.raises(http.client.IncompleteRead) as aborted:
        response.read()
    assert b"error: query was canceled" in aborted.value.partial[-100:]
    with pytest.raises((ValueError, OSError, csv.Error)):
        READERS[kind](aborted.value.partial)


def test_a_compressed_export_is_aborted_too(node: Server) -> None:
    _connection, response = begin_export(node, "csv", "gzip")
    assert response.headers["Content-Encoding"] == "gzip"
    [query] = active(node)
    assert node.ask("POST", f"/api/v1/status/active_queries/cancel?id={query['id']}")[0] == 200
    with pytest.raises(http.client.IncompleteRead):
        response.read()


def test_an_export_holds_its_slot_until_the_client_disconnects(node: Server) -> None:
    connection, _response = begin_export(node, "arrow")
    assert b"query queue" in ask(node, "SELECT 1", timeout="50ms")[1]
    connection.close()
    assert rows(node, "SELECT 1") == [[1]]


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT DISTINCT value FROM cpu ORDER BY value",
        "SELECT instance, max(ts) FROM cpu WHERE value > 0 GROUP BY instance ORDER BY 2 DESC",
    ],
)
def test_a_huge_limit_costs_no_memory(node: Server, statement: str) -> None:
    assert sorted(map(str, rows(node, f"{statement} LIMIT 2147483647"))) == sorted(map(str, rows(node, statement)))
