#!/usr/bin/env python3
"""Sends three nodes twice the pushes and queries that they sustain.

A few clients that wait for each response first show what the cluster sustains. Requests then arrive at twice that rate,
whether or not earlier ones have finished. The script passes if some are refused, each with `Retry-After`, no leader changes,
a new alert is notified meanwhile, no acknowledged sample is missing, the queues drain at once, and the earlier load succeeds again.

It takes about six minutes, uses all cores, and needs a release build and `pip install cramjam`.
"""

import argparse
import asyncio
import itertools
import json
import resource
import time
from collections import Counter
from collections.abc import Callable, Coroutine
from urllib.parse import urlencode

from cramjam import snappy

from alert_storm import Receiver
from cardinality import now_ms, series, start_cluster
from servers import WRITE_HEADERS, Server, Servers, eventually, servers
from small_tenants import is_at_rest
from wire import field

SERIES_PER_PUSH = 2_000
TARGETS = 10
SENDERS = 50
CLIENTS = 4
CALM_SECONDS = 15
# The controller has learned the cost of the rule by then, and has moved leaderships because of it.
BALANCING_SECONDS = 120
# A query waits for at most ten seconds, and may then still have to run.
DRAIN_SECONDS_MAX = 15
QUERY = "sum by (id) (load)"

Request = Callable[[], Coroutine[None, None, None]]


class Load:
    """Sends requests to the nodes in turn, and counts their outcomes."""

    def __init__(self, nodes: list[Server]) -> None:
        self.nodes = itertools.cycle(nodes)
        self.senders = itertools.cycle(range(SENDERS))
        self.outcomes: Counter[str] = Counter()
        self.slowest_seconds: dict[str, float] = {}
        self.acknowledged: set[tuple[int, int]] = set()
        # Only the timestamp differs between the pushes of a sender, and it keeps its length.
        at_ms = now_ms()
        pushes = (self.encode(sender, at_ms) for sender in range(SENDERS))
        self.templates = [push.split(field(2, at_ms)) for push in pushes]

    @staticmethod
    def encode(sender: int, at_ms: int) -> bytes:
        labels = ({"__name__": "load", "job": str(sender), "instance": str(n % TARGETS), "id": str(n // TARGETS)} for n in range(SERIES_PER_PUSH))
        return b"".join(series(of_series, at_ms) for of_series in labels)

    async def push(self) -> None:
        sender = next(self.senders)
        at_ms = now_ms()
        body = bytes(snappy.compress_raw(field(2, at_ms).join(self.templates[sender])))
        if await self.post("push", "/api/v1/write", WRITE_HEADERS, body):
            self.acknowledged.add((sender, at_ms))

    async def query(self) -> None:
        await self.post("query", f"/api/v1/query?{urlencode({'query': QUERY})}", {}, b"")

    async def post(self, kind: str, path: str, headers: dict[str, str], body: bytes) -> bool:
        began = time.monotonic()
        fields = {**headers, "Host": "localhost", "Content-Length": len(body)}
        head = f"POST {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items())
        try:
            reader, writer = await asyncio.open_connection("127.0.0.1", next(self.nodes).port)
            writer.write(head.encode() + b"\r\n" + body)
            response = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
            writer.close()
        except (OSError, asyncio.IncompleteReadError) as error:
            self.outcomes[f"{kind} {type(error).__name__}"] += 1
            return False
        status = response.split()[1]
        is_refused = status in ("429", "503") and "retry-after:" in response
        outcome = f"{kind} {'ok' if status.startswith('2') else 'refused' if is_refused else status}"
        self.outcomes[outcome] += 1
        self.slowest_seconds[outcome] = max(self.slowest_seconds.get(outcome, 0), time.monotonic() - began)
        return status.startswith("2")

    def report(self, phase: str) -> Counter[str]:
        outcomes = self.outcomes
        print(phase, {name: f"{count} within {self.slowest_seconds.get(name, 0):.1f} s" for name, count in sorted(outcomes.items())})
        self.outcomes = Counter()
        self.slowest_seconds = {}
        return outcomes


async def sustain(load: Load, phase: str) -> Counter[str]:
    until = time.monotonic() + CALM_SECONDS

    async def client(request: Request) -> None:
        while time.monotonic() < until:
            await request()

    await asyncio.gather(*(client(request) for request in [load.push, load.query] * CLIENTS))
    outcomes = load.report(phase)
    assert set(outcomes) == {"push ok", "query ok"}
    return outcomes


async def arrive(request: Request, per_second: float, seconds: int) -> None:
    began = time.monotonic()
    async with asyncio.TaskGroup() as requests:
        for number in range(int(per_second * seconds)):
            await asyncio.sleep(began + number / per_second - time.monotonic())
            requests.create_task(request())


async def alert_delay_seconds(receiver: Receiver, fires_at: float) -> float:
    while "Due" not in receiver.names:
        await asyncio.sleep(0.1)
    seconds = time.time() - fires_at
    print(f"the alert was notified after {seconds:.1f} s")
    return seconds


def start(group: Servers, program: str, receiver: Receiver) -> list[Server]:
    rules = [{"alert": "Due", "expr": "fires_at < time() and on () count(load)"}]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "a", "interval": "5s", "rules": rules}]}))
    receivers = [{"name": "hook", "webhook_configs": [{"url": f"http://127.0.0.1:{receiver.server_port}"}]}]
    route = {"receiver": "hook", "group_by": ["alertname"], "group_wait": "0s"}
    (group.folder / "alertmanager.yml").write_text(json.dumps({"route": route, "receivers": receivers}))
    # The pushes of one sender overlap here, unlike those of Prometheus.
    config = {"rule_files": [f"{group.folder}/rules.yml"], "storage": {"tsdb": {"out_of_order_time_window": "10m"}}}
    nodes = start_cluster(group, program, 2048, json.dumps(config), f"--alertmanager.config.file={group.folder}/alertmanager.yml")
    eventually("the leaders are balanced", lambda: is_at_rest(nodes[0]))
    return nodes


