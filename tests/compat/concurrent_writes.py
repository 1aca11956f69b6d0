"""Lets many senders write to a node at once, while it is killed and started again."""

import asyncio
import time
from collections import Counter
from typing import NamedTuple

from agents import Agent, value_of
from cardinality import now_ms, series
from cramjam import snappy
from servers import Server


class Outcome(NamedTuple):
    stored: float
    connects_max: int
    # The requests that were refused, as opposed to those that got no response.
    refused: int
    slowest_check_seconds: float


def request_of(encoded: bytes, sender: int) -> bytes:
    return bytes(snappy.compress_raw(encoded.replace(b"#######", b"%07d" % sender)))


def series_of_any_sender(count: int, at_ms: int) -> bytes:
    return b"".join(series({"__name__": "m", "job": "edge", "instance": "#######", "n": str(number)}, at_ms) for number in range(count))


async def write_through_a_kill(node: Server, senders: int, samples: int, rounds: int) -> Outcome:
    """All senders write at once in each round, and the node is killed in the middle of one of them."""
    agents = [Agent(node) for _ in range(senders)]
    start_ms = now_ms() - rounds * 1000
    statuses: Counter[int] = Counter()
    checks: list[float] = []

    async def write(sender: int, encoded: bytes) -> None:
        body = request_of(encoded, sender)
        while (status := await agents[sender].write(body)) != 204:
            assert status in (0, 503), status
            statuses[status] += 1
            await asyncio.sleep(1)

        statuses[status] += 1
        if statuses[204] == senders * (rounds // 2) + senders // 2:
            node.kill()
            node.start()

    def check_health() -> None:
        while not has_ended:
            began = time.monotonic()
            if node.ask("GET", "/-/healthy")[0] == 200:
                checks.append(time.monotonic() - began)
            time.sleep(0.05)

    has_ended = False
    checking = asyncio.get_running_loop().run_in_executor(None, check_health)
    try:
        for number in range(rounds):
            encoded = series_of_any_sender(samples, start_ms + number * 1000)
            await asyncio.wait_for(asyncio.gather(*(write(sender, encoded) for sender in range(senders))), 120)
    finally:
        has_ended = True
        await checking
        for agent in agents:
            agent.close()
    return Outcome(value_of(node, "sum(count_over_time(m[1h]))"), max(agent.connects for agent in agents), statuses[503], max(checks))
