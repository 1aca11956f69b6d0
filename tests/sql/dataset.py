"""The samples of the tests, half of them in data files and half in the head, and how to query them."""

import json
import math
import os
import struct
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import urlencode

import pyarrow as pa
from cardinality import now_ms, send
from servers import Server, Servers, eventually, free_port
from wire import field

PHAROS = os.environ["PHAROS"]
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
HOUR_MS = 3600_000
STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
OLD_MS = (now_ms() // (2 * HOUR_MS) - 5) * 2 * HOUR_MS
NEW_MS = now_ms() // 1000 * 1000 - 100_000

Series = tuple[dict[str, str], list[tuple[int, float]]]


def series_from(start_ms: int) -> list[Series]:
    """The values are multiples of 1/4, so that sums do not depend on their order."""
    times = range(start_ms, start_ms + 100_000, 1000)
    found: list[Series] = []
    for host in range(12):
        labels = {"job": ["api", "db", "a.i"][host % 3], "instance": f"host-{host}"}
        zone = {"zone": ["eu", 'u"s,\n1'][host % 2]} if host % 4 else {}
        cpu = [(at, STALE if (step + host) % 37 == 0 else (step * 7 + host * 13) % 101 / 4 - 5) for step, at in enumerate(times)]
        found.append(({"__name__": "cpu", **labels, **zone}, cpu))
        found.append(({"__name__": "job:Memory", **labels}, [(at, float(host + step)) for step, at in enumerate(times[::5])]))
    for kind, values in {"nan": [5.0, -math.nan, 1.0], "low": [-math.inf], "high": [math.inf], "stale": [STALE]}.items():
        found.append(({"__name__": "odd", "kind": kind}, list(zip(times, values))))
    return found


def encode(series: Iterable[Series]) -> bytes:
    return b"".join(
        field(1, encode_labels(labels) + b"".join(field(2, field(1, value) + field(2, at)) for at, value in samples)) for labels, samples in series
    )


def encode_labels(labels: dict[str, str]) -> bytes:
    return b"".join(field(1, field(1, name) + field(2, text)) for name, text in sorted(labels.items()))


def start(group: Servers, count: int, *flags: str) -> list[Server]:
    shared = ["--cluster.partitions=4", "--storage.seal-interval=2m", "--web.enable-admin-api", f"--object-store=file://{group.folder}/objects", *flags]
    peers = [f"127.0.0.1:{free_port()}" for _ in range(count)]
    cluster = ["--cluster.name=sql", f"--cluster.initial-nodes={','.join(peers)}"]
    nodes = [group.pharos(PHAROS, *shared, *([*cluster, f"--cluster.listen-address={peer}"] if count > 1 else [])) for peer in peers]
    eventually("the newest protocol is in effect", lambda: all(ask(node.ready(), "SELECT 1")[0] == 200 for node in nodes))
    return nodes


def write(nodes: list[Server], request: bytes) -> None:
    assert send(nodes, 0, request) == (204, b"")


def wait_sealed(node: Server, series: int) -> None:
    def sealed() -> int:
        return sum(block["stats"]["numSeries"] for block in node.data("/api/v1/status/tsdb/blocks")["blocks"])

    eventually("the old samples are in data files", lambda: sealed() >= series)


def load(nodes: list[Server]) -> None:
    for start_ms in [OLD_MS, NEW_MS]:
        write(nodes, encode(series_from(start_ms)))
    wait_sealed(nodes[0], len(series_from(OLD_MS)))


def expected_table(metric: str) -> pa.Table:
    return table_of(series_from(OLD_MS) + series_from(NEW_MS), metric)


def table_of(all_series: list[Series], metric: str) -> pa.Table:
    series = [one for one in all_series if one[0]["__name__"] == metric]
    names = sorted({name for labels, _ in series for name in labels} - {"__name__"})
    schema = pa.schema([("ts", pa.timestamp("ms", "UTC")), ("value", pa.float64()), *((name, pa.string()) for name in names)])
    return pa.Table.from_pylist([{"ts": at, "value": value, **labels} for labels, samples in series for at, value in samples if value is not STALE], schema)


def ask(node: Server, query: str, headers: Mapping[str, str] = {}, **parameters: object) -> tuple[int, bytes]:
    return node.ask("POST", "/api/v1/sql", urlencode({"query": query, **parameters}).encode(), {**FORM, **headers})


def output(node: Server, query: str, headers: Mapping[str, str] = {}, **parameters: object) -> bytes:
    status, body = ask(node, query, headers, **parameters)
    assert status == 200, (query, body)
    return body


def rows(node: Server, query: str, headers: Mapping[str, str] = {}, **parameters: object) -> Any:
    return json.loads(output(node, query, headers, **parameters))["data"]["rows"]


def scan_of(node: Server, query: str) -> str:
    return next(line.strip() for [line] in rows(node, f"EXPLAIN {query}") if "MetricScan" in line)
