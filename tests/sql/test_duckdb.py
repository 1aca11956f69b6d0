"""Statements return the same rows as DuckDB does for the same samples."""

import re
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime

import duckdb
import pyarrow as pa
import pytest
from dataset import NEW_MS, OLD_MS, expected_table, load, output, scan_of, start
from servers import Server, servers

OLD, NEW = (f"'{datetime.fromtimestamp(at / 1000 + 20, UTC).isoformat()}'" for at in [OLD_MS, NEW_MS])
ALL = "count(*), count(value), sum(value), avg(value), min(value), max(value), min(ts), max(ts)"
AGGREGATED_IN_SCAN = [
    "SELECT count(*) FROM cpu",
    f"SELECT job, zone, {ALL} FROM cpu GROUP BY job, zone",
    f"SELECT {ALL} FROM cpu WHERE job = 'none'",
    f"SELECT {ALL} FROM cpu WHERE ts > {OLD} AND ts <= {NEW}",
    f"SELECT {ALL} FROM cpu WHERE ts >= TIMESTAMP {OLD} AND {NEW} > ts",
    f"SELECT kind, {ALL} FROM odd GROUP BY kind",
    "SELECT count(*) FROM cpu WHERE ts > now() - INTERVAL '3 hours' AND zone <> 'eu'",
    f"SELECT date_bin(INTERVAL '20 seconds', ts) AS t, job, {ALL} FROM cpu GROUP BY t, job",
    "SELECT date_trunc('minute', ts), date_bin(INTERVAL '16 seconds', ts), sum(value) FROM cpu GROUP BY 1, 2",
    "SELECT upper(c.job) || '/' || c.zone, avg(c.value) FROM cpu c WHERE length(instance) = 6 GROUP BY 1 HAVING count(*) > 1",
    "SELECT DISTINCT instance FROM cpu WHERE job LIKE 'a._' OR job = 'db'",
    "SELECT DISTINCT instance FROM cpu WHERE zone LIKE 'u%1' AND instance NOT LIKE '%1_'",
    "SELECT DISTINCT instance FROM cpu WHERE job NOT IN ('a.i', 'x', 'y', 'z') AND (zone IS NULL OR zone = 'eu')",
    "SELECT count(DISTINCT instance) FROM cpu WHERE instance ~ '^host-[1-4]+$'",
    "SELECT count(*) FROM cpu WHERE zone = ''",
    "SELECT max(n), min(m) FROM (SELECT count(*) AS n, avg(value) AS m FROM cpu GROUP BY instance) t",
    "SELECT 'cpu', count(*) FROM cpu UNION ALL SELECT 'odd', count(*) FROM odd",
]
OVER_SAMPLES = [
    "SELECT * FROM cpu",
    f"SELECT * FROM \"job:Memory\" WHERE job = 'db' AND instance = 'host-1' AND ts BETWEEN {OLD} AND {NEW}",
    f"SELECT * FROM cpu WHERE ts > {NEW} AND ts < {OLD}",
    "SELECT ts, instance, value FROM cpu ORDER BY value DESC, ts, instance LIMIT 7 OFFSET 2",
    "SELECT job, count(zone), count(*) FILTER (WHERE value > 9), median(value), stddev(value) FROM cpu WHERE value > 0 GROUP BY job",
    "SELECT kind, value > 2, max(value) OVER (PARTITION BY kind) FROM odd",
    "SELECT kind, min(value * 2), max(value * 2) FROM odd GROUP BY kind",
    "SELECT job, zone, max(value), count(*) FROM cpu GROUP BY ROLLUP (job, zone)",
    "SELECT ts, instance, value - lag(value) OVER (PARTITION BY instance ORDER BY ts), sum(value) OVER (PARTITION BY job) FROM cpu",
    'SELECT c.job, sum(c.value * m.value) FROM cpu c JOIN "job:Memory" m USING (ts, instance) GROUP BY c.job',
    'SELECT m.ts, m.value, c.value FROM "job:Memory" m LEFT JOIN cpu c ON c.ts = m.ts AND c.instance = m.instance AND c.value > m.value',
    "WITH high AS (SELECT * FROM cpu WHERE value > (SELECT avg(value) FROM cpu)) SELECT coalesce(zone, '-'), count(*) FROM high GROUP BY 1",
    "SELECT replace(instance, 'host', 'h'), concat(job, zone), lpad(job, 5, '_'), regexp_replace(job, '^a', 'b') FROM cpu WHERE value = 0",
]


def comparable(table: pa.Table) -> Counter[tuple[object, ...]]:
    def cell(value: object) -> object:
        return f"{value:.11g}" if isinstance(value, float) else value

    return Counter(zip(*(map(cell, column.to_pylist()) for column in table.columns)))


@pytest.fixture(scope="module")
def expected() -> dict[str, Counter[tuple[object, ...]]]:
    database = duckdb.connect(config={"autoinstall_known_extensions": False})
    database.execute("SET TimeZone = 'UTC'")
    for metric in ["cpu", "job:Memory", "odd"]:
        database.register(metric, expected_table(metric))
    queries = AGGREGATED_IN_SCAN + OVER_SAMPLES
    return {query: comparable(pa.table(database.sql(query.replace("date_bin", "time_bucket")))) for query in queries}


def answer(node: Server, query: str) -> Counter[tuple[object, ...]]:
    return comparable(pa.ipc.open_stream(output(node, query, format="arrow")).read_all())


@pytest.mark.parametrize("query", AGGREGATED_IN_SCAN + OVER_SAMPLES)
def test_one_node(node: Server, expected: dict[str, object], query: str) -> None:
    assert answer(node, query) == expected[query]
    assert query in OVER_SAMPLES or "aggregated" in scan_of(node, query)


@pytest.fixture(scope="module")
def clusters() -> Iterator[list[list[Server]]]:
    """Clusters of three and of four nodes. They mostly wait, so they are prepared at the same time."""
    with servers() as first, servers() as second, ThreadPoolExecutor() as threads:
        both = list(threads.map(start, [first, second], [3, 4]))
        list(threads.map(load, both))
        yield both


def test_three_nodes(clusters: list[list[Server]], expected: dict[str, object]) -> None:
    nodes = clusters[0]
    for at, query in enumerate(expected):
        assert answer(nodes[at % 3], query) == expected[query], query


def test_a_node_that_lacks_partitions_even_after_another_is_killed(clusters: list[list[Server]], expected: dict[str, object]) -> None:
    nodes = clusters[1]
    lacking = next(node for node in nodes if re.search("remote_partitions=[1-9]", scan_of(node, "SELECT * FROM cpu")))
    for query in expected:
        assert answer(lacking, query) == expected[query], query
    nodes[nodes.index(lacking) - 1].kill()
    for query in [AGGREGATED_IN_SCAN[1], OVER_SAMPLES[0]]:
        assert answer(lacking, query) == expected[query], query
