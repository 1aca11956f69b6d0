#!/usr/bin/env python3
"""Replays a backlog into three nodes whose blocks of that time are sealed, while fresh samples arrive and a node is killed.

It passes if every node returns every sample exactly once, and no node needs more than twice the memory that it needed
for the fresh samples alone. Needs a release build and `pip install cramjam`.

With `--prometheus`, a real Prometheus collects the backlog while it is cut off from the nodes, and then sends it from
its WAL. Prometheus forwards only samples that are newer than its own start. It therefore gets samples from the future,
and the nodes run under libfaketime, so far ahead that these samples are in their past. This needs `faketime` and a
Prometheus whose remote write receiver accepts future samples, such as 2.42.
"""

import argparse
import itertools
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cardinality import Watch, now_ms, own_metric, send, series, start_cluster
from servers import Server, Servers, eventually, free_port, servers
from wire import field

HOUR_MS = 3600_000
# The backlog ends this long ago, so that all of its blocks can be sealed first.
BACKLOG_AGE_MS = 4 * HOUR_MS
CONFIG = "storage: {tsdb: {out_of_order_time_window: 7d}}"
SERIES_PER_REQUEST = 2000
SERIES_PER_TARGET = 500
METRICS = 20
FRESH_INTERVAL_SECONDS = 5
# The sizes of the queue are the defaults of Prometheus 3.
PROMETHEUS_CONFIG = """
remote_write:
- url: http://127.0.0.1:%d/api/v1/write
  queue_config: {capacity: 10000, max_samples_per_send: 2000, max_shards: %d}
"""


