"""Starts standalone Alertmanagers, and mocks of the services that they notify."""

import json
import socketserver
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from servers import Server, Servers, eventually, free_port

# The processes inherit no proxy, time zone or cloud credentials.
ENVIRONMENT = {"TZ": "UTC", "AWS_EC2_METADATA_DISABLED": "true"}
# The longest wait for something that takes a few seconds on an idle machine.
PATIENCE = 30

Response = tuple[int, Mapping[str, str], bytes]
OK: Response = (200, {}, b"ok")


@dataclass
class Request:
    method: str
    path: str
    body: bytes
    at: float

    def json(self) -> Any:
        return json.loads(self.body)


class Receiver(ThreadingHTTPServer):
    """Records HTTP requests, and responds to each with the result of `respond`."""

    def __init__(self, respond: Callable[[Request], Response] = lambda _: OK) -> None:
        super().__init__(("127.0.0.1", free_port()), _HttpHandler)
        self.respond, self.url = respond, f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []

    def wait_for(self, count: int, what: str) -> list[Request]:
        eventually(what, lambda: len(self.requests) >= count, PATIENCE)
        return list(self.requests)

    def notified(self, name: str, status: str) -> list[Any]:
        """Returns the alerts with this name and status from all webhook messages."""
        alerts = [alert for request in list(self.requests) for alert in request.json()["alerts"]]
        return [alert for alert in alerts if alert["labels"]["alertname"] == name and alert["status"] == status]

    def wait_until_notified(self, name: str, status: str) -> Any:
        eventually(f"{name} is notified as {status}", lambda: self.notified(name, status), PATIENCE)
        return self.notified(name, status)[0]


class _HttpHandler(BaseHTTPRequestHandler):
    server: Receiver

    def handle_request(self) -> None:
        request = Request(self.command, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))), time.monotonic())
        self.server.requests.append(request)
        status, headers, body = self.server.respond(request)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_POST = handle_request

    def log_message(self, *_: object) -> None:
        pass


class MailServer(socketserver.ThreadingTCPServer):
    """Records the recipients of each email. The first `RCPT` of an address in `deferred` gets the given reply code."""

    daemon_threads = allow_reuse_address = True

    def __init__(self, deferred: Mapping[str, int]) -> None:
        super().__init__(("127.0.0.1", free_port()), _SmtpHandler)
        self.deferred, self.address = dict(deferred), f"127.0.0.1:{self.server_address[1]}"
        self.delivered: list[str] = []


class _SmtpHandler(socketserver.StreamRequestHandler):
    server: MailServer

    def handle(self) -> None:
        recipients = []
        self.wfile.write(b"220 mock\r\n")
        for line in self.rfile:
            code = 250
            if line.startswith(b"RCPT"):
                address = line.decode().split("<")[1].split(">")[0]
                code = self.server.deferred.pop(address, 250)
                recipients += [address] if code == 250 else []
            elif line.startswith(b"DATA"):
                self.wfile.write(b"354 continue\r\n")
                if b".\r\n" in self.rfile:
                    self.server.delivered += recipients
            elif line.startswith(b"QUIT"):
                return
            self.wfile.write(b"%d mock\r\n" % code)


@contextmanager
def serving(mock: Any) -> Iterator[Any]:
    threading.Thread(target=mock.serve_forever, args=(0.1,), daemon=True).start()
    with mock:
        try:
            yield mock
        finally:
            mock.shutdown()


def config(integration: str, settings: Mapping[str, object], inhibit_rules: object = (), **route: str) -> str:
    """Returns an `alertmanager.yml` that sends all alerts, as one group, to one integration."""
    timing = {"group_wait": "0s", "group_interval": "1s", "repeat_interval": "4h"}
    receivers = [{"name": "mock", f"{integration}_configs": [settings]}]
    return json.dumps({"route": {"receiver": "mock", **timing, **route}, "receivers": receivers, "inhibit_rules": inhibit_rules})


def webhook(receiver: Receiver, **more: Any) -> str:
    return config("webhook", {"url": f"{receiver.url}/hook"}, **more)


def start(group: Servers, pharos: str, configuration: str, *flags: str, listen: str = "", zone: str = "UTC") -> Server:
    """Starts `pharos alertmanager`, which listens for peers only if `listen` is given."""
    common = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    command = [pharos, "alertmanager", *common, f"--cluster.listen-address={listen}", "--cluster.settle-timeout=1s", *flags]
    return group.start(command, configuration, {**ENVIRONMENT, "TZ": zone})


def addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{free_port()}" for _ in range(count)]


def start_pair(group: Servers, pharos: str, configuration: str, zones: tuple[str, str] = ("UTC", "UTC")) -> list[Server]:
    """Starts two nodes that list each other, and waits until they are one cluster."""
    listed = addresses(2)
    peers = [f"--cluster.peer={address}" for address in listed]
    nodes = [start(group, pharos, configuration, *peers, listen=address, zone=zone) for address, zone in zip(listed, zones)]
    wait_for_cluster(nodes)
    return nodes


def wait_for_cluster(nodes: list[Server]) -> None:
    def is_formed() -> bool:
        for node in nodes:
            assert node.process.poll() is None, f"a node has exited:\n{log(node)[-1000:]}"
        statuses = [cluster_status(node) for node in nodes]
        return all(status.get("status") == "ready" and len(status["peers"]) == len(nodes) for status in statuses)

    eventually(f"the {len(nodes)} nodes are one cluster", is_formed, 2 * PATIENCE)


def get(server: Server, path: str) -> Any:
    """Returns `None` while the node is starting or restarting."""
    status, body = server.ask("GET", path)
    return json.loads(body) if status == 200 else None


def cluster_status(server: Server) -> dict[str, Any]:
    return (get(server, "/api/v2/status") or {}).get("cluster", {})


def log(server: Server) -> str:
    return (server.folder / "log").read_text(errors="replace")


def from_now(seconds: float) -> str:
    return (datetime.now(timezone.utc) + timedelta(seconds=seconds)).isoformat(timespec="milliseconds")


def alert(name: str, **fields: object) -> dict[str, object]:
    return {"labels": {"alertname": name}, **fields}


def post_body(server: Server, body: bytes) -> tuple[int, bytes]:
    return server.ask("POST", "/api/v2/alerts", body, {"Content-Type": "application/json"})


def post(server: Server, *alerts: object) -> None:
    status, body = post_body(server, json.dumps(alerts).encode())
    assert status == 200, body
