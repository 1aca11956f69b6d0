"""SQL cannot harm a node, and returns what DuckDB returns."""

import csv
import http.client
import io
import json
import math
import os
import shutil
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

import pytest
from cramjam import snappy
from servers import eventually, servers
from wire import field

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
ENDLESS = "SELECT " + "(SELECT " * 30 + "1" + ")" * 30
HOURS = "(VALUES " + ", ".join(f"(to_timestamp({hour * 3600}))" for hour in range(48)) + ") t(ts)"
pytestmark = pytest.mark.xdist_group("sql")


def ask(node, query, tenant="anonymous", **parameters):
    return node.ask("POST", "/api/v1/sql", urlencode({"query": query, **parameters}).encode(), {**FORM, "X-Scope-OrgID": tenant})


def rows(node, query, **parameters):
    status, body = ask(node, query, **parameters)
    assert status == 200, body
    return json.loads(body)["data"]["rows"]


def start(group, program, *flags):
    node = group.pharos(program, "--memory.limit=512MB", *flags).ready()
    eventually("SQL is available", lambda: ask(node, "SELECT 1")[0] == 200, seconds=30)
    return node


def begin(node, query, tenant="anonymous"):
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
    connection.request("POST", "/api/v1/sql", urlencode({"query": query}), {**FORM, "X-Scope-OrgID": tenant})
    return connection


def computing(node):
    """Returns the scheduling policies of the threads that run statements, in the node and in its children."""
    found = []
    for pid in [node.process.pid, *(child["Pid"] for child in node.children())]:
        try:
            stats = [path.read_text().split() for path in Path(f"/proc/{pid}/task").glob("*/stat")]
        except OSError:
            continue
        found += [int(stat[40]) for stat in stats if stat[1:3] == ["(sql)", "R"]]
    return found


@pytest.fixture(scope="module")
def node(pharos):
    now_ms = int(time.time() * 1000)
    series = [
        ({"__name__": "ok", "job": "idle"}, [0.0]),
        ({"__name__": "total", "job": "idle"}, [0.0]),
        ({"__name__": "total", "job": "down"}, [4.0]),
        ({"__name__": "spike"}, [1.0, math.nan, 1.0, 1e300, 1.0, math.inf, 1.0, 1.0]),
        *(({"__name__": "bucket", "le": le}, [1.0]) for le in ["0.5", "2", "+Inf"]),
        *(({"__name__": "m", "job": "api", "instance": str(host)}, [1.0] * 200) for host in range(100)),
    ]
    request = b""
    for labels, values in series:
        names = b"".join(field(1, field(1, name) + field(2, text)) for name, text in sorted(labels.items()))
        request += field(1, names + b"".join(field(2, field(1, value) + field(2, now_ms - 1000 + at)) for at, value in enumerate(values)))
    with servers() as group:
        started = start(group, pharos)
        assert started.write(bytes(snappy.compress_raw(request)))[0] == 204
        yield started


def test_work_ends_at_the_deadline_and_when_the_client_leaves(group, pharos):
    node = start(group, pharos)
    assert ask(node, ENDLESS, timeout="500ms")[0] == 503
    eventually("the work has ended", lambda: not computing(node), seconds=5)
    connection = begin(node, ENDLESS)
    eventually("the work has begun", lambda: computing(node), seconds=20)
    connection.close()
    eventually("the work has ended", lambda: not computing(node), seconds=5)


def test_the_only_tenant_has_normal_priority_and_its_work_dies_with_the_node(group, pharos):
    node = start(group, pharos)
    _connection = begin(node, ENDLESS)
    eventually("the work has begun at normal priority", lambda: os.SCHED_OTHER in computing(node), seconds=10)
    [child] = node.children()
    assert Path(f"/proc/{child['Pid']}/oom_score_adj").read_text() == "1000\n"
    node.kill()

    def has_ended():
        try:
            return Path(f"/proc/{child['Pid']}/stat").read_text().split()[2] == "Z"
        except OSError:
            return True

    eventually("the child has ended", has_ended, seconds=10)


def test_a_busy_tenant_gets_a_low_priority_and_leaves_a_process_for_others(group, pharos):
    node = start(group, pharos)
    _connections = [begin(node, ENDLESS, "noisy") for _ in range(20)]
    eventually("the work has a low priority", lambda: os.SCHED_IDLE in computing(node), seconds=10)
    assert rows(node, "SELECT 1", tenant="quiet", timeout="10s") == [[1]]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT max(length(x || instance)) FROM (SELECT repeat(max(job), 8000) x FROM m) a, m",
        "SELECT (SELECT repeat(max(job), 8000) FROM m) FROM m",
        f"SELECT {', '.join(f'lpad(job, {1000 - at})' for at in range(40))} FROM m",
    ],
    ids=["join", "subquery", "columns"],
)
def test_memory_beyond_the_limit_fails_only_its_statement(node, query):
    status, body = ask(node, query, limit=1)
    assert status == 422 and b"--query.max-total-memory" in body, (status, body[:200])
    assert rows(node, "SELECT count(*) FROM m") == [[20_000]]


