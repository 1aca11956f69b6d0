#!/usr/bin/env python3
"""Measures what a noisy tenant does to a quiet one on three nodes.

The quiet tenant writes once a second, records a rule once a second, and queries a panel 20 times a second. After a calm
phase, the noisy tenant floods all nodes with writes, far beyond its `ingestion_rate`, and with more heavy queries than
the nodes have permits. The script passes if the quiet tenant loses no sample, misses no evaluation, and the 99th
percentile of its query latency at most doubles. Needs a release build and `pip install cramjam`.
"""

import argparse
import itertools
import json
import multiprocessing
import os
import statistics
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from urllib.parse import urlencode

from cramjam import snappy

from cardinality import now_ms, series, start_cluster
from servers import WRITE_HEADERS, Server, eventually, servers
from wire import varint

QUIET_SERIES = 1000
BATCH = 2000
HISTORY_ROUNDS = 100
STEP_MS = 15_000
PANEL = "sum by (instance) (rate(requests_total[5m]))"
HEAVY = "quantile(0.9, quantile_over_time(0.9, requests_total[5m]))"
GROUP = b"name: quiet\ninterval: 1s\nquery_offset: 0s\nrules: [{record: total, expr: sum(requests_total)}]"
# Requests are encoded once with this timestamp, which has the length of a real one.
TEMPLATE_MS = 2**41 + 12345


