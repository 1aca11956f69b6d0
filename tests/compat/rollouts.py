#!/usr/bin/env python3
"""Replaces all pods again and again on three nodes whose live series take half of the budget for heads.

It passes if no series is refused and every sample can be read. Senders retry in order, as agents do. Each generation
of pods has its own, except in the first of these ways in which the old series end. The rollouts take turns in them:

  shared   One sender scrapes the new pods one after another during an interval, and sends the markers two intervals later.
  markers  Their staleness markers come just before the new series.
  overlap  Their markers come two intervals after the new series, as those of Prometheus do.
  silence  They get no markers. This needs a period that is longer than two intervals and 50 s.

The defaults take an hour. Needs `pip install cramjam`.
"""

import argparse
import struct
import time
from concurrent.futures import Future, ThreadPoolExecutor

from cardinality import now_ms, send, series, start_cluster
from servers import Server, servers

STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
METRICS = 50
# The number of requests into which staggered scrapes are divided.
PARTS = 10


def metric(node: Server, name: str) -> float:
    lines = (line.rpartition(" ") for line in node.ask("GET", "/metrics")[1].decode().splitlines())
    return sum(float(value) for own, _, value in lines if own.partition("{")[0] == name)


class Generation:
    """The pods of one rollout, and their sender."""

    def __init__(self, nodes: list[Server], number: int, pods: int) -> None:
        self.nodes, self.number, self.pods = nodes, number, pods
        self.sender = ThreadPoolExecutor(1)
        self.is_staggered = False
        self.requests: list[Future[float]] = []
        self.values: list[int] = []

    def encode(self, pod: int, at_ms: int, value: float) -> bytes:
        name = f"shop-{self.number}-{pod}"
        labels = {"job": "shop", "generation": str(self.number), "instance": name, "pod": name}
        return b"".join(series({"__name__": f"metric_{n}", **labels}, at_ms, value) for n in range(METRICS))

    def deliver(self, request: bytes) -> float:
        began = time.monotonic()
        status, body = send(self.nodes, self.number + len(self.requests), request)
        if status != 204:
            raise SystemExit(f"generation {self.number} got status {status}: {body.decode()}")
        return time.monotonic() - began

    def push(self, value: float, pods: range | None = None) -> Future[float]:
        at_ms = now_ms()
        request = b"".join(self.encode(pod, at_ms, value) for pod in pods or range(self.pods))
        self.requests.append(self.sender.submit(self.deliver, request))
        return self.requests[-1]

    def scrape(self, interval: float) -> None:
        self.values.append(len(self.values) + 1)
        parts = PARTS if self.is_staggered else 1
        for part in range(parts):
            time.sleep(interval / parts if part else 0)
            self.push(float(self.values[-1]), range(part, self.pods, parts))

    def check(self, node: Server) -> int:
        """Checks the number and the sum of the samples of each series. Returns the number of all samples."""
        for request in self.requests:
            request.result()
        for function, expected in (("count_over_time", len(self.values)), ("sum_over_time", sum(self.values))):
            named = f'label_replace({function}(metric_{{n}}{{generation="{self.number}"}}[1d]), "n", "{{n}}", "", "")'
            query = " or ".join(named.replace("{n}", str(n)) for n in range(METRICS))
            found = node.data("/api/v1/query", query=f"count(({query}) == {expected})")["result"]
            if [int(element["value"][1]) for element in found] != [self.pods * METRICS]:
                raise SystemExit(f"generation {self.number}: only {found} series have a {function} of {expected}")
        return self.pods * METRICS * len(self.values)


def fill_half(nodes: list[Server]) -> Generation:
    """Adds pods to the first generation until they take half of the budget."""
    first = Generation(nodes, 0, 0)
    while (ratio := metric(nodes[0], "pharos_memory_head_usage_ratio")) < 0.5:
        added = range(first.pods, first.pods + (10 if ratio < 0.3 else 1))
        first.deliver(b"".join(first.encode(pod, now_ms(), 0.0) for pod in added))
        first.pods = added.stop
        time.sleep(1.2)
    first.values.append(0)
    print(f"{first.pods} pods with {first.pods * METRICS} series take {ratio:.0%} of the budget", flush=True)
    return first


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--period", type=float, default=300, help="seconds between rollouts")
    parser.add_argument("--rollouts", type=int, default=12)
    parser.add_argument("--interval", type=float, default=15, help="seconds between scrapes")
    parser.add_argument("--endings", default="shared,markers,overlap,silence")
    options = parser.parse_args()
    endings = options.endings.split(",")
    with servers() as group:
        nodes = start_cluster(group, options.pharos, 512, "", "--storage.head.max-memory=2MB", "--cluster.partitions=6")
        generations, peak, due = [fill_half(nodes)], 0.0, time.monotonic()
        for number in range(options.rollouts + 1):
            ending = endings[(number - 1) % len(endings)] if number else "start"
            if number:
                generations.append(Generation(nodes, number, generations[0].pods))
            if ending == "shared":
                generations[-1].sender = generations[-2].sender
            generations[-1].is_staggered = "shared" in (ending, endings[number % len(endings)])
            # The first generation only has to show its interval.
            for scrape in range(round(options.period / options.interval) if number else 4):
                time.sleep(max(0.0, due - time.monotonic()))
                due += options.interval
                if (ending, scrape) == ("markers", 0):
                    generations[-2].push(STALE).result()
                elif ending in ("overlap", "shared") and scrape == 2:
                    generations[-2].push(STALE)
                generations[-1].scrape(options.interval)
                peak = max(peak, metric(nodes[0], "pharos_memory_head_usage_ratio"))
            waited = max(request.result() for request in generations[-1].requests)
            ratio, memory = metric(nodes[0], "pharos_memory_head_usage_ratio"), max(node.memory_mib() for node in nodes)
            print(f"{number} ({ending}): slowest request {waited:.1f} s, heads at {ratio:.0%}, {memory:.0f} MiB", flush=True)
        samples = sum(generation.check(nodes[generation.number % len(nodes)]) for generation in generations)
        if any(metric(node, "pharos_memory_refused_samples_total") for node in nodes):
            raise SystemExit("series were refused")
        released = metric(nodes[0], "pharos_storage_series_released_total")
        print(f"all {samples} samples were read, {released:.0f} series were released, and the heads peaked at {peak:.0%}")


if __name__ == "__main__":
    main()
