#!/usr/bin/env python3
"""Replays a backlog into three nodes whose blocks of that time are sealed, while fresh samples arrive and a node is killed.

It passes if every node returns every sample exactly once, and no node needs more than twice the memory that it needed
for the fresh samples alone. Needs a release build and `pip install cramjam`.
"""

import argparse
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from cardinality import Watch, now_ms, own_metric, send, series, start_cluster
from servers import Server, eventually, servers
from wire import field

HOUR_MS = 3600_000
# The backlog ends this long ago, so that all of its blocks can be sealed first.
BACKLOG_AGE_MS = 4 * HOUR_MS
CONFIG = "storage: {tsdb: {out_of_order_time_window: 7d}}"
SERIES_PER_REQUEST = 2000
SERIES_PER_TARGET = 500
FRESH_INTERVAL_SECONDS = 5


class Site:
    """The series of a sender. Its requests are encoded once, and only their timestamps are replaced."""

    def __init__(self, count: int) -> None:
        self.encoded_ms = now_ms()
        labels = [{"__name__": f"site_{i % SERIES_PER_TARGET}", "job": "site", "instance": str(i // SERIES_PER_TARGET)} for i in range(count)]
        parts = (labels[at : at + SERIES_PER_REQUEST] for at in range(0, count, SERIES_PER_REQUEST))
        self.requests = [b"".join(series(one, self.encoded_ms) for one in part) for part in parts]

    def write(self, nodes: list[Server], senders: ThreadPoolExecutor, at_ms: int) -> None:
        """Sends one sample of each series."""

        def write_part(turn: int) -> None:
            status, answer = send(nodes, turn, self.requests[turn].replace(field(2, self.encoded_ms), field(2, at_ms)))
            assert status == 204, (status, answer)

        list(senders.map(write_part, range(len(self.requests))))


def write_fresh(site: Site, nodes: list[Server], stop: threading.Event) -> int:
    """Writes current samples until `stop` is set, and returns how many each series got."""
    rounds = 0
    with ThreadPoolExecutor(2) as senders:
        while rounds == 0 or not stop.wait(FRESH_INTERVAL_SECONDS):
            site.write(nodes, senders, now_ms())
            rounds += 1
    return rounds


def replay(site: Site, nodes: list[Server], times: range) -> None:
    """Sends the backlog, oldest first. One node is down during its second third."""
    with ThreadPoolExecutor(4) as senders:
        for done, at_ms in enumerate(times):
            if done == len(times) // 3:
                nodes[0].kill()
            if done == 2 * len(times) // 3:
                nodes[0].start()
            site.write(nodes, senders, at_ms)
    nodes[0].ready()


def series_with_samples(node: Server, samples: int) -> int:
    """Counts the series that have exactly this many samples, one metric at a time."""
    queries = (f"count(count_over_time(site_{metric}[7d]) == {samples})" for metric in range(SERIES_PER_TARGET))
    return sum(int(row["value"][1]) for query in queries for row in node.data("/api/v1/query", query=query)["result"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--series", type=int, default=100_000)
    parser.add_argument("--hours", type=int, default=24, help="length of the backlog")
    parser.add_argument("--interval-seconds", type=int, default=60, help="time between two samples of the backlog")
    parser.add_argument("--steady-seconds", type=int, default=60, help="time in which only fresh samples arrive")
    options = parser.parse_args()
    site, end_ms = Site(options.series), now_ms() - BACKLOG_AGE_MS
    times = range(end_ms - options.hours * HOUR_MS, end_ms, options.interval_seconds * 1000)
    with servers() as group, ThreadPoolExecutor(2) as background:
        nodes = start_cluster(group, options.pharos, 4096, CONFIG)
        watch, stop = Watch(nodes), threading.Event()
        watch.start()
        # Sealing the block of these samples closes all earlier blocks too.
        site.write(nodes, background, end_ms)
        fresh = background.submit(write_fresh, site, nodes, stop)
        try:
            eventually("a block is sealed", lambda: sum(own_metric(node, "pharos_storage_samples_sealed_total") for node in nodes) >= options.series)
            time.sleep(options.steady_seconds)
            steady_mib, began = watch.peak_mib, time.monotonic()
            replay(site, nodes, times)
            seconds, replay_mib = time.monotonic() - began, watch.peak_mib
        finally:
            stop.set()
        samples = 1 + len(times) + fresh.result()
        late = own_metric(nodes[1], "pharos_storage_late_samples_total")
        print(f"replayed {len(times) * options.series} samples in {seconds:.0f} s; {late:.0f} were late")
        print(f"peak memory of a node: {steady_mib:.0f} MiB before the replay, and {replay_mib:.0f} MiB during it")
        complete = [series_with_samples(node, samples) for node in nodes]
        print(f"series with exactly {samples} samples, on each node: {complete}")
        assert complete == [options.series] * len(nodes), "samples were lost or duplicated"
        assert replay_mib <= 2 * steady_mib, "the replay needed too much memory"


if __name__ == "__main__":
    main()
