#!/usr/bin/env python3
"""Measures the CPU time of a sample in small remote write requests, beside VictoriaMetrics.

Each host reports the first 500 series of the recorded scrapes. The series are known before the measurement begins, and
requests go to the nodes in turn. Needs a release build and `pip install cramjam`.
"""

import argparse
import asyncio
import re
import statistics
import sys
import tarfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from agents import Agent, start_nodes, summed, value_of
from cardinality import now_ms, series
from cramjam import snappy
from servers import Server, Servers, eventually, read_if_alive, servers

SERIES_PER_HOST = 500
INTERVAL_MS = 15_000
# It has the length of the names that replace it, so the series of a scrape are encoded only once.
ANY_HOST = "host-#####:9100"
PEER = "VictoriaMetrics"
COUNTERS = {"entries": "pharos_raft_entries_total", "messages": "pharos_rpc_calls_total", "syncs": "pharos_log_batches_total"}

Scrape = list[tuple[dict[str, str], float]]


class Shape(NamedTuple):
    samples: int
    hosts: int
    concurrent: int


def parse_shape(text: str) -> Shape:
    return Shape(*map(int, text.split(",")))


def read_scrapes(archive: Path) -> Iterator[Scrape]:
    with tarfile.open(archive) as tar:
        texts = {member.name: file.read().decode() for member in tar if (file := tar.extractfile(member))}
    for _, text in sorted(texts.items()):
        lines = re.findall(r"^(\w+)(?:{(.*)})? (\S+)$", text, re.MULTILINE)[:SERIES_PER_HOST]
        target = {"cluster": "eu", "instance": ANY_HOST, "job": "node"}
        yield [({"__name__": name, **dict(re.findall(r'(\w+)="([^"]+)"', labels)), **target}, float(value)) for name, labels, value in lines]


def requests_of(scrape: Scrape, at_ms: int, hosts: int, shape: Shape) -> Iterator[bytes]:
    """Yields the requests with one sample of every series."""
    encoded = [series(labels, at_ms, value) for labels, value in scrape]
    share = shape.samples // shape.hosts
    pieces = [b"".join(encoded[first : first + share]) for first in range(0, len(encoded), share)]
    for piece in pieces:
        for first in range(0, hosts, shape.hosts):
            names = (f"host-{host:05}:9100".encode() for host in range(first, first + shape.hosts))
            yield bytes(snappy.compress_raw(b"".join(piece.replace(ANY_HOST.encode(), name) for name in names)))


async def send(nodes: list[Server], rounds: list[list[bytes]], concurrent: int) -> None:
    async def work(agents: list[Agent], waiting: Iterator[tuple[int, bytes]]) -> None:
        for turn, body in waiting:
            assert await agents[turn % len(agents)].write(body) == 204

    workers = [[Agent(node) for node in nodes] for _ in range(concurrent)]
    for number, requests in enumerate(rounds):
        waiting = enumerate(requests, number)
        await asyncio.gather(*(work(agents, waiting) for agents in workers))
    for agents in workers:
        for agent in agents:
            agent.close()


def measure(name: str, nodes: list[Server], rounds: list[list[bytes]], shape: Shape) -> dict[str, float]:
    """Returns the CPU time per sample in µs, and counts per request."""

    def counts() -> dict[str, float]:
        threads = (path for node in nodes for path in Path(f"/proc/{node.process.pid}/task").glob("*/status"))
        wakeups = sum(int(read_if_alive(path).partition("\nvoluntary_ctxt_switches:")[2].partition("\n")[0] or 0) for path in threads)
        return {name: summed(nodes, metric) for name, metric in COUNTERS.items()} | {"wakeups": wakeups}

    before = counts()
    began = sum(node.cpu_seconds() for node in nodes)
    asyncio.run(send(nodes, rounds, shape.concurrent))
    # VictoriaMetrics responds before it has stored the samples, and followers apply the last entries later.
    if name == PEER:
        status, body = nodes[0].ask("POST", "/internal/force_flush")
        assert status == 200, body
    time.sleep(0.5)
    seconds = sum(node.cpu_seconds() for node in nodes) - began

    requests = sum(map(len, rounds))
    return {"µs": seconds * 1e6 / requests / shape.samples} | {name: (count - before[name]) / requests for name, count in counts().items()}


