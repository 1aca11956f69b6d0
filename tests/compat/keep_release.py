#!/usr/bin/env python3
"""Writes the data of a release to an archive that `tests/node/released_data.rs` opens.

The released binary stores samples in every place that it has: data files, a checkpoint and the WAL. It is then killed.
With `--cluster` there are three nodes and their object store, and the last node has missed the newest writes.
The archive also holds `expected.json`, the responses that the release gave just before. Needs `pip install cramjam`.
"""

import argparse
import json
import struct
import subprocess
import tarfile
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

from cramjam import snappy

from servers import WRITE_HEADERS, Server, Servers, eventually, servers
from wire import field

START_MS = 1_767_225_600_000  # 2026-01-01T00:00:00Z
MINUTE_MS = 60_000
MINUTES = 420
TENANTS = ["anonymous", "team-a"]
STALE = b"\x09" + struct.pack("<Q", 0x7FF0000000000002)
MIB = 1 << 20
SHIP_INTERVAL = "--object-store.ship-interval"
FLAGS = [
    "--storage.tsdb.retention.time=100y",
    "--cluster.partitions=2",
    "--web.enable-admin-api",
    "--storage.seal-interval=1s",
    "--storage.checkpoint-interval=1s",
]
# The upgraded nodes look for each other at these addresses too, so they must not be those of another test.
PEERS = [f"127.77.0.{host}:9095" for host in (1, 2, 3)]
ALERTMANAGER = "route: {receiver: none}\nreceivers: [{name: none}]\n"
SILENCE = {
    "matchers": [{"name": "alertname", "value": "Kept", "isRegex": False}],
    "startsAt": "2026-01-01T00:00:00Z",
    "endsAt": "2126-01-01T00:00:00Z",
    "createdBy": "test",
    "comment": "from a release",
}


def series(name: str, instance: int, content: bytes) -> bytes:
    labels = [("__name__", name), ("instance", f"host-{instance}"), ("job", "kept")]
    return field(1, b"".join(field(1, field(1, label) + field(2, value)) for label, value in labels) + content)


def sample(minute: int, value: bytes) -> bytes:
    return field(2, value + field(2, START_MS + minute * MINUTE_MS))


def request(minute: int, has_histograms: bool) -> bytes:
    body = b""
    for instance in range(4):
        body += series("requests_total", instance, sample(minute, field(1, float(minute % 170 * (instance + 1)))))
        gauge = STALE if minute % 100 == 99 else field(1, minute / 7 - instance)
        body += series("temperature", instance, sample(minute, gauge))
    if has_histograms:
        counts = field(1, minute) + field(3, minute / 2) + field(5, 0.001) + field(6, minute)
        body += series("size_bytes", 0, field(4, counts + field(15, START_MS + minute * MINUTE_MS)))
    return bytes(snappy.compress_raw(body))


def call(node: Server, method: str, path: str, body: bytes = b"", **headers: str) -> bytes:
    status, response = node.ask(method, path, body, headers)
    assert 200 <= status < 300, (path, status, response)
    return response


def write(node: Server, minutes: range, has_histograms: bool) -> None:
    def send(body: bytes, tenant: str) -> None:
        headers = {**WRITE_HEADERS, "X-Scope-OrgID": tenant}
        eventually("a write is acknowledged", lambda: node.ask("POST", "/api/v1/write", body, headers)[0] == 204)

    for minute in minutes:
        for tenant in TENANTS:
            send(request(minute, has_histograms), tenant)