class Site:
    """The series of a sender. Its requests are encoded once, and only their timestamps are replaced."""

    def __init__(self, count: int) -> None:
        self.encoded_ms = now_ms()
        labels = [
            {"__name__": f"site_{i % METRICS}", "job": "site", "instance": str(i // SERIES_PER_TARGET), "id": str(i % SERIES_PER_TARGET)}
            for i in range(count)
        ]
        parts = (labels[at : at + SERIES_PER_REQUEST] for at in range(0, count, SERIES_PER_REQUEST))
        self.requests = [b"".join(series(one, self.encoded_ms) for one in part) for part in parts]

    def write(self, nodes: list[Server], senders: ThreadPoolExecutor, at_ms: int) -> None:
        """Sends one sample of each series."""

        def write_part(turn: int) -> None:
            status, answer = send(nodes, turn, self.requests[turn].replace(field(2, self.encoded_ms), field(2, at_ms)))
            assert status == 204, (status, answer)

        list(senders.map(write_part, range(len(self.requests))))


class LoadBalancer(ThreadingHTTPServer):
    """Passes write requests to the nodes in turn, even to one that is down, so that the sender has to retry."""

    request_queue_size = 256

    def __init__(self, port: int, nodes: list[Server]) -> None:
        turns = itertools.cycle(nodes)

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                status, body = next(turns).write(self.rfile.read(int(self.headers["Content-Length"])))
                self.send_response_only(status or 502)
                self.end_headers()
                self.wfile.write(body)

        super().__init__(("127.0.0.1", port), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Prometheus:
    """A Prometheus whose remote write destination is unreachable until `reconnect` is called."""

    def __init__(self, group: Servers, program: str, shards_max: int) -> None:
        self.destination_port = free_port()
        # Writing a block would truncate the WAL, and with it the backlog.
        flags = ["--web.enable-remote-write-receiver", "--storage.tsdb.min-block-duration=7d", "--storage.tsdb.max-block-duration=7d"]
        self.server = group.prometheus(program, *flags, config=PROMETHEUS_CONFIG % (self.destination_port, shards_max)).ready()

    def collect(self, site: Site, times: range) -> None:
        with ThreadPoolExecutor(2) as senders:
            for at_ms in times:
                site.write([self.server], senders, at_ms)

    def metric(self, name: str) -> float:
        lines = self.server.ask("GET", "/metrics")[1].decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(f"prometheus_remote_storage_{name}{{"))

    def reconnect(self, nodes: list[Server], samples: int) -> Iterator[float]:
        """Lets Prometheus send its backlog of `samples`, and yields the fraction that it has sent."""
        with LoadBalancer(self.destination_port, nodes) as balancer:
            sent, progressed = 0.0, time.monotonic()
            while sent < samples or self.metric("samples_pending"):
                time.sleep(0.5)
                # The total counts every attempt.
                before, sent = sent, self.metric("samples_total") - self.metric("samples_retried_total")
                if sent > before:
                    progressed = time.monotonic()
                is_stalled = time.monotonic() - progressed > 120
                if is_stalled or self.metric("samples_failed_total"):
                    raise SystemExit(f"Prometheus has stalled or dropped samples:\n{(self.server.folder / 'log').read_text()[-2000:]}")
                yield sent / samples
            balancer.shutdown()
        print(f"Prometheus sent {sent:.0f} samples, retried {self.metric('samples_retried_total'):.0f}, and ended with {self.metric('shards'):.0f} shards")


@contextmanager
def clock_ahead(group: Servers, program: str, ahead_ms: int) -> Iterator[str]:
    """Yields a script that runs `program` with a later time. Unlike `faketime`, it does not fork, so that it can be killed."""
    if not ahead_ms:
        yield program
        return
    library = subprocess.check_output(["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"], text=True).strip()
    variables = [f"LD_PRELOAD={library}", f"FAKETIME=+{ahead_ms // 1000}", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    script, pids = group.folder / "ahead.sh", group.folder / "pids"
    pids.touch()
    script.write_text(f'#!/bin/sh\necho $$ >>"{pids}"\nexec env {shlex.join([*variables, program])} "$@"\n')
    script.chmod(0o755)
    try:
        yield str(script)
    finally:
        # libfaketime leaves these files behind when its process is killed.
        for pid in pids.read_text().split():
            for name in (f"faketime_shm_{pid}", f"sem.faketime_sem_{pid}"):
                Path("/dev/shm", name).unlink(missing_ok=True)


def write_fresh(site: Site, nodes: list[Server], ahead_ms: int, stop: threading.Event) -> int:
    """Writes current samples until `stop` is set, and returns how many each series got."""
    rounds = 0
    with ThreadPoolExecutor(2) as senders:
        while rounds == 0 or not stop.wait(FRESH_INTERVAL_SECONDS):
            site.write(nodes, senders, now_ms() + ahead_ms)
            rounds += 1
    return rounds


def generate(site: Site, nodes: list[Server], times: range) -> Iterator[float]:
    """Sends the backlog, oldest first, and yields the fraction that it has sent."""
    with ThreadPoolExecutor(4) as senders:
        for done, at_ms in enumerate(times, 1):
            site.write(nodes, senders, at_ms)
            yield done / len(times)


def replay(progress: Iterator[float], victim: Server) -> None:
    """Runs a replay to its end. The node `victim` is down during its second third."""
    killed_at = next(done for done in progress if done >= 1 / 3)
    assert killed_at < 2 / 3, "the backlog is too small to kill a node during its replay"
    victim.kill()
    next(done for done in progress if done >= 2 / 3)
    victim.start()
    for _ in progress:
        pass
    victim.ready()


def series_with_samples(node: Server, samples: int) -> int:
    """Counts the series that have exactly this many samples, one metric at a time."""
    queries = (f"count(count_over_time(site_{metric}[7d]) == {samples})" for metric in range(METRICS))
    return sum(int(row["value"][1]) for query in queries for row in node.data("/api/v1/query", query=query)["result"])


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--series", type=int, default=100_000)
    parser.add_argument("--hours", type=int, default=24, help="length of the backlog")
    parser.add_argument("--interval-seconds", type=int, default=60, help="time between two samples of the backlog")
    parser.add_argument("--steady-seconds", type=int, default=60, help="time in which only fresh samples arrive")
    parser.add_argument("--prometheus", help="the Prometheus that sends the backlog in place of the script")
    parser.add_argument("--shards", type=int, default=50, help="maximum number of concurrent requests of Prometheus")
    return parser.parse_args()


def main() -> None:
    options = parse_options()
    # The backlog of a Prometheus begins an hour after its start.
    ahead_ms = (1 + options.hours) * HOUR_MS + BACKLOG_AGE_MS if options.prometheus else 0
    site, end_ms = Site(options.series), now_ms() + ahead_ms - BACKLOG_AGE_MS
    times = range(end_ms - options.hours * HOUR_MS, end_ms, options.interval_seconds * 1000)
    with servers() as group, clock_ahead(group, options.pharos, ahead_ms) as program, ThreadPoolExecutor(2) as background:
        nodes = start_cluster(group, program, 4096, CONFIG)
        watch, stop = Watch(nodes), threading.Event()
        watch.start()
        # Sealing the block of these samples closes all earlier blocks too.
        site.write(nodes, background, end_ms)
        fresh = background.submit(write_fresh, site, nodes, ahead_ms, stop)
        try:
            if options.prometheus:
                prometheus = Prometheus(group, options.prometheus, options.shards)
                prometheus.collect(site, times)
                progress = prometheus.reconnect(nodes, len(times) * options.series)
            else:
                progress = generate(site, nodes, times)
            eventually("a block is sealed", lambda: sum(own_metric(node, "pharos_storage_samples_sealed_total") for node in nodes) >= options.series)
            time.sleep(options.steady_seconds)
            steady_mib, began = watch.peak_mib, time.monotonic()
            replay(progress, nodes[0])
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
