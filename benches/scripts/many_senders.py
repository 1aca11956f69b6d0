#!/usr/bin/env python3
"""Lets thousands of senders that keep their connections write to one node, which is killed and started again.

It passes if every acknowledged sample is stored, no sender needs a new connection except after the kill, and health checks respond
within a second. With `--balanced`, six nodes of the size that the sizing guide gives receive each request in turn instead, and must
parse fewer than 1% of the known series again. Needs a release build and `pip install cramjam`.
"""

import argparse
import asyncio
import resource
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from agents import start_nodes, summed
from cardinality import now_ms
from concurrent_writes import request_of, series_of_any_sender, write_through_a_kill
from servers import Servers, servers

BALANCED_NODES = 6
BYTES_PER_SERIES = 1200


def parsed_again(group: Servers, pharos: str, senders: int, samples: int) -> float:
    """Returns the share of samples whose series a node parses although it has received them before."""
    memory_bytes = senders * samples * 3 // BALANCED_NODES * BYTES_PER_SERIES
    nodes = start_nodes(group, pharos, BALANCED_NODES, f"--memory.limit={memory_bytes >> 20}MiB", f"--cluster.partitions={8 * BALANCED_NODES}")
    start_ms = now_ms() - 60_000

    def write_to_each_node(first: int) -> float:
        for number in range(first, first + len(nodes)):
            encoded = series_of_any_sender(samples, start_ms + number * 1000)

            def write(sender: int) -> None:
                while (response := nodes[(sender + number) % len(nodes)].write(request_of(encoded, sender)))[0] != 204:
                    assert response[0] == 503, response
                    time.sleep(1)

            with ThreadPoolExecutor(8) as pool:
                list(pool.map(write, range(senders)))
        return summed(nodes, "pharos_remote_write_parsed_series_total")

    known = write_to_each_node(0)
    return (write_to_each_node(len(nodes)) - known) / (senders * samples * len(nodes))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--senders", type=int, default=5000)
    parser.add_argument("--samples", type=int, default=200, help="the series of a sender")
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--balanced", action="store_true")
    options = parser.parse_args()
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))

    with servers() as group:
        if options.balanced:
            share = parsed_again(group, options.pharos, options.senders, options.samples)
            print(f"{share:.2%} of the known series are parsed again")
            assert share < 0.01
        else:
            node = group.pharos(options.pharos).ready()
            outcome = asyncio.run(write_through_a_kill(node, options.senders, options.samples, options.rounds))
            print(outcome, f"{node.memory_mib():.0f} MiB")
            assert outcome.stored == options.senders * options.samples * options.rounds
            assert outcome.connects_max == 2 and outcome.slowest_check_seconds < 1


if __name__ == "__main__":
    main()
