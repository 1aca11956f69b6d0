#!/usr/bin/env python3
"""Measures what it costs three nodes to split requests among tenants by a label.

`split` sends the same series to one tenant without a `tenant_label`, and then to 40 tenants with one. `scale` gives each
of 50 and of 500 tenants the same number of series. Every case has a new cluster with enforced roles, and its series
exist before the measurement begins. Add `--seal` to count the requests for data files. Needs a
release build and `pip install cramjam`.
"""

import argparse
import json
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from agents import start_nodes, summed
from cardinality import now_ms, series
from cramjam import snappy
from servers import WRITE_HEADERS, Server, eventually, servers

INTERVAL_MS = 60_000
# The default of Prometheus' `max_samples_per_send`.
REQUEST_SAMPLES = 2000
SENDERS = 3
BUCKET_REQUESTS = "pharos_object_store_operations_total"


class Cost(NamedTuple):
    cpu_seconds: float
    memory_mib: float
    bucket_requests: float


def enforce_roles(pharos: str, nodes: list[Server], is_split: bool, shard_size: int) -> dict[str, str]:
    """Returns the headers of a push."""
    made = subprocess.run([pharos, "auth", "token"], capture_output=True, text=True, check=True)
    label = {"tenant_label": "team", "fallback_tenant": "all", "max_tenants": 10_000} if is_split else {}
    grants = [{"roles": ["operator"]}, {"roles": ["write"], "tenants": ["all"], "tenant_patterns": ["team-*"]}]
    identity = {"name": "sender", "token_sha256": made.stderr.split()[-1], "grants": grants, **label}
    limits = {"tenant_patterns": {"team-*": {"ingestion_tenant_shard_size": shard_size}}}

    headers = {**WRITE_HEADERS, "Authorization": f"Bearer {made.stdout.strip()}", "X-Scope-OrgID": "all"}

    def push(name: str, document: object) -> None:
        path, body = f"/api/v1/config/documents/{name}?expected=0", json.dumps(document).encode()
        eventually(f"{name} is accepted", lambda: nodes[0].ask("PUT", path, body, headers)[0] == 200, 60)

    push("limits.yml", limits)
    push("auth.yml", {"public_metrics": True, "identities": [identity]})
    eventually("all nodes enforce the roles", lambda: all(node.ask("GET", "/api/v1/labels")[0] == 401 for node in nodes))
    return headers


def requests_at(at_ms: int, tenants: int, options: argparse.Namespace) -> list[bytes]:
    """Returns one sample of each series. A request has runs of `--run` series of one target, as a shard of Prometheus does."""
    encoded = []
    for first in range(0, options.series, options.run):
        for team in range(tenants):
            target = {"cluster": "eu", "instance": f"10.0.{team}.{first // 500}:9100", "job": "app", "team": f"team-{team}"}
            numbers = range(first, min(first + options.run, options.series))
            encoded += [series({"__name__": f"metric_{n // 10}_total", "n": str(n % 10), **target}, at_ms, float(at_ms % 997)) for n in numbers]
    return [bytes(snappy.compress_raw(b"".join(encoded[at : at + REQUEST_SAMPLES]))) for at in range(0, len(encoded), REQUEST_SAMPLES)]


def send(nodes: list[Server], requests: list[bytes], headers: dict[str, str]) -> None:
    def post(turn: int) -> None:
        while (response := nodes[turn % len(nodes)].ask("POST", "/api/v1/write", requests[turn], headers))[0] == 503:
            time.sleep(0.5)
        assert response[0] == 204, response

    with ThreadPoolExecutor(SENDERS) as pool:
        list(pool.map(post, range(len(requests))))


def measure(options: argparse.Namespace, tenants: int, is_split: bool) -> Cost:
    start = now_ms() - options.minutes * INTERVAL_MS
    rounds = [requests_at(start + minute * INTERVAL_MS, tenants, options) for minute in range(options.minutes)]
    with servers() as group:
        nodes = start_nodes(group, options.pharos, 3, "--web.enable-admin-api", "--storage.seal-interval=1m" if options.seal else "--storage.seal-interval=2h")
        headers = enforce_roles(options.pharos, nodes, is_split, options.shard_size)
        # Each node has a series cache of its own.
        for node in nodes:
            send([node], rounds[0], headers)

        def totals() -> tuple[float, float]:
            return sum(node.cpu_seconds() for node in nodes), summed(nodes, BUCKET_REQUESTS)

        before = totals()
        for turn, requests in enumerate(rounds[1:]):
            send(nodes[turn % 3 :] + nodes[: turn % 3], requests, headers)
        time.sleep(options.seal)
        after = totals()
        return Cost(after[0] - before[0], sum(node.memory_mib() for node in nodes), after[1] - before[1])


def compare(title: str, costs: dict[str, Cost]) -> None:
    first, second = costs.values()
    ratios = Cost(*(new / old if old else float("nan") for old, new in zip(first, second)))
    print(f"| {title} | CPU seconds | Memory in MiB | Requests to the bucket |\n|---|---|---|---|")
    for name, cost in {**costs, "Ratio": ratios}.items():
        print(f"| {name} | {cost.cpu_seconds:.2f} | {cost.memory_mib:.2f} | {cost.bucket_requests:.2f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("part", choices=["split", "scale"])
    parser.add_argument("--tenants", type=int, help="40 for split, and 50 for scale, which also runs ten times as many")
    parser.add_argument("--series", type=int, default=500, help="of each tenant")
    parser.add_argument("--run", type=int, default=50, help="adjacent series of one target; 50 puts 40 tenants into each request")
    parser.add_argument("--minutes", type=int, default=120, help="samples of each series")
    parser.add_argument("--shard-size", type=int, default=0, help="ingestion_tenant_shard_size of the teams")
    parser.add_argument("--seal", type=int, default=0, metavar="SECONDS", help="seal blocks of a minute, and wait so long for that at the end")
    options = parser.parse_args()

    if options.part == "split":
        tenants = options.tenants or 40
        compare("Split", {"One tenant": measure(options, tenants, False), f"{tenants} tenants": measure(options, tenants, True)})
    else:
        tenants = options.tenants or 50
        compare("Scale", {f"{count} tenants": measure(options, count, True) for count in (tenants, 10 * tenants)})


if __name__ == "__main__":
    main()
