"""Random statements harm neither a node with 512 MB nor its writes, and the ordinary ones agree with DuckDB.

`PHAROS_SQL_STATEMENTS=100000` sets the number of statements, and `PHAROS_SQL_SEED` their seed.
"""

import math
import os
import random
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from threading import Event
from typing import Any
from urllib.parse import urlencode

import duckdb
import pyarrow as pa
import statements
from cardinality import now_ms
from dataset import FORM, NEW_MS, ask, encode, rows, start, table_of, write
from servers import Server, Servers, eventually

COUNT = int(os.environ.get("PHAROS_SQL_STATEMENTS", "150"))
SEED = int(os.environ.get("PHAROS_SQL_SEED", "1"))
MEMORY_MIB = 512
TIMEOUT_SECONDS = 0.3


def sorted_rows(table: pa.Table) -> list[tuple[Any, ...]]:
    def key(cell: object) -> str:
        return f"{round(cell, 6) + 0.0:.6g}" if isinstance(cell, int | float) else str(cell)

    return sorted(zip(*(column.to_pylist() for column in table.columns)), key=lambda row: [key(cell) for cell in row])


def is_equal(a: object, b: object) -> bool:
    if isinstance(a, float) and isinstance(b, float):
        return math.isclose(a, b, rel_tol=1e-9, abs_tol=1e-6) or (math.isnan(a) and math.isnan(b))
    return a == b


def difference(node: Server, database: duckdb.DuckDBPyConnection, query: str) -> object:
    status, body = ask(node, query, format="arrow")
    if status != 200:
        return status, body[:300]
    found = sorted_rows(pa.ipc.open_stream(body).read_all())
    expected = sorted_rows(pa.table(database.sql(query.replace("date_bin", "time_bucket"))))
    if len(found) != len(expected):
        return f"{len(found)} rows instead of {len(expected)}"
    return next(((a, b) for a, b in zip(found, expected) if len(a) != len(b) or not all(map(is_equal, a, b))), None)


def write_steadily(node: Server, stop: Event) -> int:
    written = 0
    while not stop.wait(0.1):
        write([node], encode([({"__name__": "steady"}, [(now_ms(), 1.0)])]))
        written += 1
    return written


def peak_memory_mib(node: Server, stop: Event) -> float:
    peak = 0.0
    while not stop.wait(0.02):
        peak = max(peak, node.memory_mib() + sum(int(child["RssAnon"].split()[0]) for child in node.children()) / 1024)
    return peak


def test_random_statements(group: Servers) -> None:
    [node] = start(group, 1, f"--memory.limit={MEMORY_MIB}MB", "--storage.tsdb.retention.time=100y")
    write([node], encode(statements.series()))
    big = [({"__name__": "big", "job": "api", "instance": f"host-{host}"}, [(NEW_MS + at, float(host * at)) for at in range(200)]) for host in range(100)]
    write([node], encode(big))
    # DuckDB's statistics of Arrow tables ignore NaNs, so the tables are copied.
    database = duckdb.connect(config={"autoinstall_known_extensions": False, "threads": 1})
    database.execute("SET TimeZone = 'UTC'")
    for name in statements.TABLES:
        database.from_arrow(table_of(statements.series(), name)).create(name)

    stop, failures, outcomes, overrun = Event(), [], Counter[object](), -TIMEOUT_SECONDS
    with ThreadPoolExecutor() as threads:
        written, peak = threads.submit(write_steadily, node, stop), threads.submit(peak_memory_mib, node, stop)
        try:
            for at in range(COUNT):
                noise = random.Random(f"{SEED}/{at}")
                outcome: str | int
                if at % 3:
                    query, outcome = statements.Ordinary(noise).statement(), "compared"
                    failure = difference(node, database, query)
                else:
                    query, output = statements.hostile(noise), noise.choice(["json", "csv", "arrow", "parquet"])
                    # Encoding the longest statements takes a second, which is not the node's time.
                    form, began = urlencode({"query": query, "timeout": TIMEOUT_SECONDS, "format": output}).encode(), time.monotonic()
                    outcome, _ = node.ask("POST", "/api/v1/sql", form, FORM)
                    late = time.monotonic() - began - TIMEOUT_SECONDS
                    failure, overrun = f"it ended {late:.1f} s after its deadline" if late > 1 else None, max(overrun, late)
                outcomes[outcome] += 1
                assert node.process.poll() is None, f"the node has died of statement {at}: {query[:500]}"
                if failure:
                    failures.append(f"statement {at}: {failure}: {query[:500]}")
        finally:
            stop.set()
    print(f"{dict(outcomes)}, at most {overrun:.2f} s after the deadline and {peak.result():.0f} MiB, {written.result()} writes")
    assert peak.result() < MEMORY_MIB
    assert rows(node, "SELECT count(*) FROM steady") == [[written.result()]]
    eventually("no process computes", lambda: all(child["Threads"] == "2" for child in node.children()), seconds=10)
    # This comes last, so that one wrong result does not hide the other outcomes of a long run.
    assert not failures, "\n".join(failures[:30])
