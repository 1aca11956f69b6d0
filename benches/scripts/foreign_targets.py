#!/usr/bin/env python3
"""Measures the memory that a node keeps for each target that another node scrapes, and how soon it takes all of them over.

Three nodes have one partition, so two of them own no target. A mock on loopback is the discovery service and every target.
"""

import argparse
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from discovered_targets import discover, serving, start, wait_for_one_owner
from servers import Servers, servers

# jemalloc returns freed memory to the system within this time.
SETTLING_SECONDS = 25


def measure(group: Servers, program: str, kind: str, count: int) -> None:
    with serving(count) as service:
        nodes = start(group, program)
        before = {node: node.memory_mib() for node in nodes}
        discover(nodes, service.jobs(kind))
        owner, *others = wait_for_one_owner(nodes, count)
        time.sleep(SETTLING_SECONDS)
        own, *foreign = (round((node.memory_mib() - before[node]) * 2**20 / count) for node in [owner, *others])

        owner.kill()
        killed = time.monotonic()
        wait_for_one_owner(others, count)
        print(f"{kind}: {own} bytes per own target, {foreign} per foreign one, taken over after {time.monotonic() - killed:.1f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--discovery", choices=["http", "kubernetes"], default="http")
    parser.add_argument("--targets", type=int, default=20_000)
    options = parser.parse_args()
    with servers() as group:
        measure(group, options.pharos, options.discovery, options.targets)


if __name__ == "__main__":
    main()