def test_a_process_is_reused_and_can_be_replaced_after_the_binary_was(group, pharos):
    program = group.folder / "pharos"
    try:
        os.link(pharos, program)
    except OSError:
        shutil.copy(pharos, program)
    node = start(group, str(program))
    program.unlink()
    program.write_text("another release")

    def is_reused():
        before = [child["Pid"] for child in node.children()]
        return rows(node, "SELECT 1") and before and before == [child["Pid"] for child in node.children()]

    eventually("a statement takes the idle process", is_reused, seconds=10)
    with ThreadPoolExecutor() as threads:
        response = threads.submit(ask, node, ENDLESS)
        eventually("the work has begun", lambda: computing(node), seconds=20)
        os.kill(int(node.children()[0]["Pid"]), signal.SIGKILL)
        status, body = response.result()
    assert status == 422 and b"SIGKILL" in body, body
    assert rows(node, "SELECT 1") == [[1]]


RESULTS = [
    ("SELECT job FROM ok JOIN total USING (job, ts) WHERE ok.value / total.value < 0.99", []),
    ("SELECT job FROM total ORDER BY value / value", [["down"], ["idle"]]),
    ("SELECT sum(value) OVER (ORDER BY ts ROWS 1 PRECEDING) FROM spike ORDER BY ts", [[it] for it in [1, "NaN", "NaN", 1e300, 1e300, "+Inf", "+Inf", 2]]),
    ("SELECT stddev(value) OVER (ORDER BY ts ROWS 1 PRECEDING) FROM spike ORDER BY ts DESC LIMIT 1", [[0]]),
    (f"SELECT count(*) FROM {HOURS} GROUP BY date_bin(INTERVAL '1 day', ts AT TIME ZONE 'Asia/Kolkata') ORDER BY min(ts)", [[19], [24], [5]]),
    (f"SELECT count(*) FROM {HOURS} GROUP BY date_trunc('day', CAST(ts AT TIME ZONE 'Asia/Kolkata' AS TIMESTAMP)) ORDER BY min(ts)", [[19], [24], [5]]),
    ("SELECT job FROM ok a JOIN total b USING (ts, job) JOIN ok c USING (ts, job) JOIN total d USING (ts, job)", [["idle"]]),
    ("SELECT job, ok.value FROM ok FULL JOIN total USING (ts, job) ORDER BY job", [["down", None], ["idle", 0]]),
    ("SELECT job FROM ok RIGHT JOIN total USING (ts, job) ORDER BY job", [["down"], ["idle"]]),
    ("SELECT * FROM (SELECT job FROM total) z LEFT JOIN (SELECT job FROM ok) a USING (job) WHERE job = 'down'", [["down"]]),
    ("SELECT rank() OVER (ORDER BY (value - 1) * 0) FROM total", [[1], [1]]),
    ("SELECT min(value::float), max(value::float) FROM spike WHERE value < 2 OR isnan(value) GROUP BY value > 0", [[1, "NaN"]]),
    (f"SELECT count(*) FROM {HOURS} WHERE ts AT TIME ZONE 'Asia/Kolkata' < DATE '1970-01-02'", [[19]]),
    ("SELECT extract(hour FROM (ts AT TIME ZONE 'Europe/Berlin') - INTERVAL '6 hours') FROM (VALUES (to_timestamp(1711859400))) t(ts)", [[0]]),
    ("SELECT to_unixtime(ts) - to_unixtime((ts AT TIME ZONE 'Europe/Berlin') - INTERVAL '5 minutes') FROM (VALUES (to_timestamp(1729992600))) t(ts)", [[300]]),
    ("SELECT count(*) FROM ok WHERE ts > (now() AT TIME ZONE 'Asia/Kolkata') - INTERVAL '1 day'", [[1]]),
    ("SELECT DISTINCT b.job FROM total a JOIN total b USING (job) WHERE job <> '' ORDER BY job", [["down"], ["idle"]]),
    ("SELECT job FROM promql('sum by (job) (ok) > 1')", []),
    ("SELECT job, b.zone FROM total LEFT JOIN promql('absent_metric') b USING (job) ORDER BY job", [["down", None], ["idle", None]]),
    ("SELECT le FROM bucket WHERE le > 1 ORDER BY le", [["+Inf"], ["2"]]),
    ("SELECT count(*) FROM (SELECT ts, ts::date FROM ok) t", [[1]]),
    ("SELECT CAST(ts AS DATE) d, CAST(ts AS TIME) t, count(*) FROM (VALUES (to_timestamp(60))) m(ts) GROUP BY 1, 2 ORDER BY 1, 2", [["1970-01-01", "00:01:00", 1]]),
    ("SELECT count(*) FROM (SELECT ts::date d, ts::time t, ts FROM ok GROUP BY 1, 2, 3 ORDER BY 1, 2) t", [[1]]),
    ("SELECT sum(v::int), sum(v), max(v::int) OVER (), max(v) OVER () FROM (VALUES (1.25)) m(v) GROUP BY v", [[1, 1.25, 1, 1.25]]),
    ("SELECT count(*) FROM ok WHERE ts < '9999-12-31' AND ts BETWEEN DATE '1000-01-01' AND TIMESTAMP '9999-12-31 00:00:00'", [[1]]),
    ("SELECT 1 / nullif(-value, 0), 1 / nullif(-value, 1), nullif(value::float, -value::float) FROM ok", [[None, "-Inf", None]]),
    ("SELECT -value IN (0, 7), -value IN (0, 6, 7, 8, 9), CASE -value WHEN 0 THEN 1 END FROM ok", [[True, True, 1]]),
    ("SELECT -CASE WHEN value < 0 THEN 1 ELSE value END < 0 FROM spike WHERE isnan(value)", [[False]]),
    ("SELECT -x < 0 FROM (SELECT 1 AS x UNION ALL SELECT value FROM spike) t WHERE isnan(x)", [[False]]),
    ("SELECT sum(CASE value WHEN 0 THEN 1 ELSE 0 END), count(NOT value = 1) FROM ok", [[1, 1]]),
    ("SELECT count(*) FROM ok WHERE value NOT IN (0, 1) AND value IN (value, 0)", [[0]]),
    ("SELECT count(*) FROM ok WHERE job IN (lower(job), 'a', 'b', 'c') AND job IN (trim(job), 'd', 'e', 'f')", [[1]]),
    ("SELECT count(*) FROM ok WHERE (ts AT TIME ZONE 'Asia/Kolkata')" + " + INTERVAL '1 hour'" * 12 + " = ts + INTERVAL '12 hours'", [[1]]),
    (f"SELECT count(*) FROM ok WHERE -value IN (value + 1, {', '.join(map(str, range(5000)))})", [[1]]),
    ("SELECT count(DISTINCT x), count(*) FROM (SELECT value AS x FROM ok UNION ALL SELECT -value FROM ok) t", [[1, 2]]),
]


