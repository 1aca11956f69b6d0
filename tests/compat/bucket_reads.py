#!/usr/bin/env python3
"""Times queries over a week of data files in SeaweedFS, whose responses are delayed by 30 ms.

Each binary reads the same files, with their indexes in memory but no cached pages. The oldest must come first, because it
writes them. Needs `weed` and `pip install cramjam`.
"""

import argparse
import contextlib
import itertools
import random
import socket
import socketserver
import statistics
import threading
import time

from backup_copies import start_s3
from cardinality import now_ms
from cramjam import snappy
from servers import Server, eventually, servers
from wire import field

HOSTS, METRICS, DAYS, TURNS = 200, 10, 7, 3
DAY_MS, INTERVAL_MS, DELAY_SECONDS = 86_400_000, 60_000, 0.03
FLAGS = ("--object-store=s3://test", "--storage.seal-interval=24h", "--storage.cache.size=0", "--object-store.ship-interval=0")
QUERIES = ('rate(m5{job="node",instance="7"}[30m])', "sum(rate(m5[30m]))")


class Link(socketserver.ThreadingTCPServer):
    """Relays connections to a port, and delays and counts the reads of data files."""

    daemon_threads, request_queue_size = True, 1024

    def __init__(self, port: int) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.port, self.reads, self.bytes = port, 0, 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client: object, _: object) -> None:
        assert isinstance(client, socket.socket)
        with socket.create_connection(("127.0.0.1", self.port)) as store:
            threading.Thread(target=self.relay, args=(store, client), daemon=True).start()
            self.relay(client, store)

    def relay(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                self.bytes += len(data)
                if data.startswith(b"GET ") and b".parquet " in data:
                    self.reads += 1
                    time.sleep(DELAY_SECONDS)
                target.sendall(data)
            target.shutdown(socket.SHUT_RDWR)


def write(node: Server, times: range) -> None:
    """Writes counters that grow at random. To save time, each of them is used for a few series in other partitions."""
    totals = (itertools.accumulate(random.randrange(10_000) for _ in times) for _ in range(HOSTS))
    counters = [b"".join(field(2, field(1, float(total)) + field(2, at)) for at, total in zip(times, of_one)) for of_one in totals]
    for host in range(HOSTS):
        body = b""
        for metric, samples in enumerate(random.sample(counters, METRICS)):
            labels = {"__name__": f"m{metric}", "instance": str(host), "job": "node"}
            body += field(1, b"".join(field(1, field(1, name) + field(2, value)) for name, value in labels.items()) + samples)
        status, response = node.write(bytes(snappy.compress_raw(body)))
        assert status == 204, response


def measure(node: Server, link: Link, query: str, start_ms: int, end_ms: int) -> tuple[float, int, int]:
    """Restarts the node, and returns the milliseconds, the requests and the bytes of a query."""
    node.kill()
    node.start()
    node.ready().data("/api/v1/label/job/values")
    link.reads = link.bytes = 0
    began = time.monotonic()
    (series,) = node.data("/api/v1/query_range", query=query, start=start_ms / 1000, end=end_ms / 1000, step="30m")["result"]
    assert len(series["values"]) == DAYS * 48
    return (time.monotonic() - began) * 1000, link.reads, link.bytes


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos", nargs="+")
    programs = parser.parse_args().pharos
    end_ms = (now_ms() // DAY_MS - 1) * DAY_MS
    start_ms = end_ms - DAYS * DAY_MS
    with servers() as group:
        environment = start_s3(group)
        link = Link(int(environment["AWS_ENDPOINT_URL"].rpartition(":")[2]))
        environment["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{link.server_address[1]}"
        config = "storage: {tsdb: {out_of_order_time_window: 24h}}"
        node = group.pharos(programs[0], *FLAGS, config=config, environment=environment).ready()
        for day_ms in range(start_ms, end_ms, DAY_MS):
            write(node, range(day_ms, day_ms + DAY_MS, INTERVAL_MS))
        write(node, range(at_ms := now_ms(), at_ms + 1))
        eventually("the week is sealed", lambda: node.metric("prometheus_tsdb_head_min_time") >= end_ms, 300)
        node.process.terminate()
        node.process.wait()
        for program, query in itertools.product(programs, QUERIES):
            node.command[0] = program
            took_ms, reads, size = statistics.median_low(measure(node, link, query, start_ms, end_ms) for _ in range(TURNS))
            print(f"{program}, {query}: {took_ms:.0f} ms, {reads} requests, {size / 1e6:.1f} MB")


if __name__ == "__main__":
    main()
