#!/usr/bin/env python3
"""Posts a storm of alerts that none of many silences matches, and measures how long everything else has to wait.

The defaults are 10,000 silences and 100,000 alerts in 100 groups, on one node. Meanwhile, the script posts an unrelated alert
every second, writes samples and probes readiness. It fails if an unrelated alert is notified more than 2 s late, if a write
or a probe takes more than a second, or if the last quarter of the silences takes more than twice the CPU time of the first.
With --alertmanager, it also runs an Alertmanager, and fails if Pharos needs more than half of its CPU time for the storm.

Needs a release build and `pip install cramjam`.
"""

import argparse
import json
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cramjam import snappy

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from cardinality import now_ms, series
from servers import Server, Servers, free_port, servers

# The matchers of a silence, each with its name, its value and whether that is a pattern. `#` stands for the silence's number.
SHAPES = {
    "prefix": [("alertname", "HostDown", False), ("instance", "old-#-.*", True)],
    "infix": [("instance", ".*-old-#-.*", True)],
    # No index helps with these, so each alert is compared with each silence once.
    "caseless": [("instance", "(?i)old-#-.*", True)],
}
BATCH_ALERTS = 1000
UNRELATED_WAIT = 1


@dataclass
class Figures:
    """All figures are in seconds."""

    quarters_cpu: list[float]
    storm_cpu: float
    is_complete: bool
    latest_unrelated: float
    slowest_request: float


