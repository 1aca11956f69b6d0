#!/usr/bin/env python3
"""Sends a cardinality explosion to three nodes with little memory, beside a steady job.

It passes if no node dies or exceeds the limit, the steady job loses no sample, the refusal names the offending label,
all nodes are ready soon after they are killed together, and a deletion frees the memory.

The nodes get the limit as `--memory.limit`. The script stands in for the kernel: it samples their anonymous memory
every 20 ms, and fails if any exceeds the limit. Needs a release build and `pip install cramjam`.
"""

import argparse
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from cramjam import snappy

from servers import Server, Servers, eventually, free_port, servers
from wire import field

METRIC = "http_requests_total"
STEADY_SERIES = 1000
ID_DIGITS = 32


def now_ms() -> int:
    return time.time_ns() // 10**6


def series(labels: dict[str, str], at_ms: int, value: float = 1.0) -> bytes:
    encoded = b"".join(field(1, field(1, name) + field(2, text)) for name, text in sorted(labels.items()))
    return field(1, encoded + field(2, field(1, value) + field(2, at_ms)))


def send(nodes: list[Server], turn: int, request: bytes) -> tuple[int, bytes]:
    """Sends a request as Prometheus does: it is retried until it is accepted or permanently rejected."""
    body, until = bytes(snappy.compress_raw(request)), time.monotonic() + 120
    while time.monotonic() < until:
        status, answer = nodes[turn % len(nodes)].write(body)
        if 200 <= status < 500:
            return status, answer
        turn += 1
        time.sleep(0.1)
    raise SystemExit("no node has taken a request for 120 s")


def start_cluster(group: Servers, program: str, limit_mib: int, config: str = "", *flags: str) -> list[Server]:
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    shared = [
        f"--memory.limit={limit_mib}MB",
        f"--object-store=file://{group.folder}/objects",
        f"--cluster.initial-nodes={','.join(peers)}",
        "--cluster.name=cardinality",
        "--web.enable-admin-api",
        *flags,
    ]
    nodes = [group.pharos(program, *shared, f"--cluster.listen-address={peer}", config=config) for peer in peers]
    return [node.ready() for node in nodes]


def is_at_rest(node: Server) -> bool:
    status = node.data("/api/v1/status/cluster")
    return all(len(partition["replicas"]) == 3 for partition in status["partitions"]) and status["left"]["leaders"] == 0


class Watch(threading.Thread):
    """Records the peak memory of any node."""

    def __init__(self, nodes: list[Server]) -> None:
        super().__init__(daemon=True)
        self.nodes, self.peak_mib = nodes, 0.0

    def run(self) -> None:
        while True:
            for node in self.nodes:
                with suppress(OSError, KeyError):  # The node is being restarted.
                    self.peak_mib = max(self.peak_mib, node.memory_mib())
            time.sleep(0.02)


def write_steadily(nodes: list[Server], stop: threading.Event) -> int:
    """Writes the steady job once a second, and returns the number of samples that it sent."""
    rounds = 0
    while rounds == 0 or not stop.wait(1):
        at_ms = now_ms()
        request = b"".join(series({"__name__": "steady", "job": "steady", "instance": str(i)}, at_ms) for i in range(STEADY_SERIES))
        status, answer = send(nodes, rounds, request)
        assert status == 204, ("the steady job was refused", status, answer)
        rounds += 1
    return rounds * STEADY_SERIES


def explode(nodes: list[Server], options: argparse.Namespace) -> None:
    def request(turn: int) -> tuple[int, bytes]:
        labels = {"__name__": METRIC, "job": "api", "instance": str(turn % options.targets), "request_id": "#" * ID_DIGITS}
        before, after = series(labels, now_ms()).split(b"#" * ID_DIGITS, 1)
        ids = range(turn * options.batch, min((turn + 1) * options.batch, options.series))
        return send(nodes, turn, b"".join(b"%s%0*x%s" % (before, ID_DIGITS, number, after) for number in ids))

    with ThreadPoolExecutor(options.senders) as senders:
        answers = list(senders.map(request, range(-(-options.series // options.batch))))
    print("responses to the explosion:", dict(Counter(status for status, _ in answers)))
    refusals = [answer.decode() for status, answer in answers if status == 400]
    assert refusals, "nothing was refused: send more series or lower the limit"
    assert f'label "request_id" of metric "{METRIC}"' in refusals[-1], refusals[-1]
    print(refusals[-1].strip())


def own_metric(node: Server, name: str) -> float:
    lines = node.ask("GET", "/metrics")[1].decode().splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


def restart(nodes: list[Server]) -> float:
    """Kills all nodes together, and returns the seconds until all are ready again."""
    for node in nodes:
        assert node.process.poll() is None, f"a node has died:\n{(node.folder / 'log').read_text()[-2000:]}"
        node.kill()
    began = time.monotonic()
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready()
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--series", type=int, default=10_000_000, help="distinct series to send")
    parser.add_argument("--memory-mib", type=int, default=512, help="memory limit of each node")
    parser.add_argument("--targets", type=int, default=1, help="targets that explode; one puts all series into one partition")
    parser.add_argument("--senders", type=int, default=8, help="concurrent requests")
    parser.add_argument("--batch", type=int, default=2000, help="series in a request")
    parser.add_argument("--ready-seconds", type=float, default=30, help="time allowed for the restart")
    options = parser.parse_args()
    with servers() as group, ThreadPoolExecutor(1) as background:
        nodes = start_cluster(group, options.pharos, options.memory_mib)
        watch, stop = Watch(nodes), threading.Event()
        watch.start()
        steady = background.submit(write_steadily, nodes, stop)
        try:
            explode(nodes, options)
            print(f"series on a node: {own_metric(nodes[0], 'prometheus_tsdb_head_series'):.0f}; peak so far: {watch.peak_mib:.0f} MiB")
            ready_seconds = restart(nodes)
            print(f"ready after {ready_seconds:.1f} s; peak so far: {watch.peak_mib:.0f} MiB")
            delete = f"/api/v1/admin/tsdb/delete_series?match[]={METRIC}"
            eventually("the explosion is deleted", lambda: nodes[0].ask("POST", delete)[0] == 204)
            eventually("only the steady job is left", lambda: all(own_metric(node, "prometheus_tsdb_head_series") == STEADY_SERIES for node in nodes))
        finally:
            stop.set()
        sent = steady.result()
        stored = [int(node.data("/api/v1/query", query="sum(count_over_time(steady[1d]))")["result"][0]["value"][1]) for node in nodes]
        print(f"steady samples: {sent} sent, {stored} stored; peak: {watch.peak_mib:.0f} of {options.memory_mib} MiB")
        assert stored == [sent] * len(nodes), "the steady job lost samples"
        assert watch.peak_mib <= options.memory_mib, "a node exceeded its limit"
        assert ready_seconds <= options.ready_seconds, "the restart took too long"


if __name__ == "__main__":
    main()