def fill(nodes: list[Server], store: Path, is_first_release: bool) -> None:
    node = nodes[0]
    write(node, range(MINUTES - 20), not is_first_release)
    eventually("blocks are sealed", lambda: len(list(store.rglob("*.parquet"))) >= 8)

    # The deletion covers samples in data files and in the head.
    span = {"start": (START_MS + 100 * MINUTE_MS) // 1000, "end": (START_MS + 380 * MINUTE_MS) // 1000}
    selector = {"match[]": 'temperature{instance="host-1"}'}
    call(node, "POST", f"/api/v1/admin/tsdb/delete_series?{urlencode(selector | span)}")

    # A clean shutdown writes a checkpoint. Without the short intervals, the last samples are only in the WAL.
    for each in nodes:
        each.process.terminate()
        each.process.wait()
        each.command = [part for part in each.command if not (part.startswith("--storage.") and "-interval=" in part)]
        each.start()
        each.ready()
    write(node, range(MINUTES - 20, MINUTES - 10), not is_first_release)
    for behind in nodes[2:]:
        behind.kill()
    write(node, range(MINUTES - 10, MINUTES), not is_first_release)

    if not is_first_release:
        call(node, "POST", "/api/v2/silences", json.dumps(SILENCE).encode(), **{"Content-Type": "application/json"})
        call(node, "PUT", "/pushgateway/metrics/job/batch", b"rows_total 7\n")


def responses(node: Server, is_first_release: bool) -> list[dict[str, Any]]:
    end = (START_MS + MINUTES * MINUTE_MS) // 1000
    paths = ["/api/v1/label/__name__/values"]
    for name in ["requests_total", "temperature", *([] if is_first_release else ["size_bytes"])]:
        paths.append(f"/api/v1/query?{urlencode({'query': f'{name}[1d]', 'time': end})}")
    steps = {"query": "count(temperature)", "start": START_MS // 1000, "end": end, "step": 60}
    paths.append(f"/api/v1/query_range?{urlencode(steps)}")
    wanted = [(tenant, path) for tenant in TENANTS for path in paths]
    if not is_first_release:
        wanted += [("anonymous", "/api/v2/silences"), ("anonymous", "/pushgateway/api/v1/metrics")]
    return [
        {"tenant": tenant, "path": path, "body": json.loads(call(node, "GET", path, b"", **{"X-Scope-OrgID": tenant}))}
        for tenant, path in wanted
    ]


def shrink_wal(data: Path) -> None:
    """Removes spare WAL segments, and zeroes the unused filler of the others, which is incompressible by design."""
    for path in [path for path in data.rglob("*") if path.is_file() and path.stat().st_size >= 8 * MIB]:
        content = path.read_bytes()
        filler = content[-MIB:] * (len(content) // MIB)
        pages = [at for at in range(0, len(content), 4096) if content[at : at + 4096] != filler[at : at + 4096]]
        if "spare" in path.name or not pages:
            path.unlink()
        else:
            path.write_bytes(content[: pages[-1] + 4096].ljust(len(content), b"\0"))


def start_cluster(run: Servers, released: str, flags: list[str]) -> list[Server]:
    common = [*flags, f"--object-store=file://{run.folder}/objects", "--cluster.name=kept", f"--cluster.initial-nodes={','.join(PEERS)}"]
    if SHIP_INTERVAL in subprocess.check_output([released, "server", "--help"], text=True):
        common.append(f"{SHIP_INTERVAL}=1s")
    nodes = [run.pharos(released, *common, f"--cluster.listen-address={peer}", config="global: {}\n") for peer in PEERS]
    for node in nodes:
        node.ready()

    def is_replicated() -> bool:
        partitions = nodes[0].data("/api/v1/status/cluster")["partitions"]
        return all(partition["state"] == "ok" and len(partition["replicas"]) == len(PEERS) for partition in partitions)

    eventually("each node has all partitions", is_replicated)
    return nodes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released")
    parser.add_argument("archive", help="tests/node/released_data/REVISION.tar.gz, or REVISION-cluster.tar.xz")
    parser.add_argument("--cluster", action="store_true", help="run three nodes")
    parser.add_argument("--first-release", action="store_true", help="it has no histograms, silences or Pushgateway")
    arguments = parser.parse_args()

    with servers() as run:
        flags = list(FLAGS)
        if not arguments.first_release:
            (run.folder / "alertmanager.yml").write_text(ALERTMANAGER)
            flags += [f"--alertmanager.config.file={run.folder}/alertmanager.yml", "--web.enable-pushgateway"]
        if arguments.cluster:
            nodes = start_cluster(run, arguments.released, flags)
            folders = {"objects": run.folder / "objects"} | {f"{at}/data": node.folder / "data" for at, node in enumerate(nodes)}
        else:
            nodes = [run.pharos(arguments.released, *flags, config="global: {}\n").ready()]
            folders = {"data": nodes[0].folder / "data"}

        fill(nodes, run.folder, arguments.first_release)
        expected = run.folder / "expected.json"
        expected.write_text(json.dumps(responses(nodes[0], arguments.first_release)))
        # The store then has the whole WAL. Not every release can report that.
        time.sleep(10 if arguments.cluster else 0)
        for node in nodes:
            node.kill()

        shrink_wal(run.folder)
        with tarfile.open(arguments.archive, "w:xz" if arguments.cluster else "w:gz") as archive:
            for name, path in (folders | {"expected.json": expected}).items():
                archive.add(path, name)


if __name__ == "__main__":
    main()