def leaders(node: Server) -> list[tuple[str, int]]:
    return [(partition["leader"], partition["term"]) for partition in node.data("/api/v1/status/cluster")["partitions"]]


def check_samples(node: Server, acknowledged: set[tuple[int, int]]) -> None:
    """Reads one series of each target, and so of each part into which a push is divided."""
    stored = node.data("/api/v1/query", query='load{id="0"}[1h]')["result"]
    copies = Counter((int(one["metric"]["job"]), round(at * 1000)) for one in stored for at, _ in one["values"])
    assert all(copies[push] == TARGETS for push in acknowledged), "acknowledged samples are missing"


async def overload(nodes: list[Server], receiver: Receiver, seconds: int) -> None:
    load = Load(nodes)
    for _ in range(len(nodes) * SENDERS):
        await load.push()
    load.report("warm-up")
    await asyncio.sleep(BALANCING_SECONDS - CALM_SECONDS)
    sustained = await sustain(load, "before")
    eventually("the leaders are balanced", lambda: is_at_rest(nodes[0]))
    leaders_before = leaders(nodes[0])
    fires_at = time.time() + seconds / 2
    assert nodes[0].write(bytes(snappy.compress_raw(series({"__name__": "fires_at"}, now_ms(), fires_at))))[0] == 204
    delay = asyncio.create_task(alert_delay_seconds(receiver, fires_at))
    await asyncio.gather(
        arrive(load.push, 2 * sustained["push ok"] / CALM_SECONDS, seconds),
        arrive(load.query, 2 * sustained["query ok"] / CALM_SECONDS, seconds),
    )
    outcomes = load.report("overload")
    drain_seconds = time.time() - fires_at - seconds / 2
    print(f"the last response came {drain_seconds:.1f} s after the overload")
    await sustain(load, "after")
    check_samples(nodes[0], load.acknowledged)
    assert leaders(nodes[0]) == leaders_before, "a leader has changed"
    assert {outcome.split()[1] for outcome in outcomes} == {"ok", "refused"}
    assert drain_seconds < DRAIN_SECONDS_MAX, "the queues drained too slowly"
    assert delay.done(), "the alert was never notified"
    assert delay.result() < seconds / 2, "the alert was not notified during the overload"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--seconds", type=int, default=120, help="the length of the overload")
    options = parser.parse_args()
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with servers() as group:
        receiver = Receiver()
        asyncio.run(overload(start(group, options.pharos, receiver), receiver, options.seconds))


if __name__ == "__main__":
    main()