@pytest.mark.parametrize(("query", "expected"), RESULTS, ids=range(len(RESULTS)))
def test_a_statement_returns_what_duckdb_does(node, query, expected):
    assert rows(node, query) == expected


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        ("SELECT to_char(ts, 'YYYY-MM-DD') FROM ok", b"%Y-%m-%d"),
        ("SELECT extract(epoch FROM ts AT TIME ZONE 'Asia/Kolkata') FROM ok", b"to_unixtime"),
        ("SELECT ts AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Kolkata' FROM ok", b"ambiguous"),
        ("SELECT job FROM ok NATURAL FULL JOIN total", b"use ON"),
    ],
)
def test_a_statement_that_would_differ_from_duckdb_is_refused(node, query, reason):
    status, body = ask(node, query)
    assert status == 400 and reason in body, body


def test_the_spreadsheet_format_keeps_texts_and_csv_runs_no_formula(node):
    query = "SELECT '=1+1' AS \"-a\", '007' AS b, 'api' AS c, -1 AS d"
    assert ask(node, query, format="exact-csv")[1] == b"-a,b,c,d\n=1+1,007,api,-1\n"
    cells = list(csv.reader(io.StringIO(ask(node, f"{query}, '+Inf' AS e", format="csv")[1].decode())))
    assert cells == [['="-a"', "b", "c", "d", "e"], ['="=1+1"', "007", "api", "-1", "+Inf"]]
    cells = list(csv.reader(io.StringIO(ask(node, query, format="spreadsheet")[1].decode("utf-8-sig"))))
    assert cells == [['="-a"', "b", "c", "d"], ['="=1+1"', '="007"', "api", "-1"]]


@pytest.mark.parametrize("limit", [1, 19_999], ids=["header", "trailer"])
def test_an_export_prints_its_warnings(node, pharos, limit):
    command = [pharos, "sql", f"127.0.0.1:{node.port}", "SELECT ts, lpad(job, 100) FROM m", "-o", "csv", f"--limit={limit}"]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    assert (len(done.stdout.splitlines()), done.stderr) == (limit + 1, "warning: results truncated due to limit\n")