class Receiver(ThreadingHTTPServer):
    """A webhook that keeps the size of each group of the storm, and the time at which each unrelated alert arrived."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", free_port()), Hook)
        self.sizes: dict[bytes, int] = {}
        self.arrivals: dict[str, float] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Hook(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.path == "/unrelated":
            self.server.arrivals.setdefault(json.loads(body)["groupLabels"]["number"], time.monotonic())
        else:
            # Decoding these messages would delay the threads that measure.
            self.server.sizes[body.partition(b'"shard":"')[2].partition(b'"')[0]] = body.count(b'"fingerprint"')
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def post(server: Server, path: str, content: object) -> int:
    return server.ask("POST", f"/api/v2/{path}", json.dumps(content).encode(), {"Content-Type": "application/json"})[0]


def from_now(hours: int) -> str:
    return (datetime.now(UTC) + timedelta(hours=hours)).isoformat(timespec="milliseconds")


def configuration(receiver: Receiver) -> str:
    unrelated = {"matchers": ["alertname=Unrelated"], "receiver": "unrelated", "group_by": ["number"], "group_wait": f"{UNRELATED_WAIT}s"}
    route = {"receiver": "storm", "group_by": ["shard"], "group_wait": "10s", "group_interval": "10s", "routes": [unrelated]}
    hook = f"http://127.0.0.1:{receiver.server_port}"
    receivers = [{"name": name, "webhook_configs": [{"url": f"{hook}/{name}"}]} for name in ("storm", "unrelated")]
    return json.dumps({"route": route, "receivers": receivers})


def start_pharos(group: Servers, options: argparse.Namespace) -> Server:
    return group.pharos(options.pharos, f"--alertmanager.config.file={group.folder}/alertmanager.yml").ready()


def start_alertmanager(group: Servers, options: argparse.Namespace) -> Server:
    flags = [f"--config.file={group.folder}/alertmanager.yml", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    return group.start([options.alertmanager, *flags, "--cluster.listen-address="]).ready()


def create_silences(server: Server, options: argparse.Namespace) -> list[float]:
    """Returns the CPU time of each quarter."""
    quarters = []
    for quarter in range(4):
        before = server.cpu_seconds()
        for number in range(quarter * options.silences // 4, (quarter + 1) * options.silences // 4):
            shape = SHAPES[options.shape]
            matchers = [{"name": name, "value": value.replace("#", str(number)), "isRegex": is_regex} for name, value, is_regex in shape]
            silence = {"matchers": matchers, "startsAt": from_now(0), "endsAt": from_now(9), "createdBy": "storm", "comment": "storm"}
            assert post(server, "silences", silence) == 200
        quarters.append(server.cpu_seconds() - before)
    return quarters


def post_storm(server: Server, options: argparse.Namespace, is_over: threading.Event) -> None:
    ends_at = from_now(1)
    for first in range(0, options.alerts, BATCH_ALERTS):
        numbers = range(first, min(first + BATCH_ALERTS, options.alerts))
        labels = ({"alertname": "HostDown", "instance": f"host-{n}:9100", "shard": str(n % options.groups)} for n in numbers)
        alerts = [{"labels": it, "endsAt": ends_at} for it in labels]
        while not is_over.is_set() and post(server, "alerts", alerts) != 200:
            is_over.wait(1)


def repeat(request: Callable[[], int], is_over: threading.Event) -> float:
    """Returns the longest time that a request took, or infinity if one failed."""
    slowest = 0.0
    while not is_over.wait(0.1):
        began = time.monotonic()
        slowest = max(slowest, time.monotonic() - began if request() in (200, 204) else float("inf"))
    return slowest


def measure(start: Callable[[Servers, argparse.Namespace], Server], options: argparse.Namespace) -> Figures:
    with servers() as group, Receiver() as receiver, ThreadPoolExecutor(64) as threads:
        (group.folder / "alertmanager.yml").write_text(configuration(receiver))
        server = start(group, options)
        quarters = create_silences(server, options)
        print(f"{server.command[0]}:\n  CPU time of each quarter of the silences: {', '.join(f'{it:.1f} s' for it in quarters)}", flush=True)

        requests = {"probe": lambda: server.ask("GET", "/-/ready")[0]}
        if start is start_pharos:
            requests["write"] = lambda: server.write(bytes(snappy.compress_raw(series({"__name__": "probe"}, now_ms()))))[0]
        is_over = threading.Event()
        due: dict[str, float] = {}
        began, cpu_before = time.monotonic(), server.cpu_seconds()
        slowest = {name: threads.submit(repeat, request, is_over) for name, request in requests.items()}
        threads.submit(post_storm, server, options, is_over)
        try:
            while sum(list(receiver.sizes.values())) < options.alerts and time.monotonic() < began + options.patience:
                number = str(len(due))
                due[number] = time.monotonic() + UNRELATED_WAIT
                threads.submit(post, server, "alerts", [{"labels": {"alertname": "Unrelated", "number": number}}])
                time.sleep(1)
            notified, seconds, cpu = sum(list(receiver.sizes.values())), time.monotonic() - began, server.cpu_seconds() - cpu_before
            time.sleep(UNRELATED_WAIT + 3)
        finally:
            is_over.set()

        latest = max(receiver.arrivals.get(number, time.monotonic()) - at for number, at in due.items())
        print(f"  {notified} alerts notified after {seconds:.0f} s, with {cpu:.1f} s of CPU time and {server.memory_mib():.0f} MiB")
        print(f"  {len(receiver.arrivals)} of {len(due)} unrelated alerts notified, the latest {latest:.2f} s after its time")
        print("  " + ", ".join(f"slowest {name}: {it.result():.2f} s" for name, it in slowest.items()), flush=True)
        server.kill()
        return Figures(quarters, cpu, notified == options.alerts, latest, max(it.result() for it in slowest.values()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--alertmanager", help="the program of an Alertmanager")
    parser.add_argument("--silences", type=int, default=10_000)
    parser.add_argument("--shape", choices=SHAPES, default="prefix", help="the matchers of the silences")
    parser.add_argument("--alerts", type=int, default=100_000)
    parser.add_argument("--groups", type=int, default=100)
    parser.add_argument("--patience", type=int, default=600, help="seconds that the storm may take")
    options = parser.parse_args()

    own = measure(start_pharos, options)
    peer = measure(start_alertmanager, options) if options.alertmanager else None
    assert own.is_complete, "the storm was not notified"
    assert own.latest_unrelated <= 2, "an unrelated alert was late"
    assert own.slowest_request <= 1, "a write or a probe was slow"
    assert own.quarters_cpu[-1] <= 2 * own.quarters_cpu[0], "the last silences cost more than the first"
    assert peer is None or own.storm_cpu <= peer.storm_cpu / 2, "the storm took more than half of the Alertmanager's CPU time"


if __name__ == "__main__":
    main()
