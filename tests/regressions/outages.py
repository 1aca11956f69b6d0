"""Runs a cluster that scrapes mock targets and notifies a webhook, and takes its quorum away."""

import json
import os
import select
import socket
import socketserver
import threading
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from alerts import webhook
from mocks import STATIC_KEYS, Response, environment
from nodes import store_flag
from samples import ADMIN, now
from servers import eventually, free_port

# The longest wait for something that takes half a minute on an idle machine.
PATIENCE = 120
# How many seconds later than a healthy cluster an emergency evaluation may notify.
DELAY_MAX = 40
ANNOTATION = "pharos_outage"
ACTIVE = "pharos_emergency_evaluation_active"


def exposition(text):
    return Response(200, text, {"Content-Type": "text/plain; version=0.0.4"})


def job(name, exporter, count):
    """A job whose targets have their numbers as instances and as paths."""
    targets = [{"targets": [exporter.address], "labels": {"instance": str(at), "__metrics_path__": f"/{at}"}} for at in range(count)]
    return {"job_name": name, "static_configs": targets}


def start(
    group,
    pharos,
    receiver,
    jobs,
    rule_file,
    *,
    size=3,
    partitions=3,
    interval="2s",
    advertise=lambda it: it,
    repeat="4h",
    external=(),
    bucket=None,
    inhibitions=(),
    zones=0,
    more_flags=(),
):
    """`repeat` is the `repeat_interval` of the built-in Alertmanager, `external` has the addresses of others, and `bucket` mocks S3.

    The nodes are dealt to so many `zones` in turn.
    """
    (group.folder / "rules.yml").write_text(rule_file)
    (group.folder / "alertmanager.yml").write_text(webhook(receiver, inhibit_rules=inhibitions, group_by=["..."], repeat_interval=repeat))
    timing = {"scrape_interval": interval, "evaluation_interval": interval}
    alerting = {"alertmanagers": [{"static_configs": [{"targets": [address]}]} for address in external]}
    config = json.dumps({"global": timing, "alerting": alerting, "scrape_configs": jobs, "rule_files": [f"{group.folder}/rules.yml"]})
    addresses = {address: advertise(address) for address in (f"127.0.0.1:{free_port()}" for _ in range(size))}
    common = [
        "--object-store=s3://right/p" if bucket else store_flag(group),
        ADMIN,
        "--web.enable-mimir-api",
        "--cluster.name=test",
        f"--cluster.initial-nodes={','.join(addresses.values())}",
    ]
    common += [f"--cluster.partitions={partitions}", f"--alertmanager.config.file={group.folder}/alertmanager.yml", *more_flags]
    variables = environment(group.folder, bucket, **STATIC_KEYS) if bucket else None
    flags = [[f"--cluster.listen-address={own}", f"--cluster.advertise-address={advertised}"] for own, advertised in addresses.items()]
    if zones:
        flags = [[*own, f"--cluster.zone=z{at % zones}"] for at, own in enumerate(flags)]
    nodes = [group.pharos(pharos, *common, *own, config=config, environment=variables) for own in flags]
    return [node.ready() for node in nodes]


def rules_of(server):
    """The status of each rule by its name, or nothing while a group is not evaluated."""
    status, body = server.ask("GET", "/api/v1/rules")
    return {rule["name"]: rule for group in json.loads(body)["data"]["groups"] for rule in group["rules"]} if status == 200 else {}


def wait_for_evaluations(server, name, count):
    seen = {None}
    eventually(
        f"{name} is evaluated", lambda: seen.add(rules_of(server).get(name, {}).get("lastEvaluation")) or len(seen) > count + 1, PATIENCE
    )


def notifications(receiver):
    """The alerts of all notifications, without the built-in ones."""
    alerts = [alert for request in list(receiver.requests) for alert in request.json()["alerts"]]
    return [alert for alert in alerts if not alert["labels"]["alertname"].startswith(("Pharos", "RuleGroup"))]


def notified_at(receiver, name):
    """The Unix time in seconds of the first notification of an alert, by instance."""
    offset = time.time() - time.monotonic()
    times = {}
    for request in list(receiver.requests):
        for alert in request.json()["alerts"]:
            if alert["labels"]["alertname"] == name:
                times.setdefault(alert["labels"]["instance"], request.at + offset)
    return times


def kill(nodes):
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.process.wait()
    return now()


def revive(nodes):
    for node in nodes:
        node.start()
    for node in nodes:
        node.ready()


@contextmanager
def repeating(action, pause):
    """Runs `action` in the background, with `pause` seconds between the calls."""
    stop = threading.Event()

    def run():
        while not stop.is_set():
            action()
            stop.wait(pause)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def accepts_calls(node):
    address = next(flag for flag in node.command if flag.startswith("--cluster.listen-address="))
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0


def node_id(cluster, node):
    return next(it["id"] for it in cluster["nodes"] if f"--cluster.advertise-address={it['peer']}" in node.command)


class Relay(socketserver.ThreadingTCPServer):
    """Forwards connections to a node, except for those of the nodes in `blocked`."""

    daemon_threads = True

    def __init__(self, to):
        super().__init__(("127.0.0.1", free_port()), _RelayHandler)
        self.to_port = int(to.rpartition(":")[2])
        self.address = f"127.0.0.1:{self.server_address[1]}"
        self.blocked = []


class _RelayHandler(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self):
        checked = None
        with suppress(OSError), socket.create_connection(("127.0.0.1", self.server.to_port)) as node:
            other = {self.request: node, node: self.request}
            for end in other:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                source = select.select(list(other), [], [])[0][0]
                if checked is not self.server.blocked:
                    checked = self.server.blocked
                    if any(has_port(blocked, self.client_address[1]) for blocked in checked):
                        return
                if not (data := source.recv(1 << 16)):
                    return
                other[source].sendall(data)


def has_port(server, port):
    """Whether the server has a TCP socket with this local port. On loopback, nothing else tells the nodes apart."""
    process = Path(f"/proc/{server.process.pid}")
    rows = [line.split() for line in (process / "net/tcp").read_text().splitlines()]
    sockets = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{port:04X}")}
    for descriptor in (process / "fd").iterdir():
        with suppress(FileNotFoundError):
            if os.readlink(descriptor) in sockets:
                return True
    return False
