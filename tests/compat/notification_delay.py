#!/usr/bin/env python3
"""Compares how soon healthy clusters of several binaries notify. They run side by side, and get the same faults at the same time.

The clusters evaluate at different moments, so the delay is counted from the first evaluation after a fault was stored. Fails if a
cluster needs a second evaluation, or if its median delay exceeds that of the first binary by more than the tolerance.
"""

import argparse
import json
import random
import statistics
import sys
import threading
import time
from datetime import datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import cramjam
from servers import Server, Servers, eventually, free_port, servers
from wire import field

GROUPS = 6


class Receiver(ThreadingHTTPServer):
    """Records for each fault when its alert began, and when it was notified."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.notified: dict[str, tuple[float, float]] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        arrived = time.time()
        for alert in json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]:
            began = datetime.fromisoformat(alert["startsAt"]).timestamp()
            self.server.notified.setdefault(alert["labels"].get("instance", ""), (began, arrived))
        self.send_response_only(200)
        self.end_headers()


def start(group: Servers, pharos: str, receiver: Receiver, interval: int) -> Server:
    """Starts three nodes, and returns one."""
    folder = group.folder / str(receiver.server_port)
    (folder / "store").mkdir(parents=True)
    groups = [{"name": str(at), "rules": [{"alert": "Fault", "expr": f"fault{{job='{at}'}} == 1"}]} for at in range(GROUPS)]
    (folder / "rules.yml").write_text(json.dumps({"groups": groups}))
    hook = {"name": "hook", "webhook_configs": [{"url": f"http://127.0.0.1:{receiver.server_port}", "send_resolved": False}]}
    route = {"receiver": "hook", "group_by": ["..."], "group_wait": "0s"}
    (folder / "routes.yml").write_text(json.dumps({"route": route, "receivers": [hook]}))

    config = json.dumps({"global": {"evaluation_interval": f"{interval}s"}, "rule_files": [f"{folder}/rules.yml"]})
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--object-store=file://{folder}/store", f"--alertmanager.config.file={folder}/routes.yml", "--cluster.name=delay"]
    flags += [f"--cluster.initial-nodes={','.join(addresses)}", f"--cluster.partitions={GROUPS}"]
    nodes = [group.pharos(pharos, *flags, f"--cluster.listen-address={address}", config=config) for address in addresses]
    return [node.ready() for node in nodes][0]


def store_fault(node: Server, number: int) -> float:
    """Returns when the sample was acknowledged."""
    labels = {"__name__": "fault", "instance": str(number), "job": str(number % GROUPS)}
    series = b"".join(field(1, field(1, name) + field(2, value)) for name, value in labels.items())
    series += field(2, field(1, 1.0) + field(2, int(time.time() * 1000)))
    assert node.write(bytes(cramjam.snappy.compress_raw(field(1, series)))) == (204, b"")
    return time.time()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", help="the binary to compare with, and then the others")
    parser.add_argument("--faults", type=int, default=200)
    parser.add_argument("--interval", type=int, default=5, help="the evaluation interval in seconds")
    parser.add_argument("--tolerance", type=float, default=0.05, help="in seconds")
    arguments = parser.parse_args()

    with servers() as group:
        receivers = [Receiver() for _ in arguments.binaries]
        nodes = [start(group, binary, receiver, arguments.interval) for binary, receiver in zip(arguments.binaries, receivers)]
        # A new cluster delays its first notifications until it has settled.
        for node in nodes:
            for number in range(-GROUPS, 0):
                store_fault(node, number)
        eventually("the clusters notify", lambda: all(len(it.notified) == GROUPS for it in receivers))

        stored = []
        for number in range(arguments.faults):
            time.sleep(random.uniform(0, 1))
            stored.append([store_fault(node, number) for node in nodes])
        eventually("all faults are notified", lambda: all(len(it.notified) == GROUPS + arguments.faults for it in receivers))

    medians = []
    late = []
    for at, (binary, receiver) in enumerate(zip(arguments.binaries, receivers)):
        times = [(stored[number][at], *receiver.notified[str(number)]) for number in range(arguments.faults)]
        delays = sorted(arrived - began for _, began, arrived in times)
        medians.append(statistics.median(delays))
        late.append(sum(began - acknowledged > arguments.interval for acknowledged, began, _ in times))
        figures = f"median {medians[-1]:.3f} s, 90% {delays[len(delays) * 9 // 10]:.3f} s, maximum {delays[-1]:.3f} s"
        print(f"{binary}: {figures}; {late[-1]} of {len(times)} alerts needed a second evaluation")
    sys.exit(any(late[1:]) or max(medians) > medians[0] + arguments.tolerance)


if __name__ == "__main__":
    main()