def start_systems(group: Servers, options: argparse.Namespace) -> dict[str, list[Server]]:
    peer = group.start([options.victoria_metrics, "-httpListenAddr=127.0.0.1:{port}", "-storageDataPath={folder}/data", "-search.latencyOffset=1ms"])
    systems = {PEER: [peer.ready()]}
    for build, pharos in [("", options.pharos), *([("before: ", options.before)] if options.before else [])]:
        systems[f"{build}three nodes"] = start_nodes(group, pharos, 3)
        systems[f"{build}one node"] = start_nodes(group, pharos, 1)
        [node] = systems[f"{build}one node with source_label"] = start_nodes(group, pharos, 1, "--web.enable-admin-api")
        assert node.ask("PUT", "/api/v1/config/documents/limits.yml?expected=0", b"default: {source_label: cluster}")[0] == 200
        eventually("the limits apply", lambda: "using the limits" in (node.folder / "log").read_text())
    return systems


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("victoria_metrics")
    parser.add_argument("scrapes", type=Path, help="a tar archive with consecutive scrapes of a node_exporter")
    parser.add_argument("--before", help="another build of Pharos")
    parser.add_argument("--hosts", type=int, default=200)
    parser.add_argument("--turns", type=int, default=3, help="the turns of each system with each shape, of which the median counts")
    parser.add_argument("--rounds", type=int, default=6, help="the samples of a series in a turn")
    shapes = [Shape(500, 1, 4), Shape(500, 1, 64), Shape(100, 1, 4), Shape(100, 1, 64), Shape(500, 10, 4)]
    parser.add_argument("--shapes", type=parse_shape, nargs="+", default=shapes, help="samples per request, hosts per request, and concurrent requests")
    options = parser.parse_args()

    # Every node must have received every series before the measurement.
    warm_rounds = 3
    count = warm_rounds + len(options.shapes) * options.turns * options.rounds
    end_ms = now_ms()
    scrapes = zip(read_scrapes(options.scrapes), range(end_ms - count * INTERVAL_MS, end_ms, INTERVAL_MS))

    def next_rounds(rounds: int, shape: Shape) -> list[list[bytes]]:
        return [list(requests_of(*next(scrapes), options.hosts, shape)) for _ in range(rounds)]

    with servers() as group:
        systems = start_systems(group, options)
        rounds = next_rounds(warm_rounds, shapes[0])
        for name, nodes in systems.items():
            measure(name, nodes, rounds, shapes[0])

        for shape in options.shapes:
            turns = []
            for _ in range(options.turns):
                rounds = next_rounds(options.rounds, shape)
                turns.append({name: measure(name, nodes, rounds, shape) for name, nodes in systems.items()})

            print(shape)
            for name in systems:
                ratio = statistics.median(turn[name]["µs"] / turn[PEER]["µs"] for turn in turns)
                costs = sorted(turn[name]["µs"] for turn in turns)
                counts = ", ".join(f"{count:.1f} {what}" for what, count in turns[-1][name].items() if what != "µs")
                print(f"  {name}: {statistics.median(costs):.2f} µs ({costs[0]:.2f} to {costs[-1]:.2f}), ratio {ratio:.2f}; per request {counts}", flush=True)

        for name, nodes in systems.items():
            stored = value_of(nodes[0], 'sum(count_over_time(node_load1{job="node"}[2h]))', time=end_ms / 1000)
            assert stored == count * options.hosts, (name, stored)


if __name__ == "__main__":
    main()