def templates(count: int) -> list[bytes]:
    encoded = [
        series({"__name__": "requests_total", "job": "api", "instance": str(i // 100), "path": str(i % 100)}, TEMPLATE_MS) for i in range(count)
    ]
    return [b"".join(encoded[first : first + BATCH]) for first in range(0, count, BATCH)]


def write(node: Server, tenant: str, template: bytes, at_ms: int) -> int:
    body = bytes(snappy.compress_raw(template.replace(varint(TEMPLATE_MS), varint(at_ms))))
    return node.ask("POST", "/api/v1/write", body, WRITE_HEADERS | {"X-Scope-OrgID": tenant})[0]


def graph(node: Server, tenant: str, query: str, end_ms: int) -> int:
    parameters = {"query": query, "start": (end_ms - HISTORY_ROUNDS * STEP_MS) / 1000, "end": end_ms / 1000, "step": STEP_MS / 1000, "nocache": 1}
    return node.ask("GET", f"/api/v1/query_range?{urlencode(parameters)}", headers={"X-Scope-OrgID": tenant})[0]


def quiet_result(node: Server, query: str) -> Any:
    return json.loads(node.ask("GET", f"/api/v1/query?{urlencode({'query': query})}", headers={"X-Scope-OrgID": "quiet"})[1])["data"]["result"]


def make_noise(nodes: list[Server], requests: list[bytes], end_ms: int, options: argparse.Namespace) -> None:
    # The noisy clients would run on other machines, so they must not take the CPU from the nodes. With only a high nice
    # value, they would finish their time slices first.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    until, turns = time.monotonic() + options.seconds + 4, itertools.count()

    def client(number: int) -> Counter[str]:
        responses: Counter[str] = Counter()
        node = nodes[number % len(nodes)]
        while time.monotonic() < until:
            if number < options.writers:
                responses[f"write {write(node, 'noisy', requests[next(turns) % len(requests)], now_ms())}"] += 1
                time.sleep(0.03)  # The shortest backoff of Prometheus.
            else:
                responses[f"query {graph(node, 'noisy', HEAVY, end_ms)}"] += 1
        return responses

    clients = options.writers + options.readers
    with ThreadPoolExecutor(clients) as pool:
        print("responses to the noisy tenant:", dict(sum(pool.map(client, range(clients)), Counter[str]())), flush=True)


def write_quietly(nodes: list[Server], stop: threading.Event) -> int:
    """Returns the number of rounds. A failed request is not retried."""
    rounds, (template,) = 0, templates(QUIET_SERIES)
    while not stop.wait(1):
        status = write(nodes[rounds % len(nodes)], "quiet", template, now_ms())
        assert status == 204, f"a write of the quiet tenant got {status}"
        rounds += 1
    return rounds


def measure(phase: str, nodes: list[Server], end_ms: int, seconds: float) -> float:
    """Returns the 99th percentile of the quiet tenant's latency."""
    latencies_ms: list[float] = []
    until = time.monotonic() + seconds
    while (began := time.monotonic()) < until or len(latencies_ms) < 2:
        assert graph(nodes[len(latencies_ms) % len(nodes)], "quiet", PANEL, end_ms) == 200
        latencies_ms.append((time.monotonic() - began) * 1000)
        time.sleep(max(0, began + 0.05 - time.monotonic()))
    percentiles = statistics.quantiles(latencies_ms, n=100, method="inclusive")
    print(f"{phase}: {len(latencies_ms)} queries, median {percentiles[49]:.1f} ms, 99th percentile {percentiles[98]:.1f} ms", flush=True)
    return percentiles[98]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--seconds", type=float, default=30, help="length of each phase")
    parser.add_argument("--series", type=int, default=10_000, help="series of the noisy tenant")
    parser.add_argument("--rate", type=int, default=20_000, help="its ingestion_rate; 0 is no limit")
    parser.add_argument("--writers", type=int, default=6, help="its concurrent writes")
    parser.add_argument("--readers", type=int, default=66, help="its concurrent queries")
    options = parser.parse_args()
    with servers() as group, ThreadPoolExecutor(1) as background:
        nodes = start_cluster(group, options.pharos, 4096, "", "--web.enable-mimir-api")
        end_ms, requests = (now_ms(), {"quiet": templates(QUIET_SERIES), "noisy": templates(options.series)})
        for at_ms, tenant in itertools.product(range(end_ms - HISTORY_ROUNDS * STEP_MS, end_ms, STEP_MS), requests):
            assert all(write(nodes[0], tenant, template, at_ms) == 204 for template in requests[tenant])
        limits = group.folder / "limits.yml"
        limits.write_text(
            f"default: {{ruler_min_rule_evaluation_interval: 1s, ingestion_rate: {options.rate}, ingestion_burst_size: {options.rate}}}"
        )
        push = [options.pharos, "cluster", "config", "push", f"--url=http://127.0.0.1:{nodes[0].port}", "limits.yml", str(limits)]
        eventually("the limits are pushed", lambda: subprocess.run(push, capture_output=True, check=False).returncode == 0)
        eventually(
            "the rule is stored", lambda: nodes[0].ask("POST", "/mimir/prometheus/config/v1/rules/n", GROUP, {"X-Scope-OrgID": "quiet"})[0] == 202
        )
        eventually("the rule is evaluated", lambda: quiet_result(nodes[0], "count_over_time(total[1h]) >= 5"))
        stop = threading.Event()
        writing = background.submit(write_quietly, nodes, stop)
        try:
            calm_ms = measure("calm", nodes, end_ms, options.seconds)
            noise = multiprocessing.get_context("fork").Process(target=make_noise, args=(nodes, requests["noisy"], end_ms, options))
            noise.start()
            time.sleep(3)
            noisy_ms = measure("noisy", nodes, end_ms, options.seconds)
            noise.join()
        finally:
            stop.set()
        sent = (HISTORY_ROUNDS + writing.result()) * QUIET_SERIES
        stored = int(quiet_result(nodes[0], "sum(count_over_time(requests_total[1d]))")[0]["value"][1])
        recorded = [at for at, _ in quiet_result(nodes[0], "total[1d]")[0]["values"]]
        missed = round(recorded[-1] - recorded[0]) + 1 - len(recorded)
        print(f"samples: {sent} sent, {stored} stored; evaluations: {len(recorded)} made, {missed} missed; latency: {noisy_ms / calm_ms:.2f} times")
        assert stored == sent, "the quiet tenant lost samples"
        assert missed == 0 and time.time() - recorded[-1] < 3, "the quiet tenant missed evaluations"
        assert noisy_ms <= 2 * calm_ms, "the latency of the quiet tenant more than doubled"


if __name__ == "__main__":
    main()
