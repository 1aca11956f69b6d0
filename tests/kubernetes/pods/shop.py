"""A team's application in the namespace `shop`: a target with a ServiceMonitor, alerts from a PrometheusRule, and their receiver."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from control_plane import ControlPlane, Object, operator_object
from machines import CONTROL_ADDRESS

# Each alert has its own group, so that all nodes evaluate some. They depend on scraped and on written samples in turn.
ALERTS = {f"Shop{number}": ["shop_broken == 1", "count(written) > 0"][number % 2] for number in range(12)}


def monitor(name: str, **endpoint: object) -> Object:
    spec = {"selector": {"matchLabels": {"app": "shop"}}, "endpoints": [{"port": "http", **endpoint}]}
    return operator_object("ServiceMonitor", "shop", name, spec)


def rule(name: str, alerts: dict[str, str]) -> Object:
    groups = [{"name": alert, "interval": "5s", "rules": [{"alert": alert, "expr": expr, "for": "10s"}]} for alert, expr in alerts.items()]
    return operator_object("PrometheusRule", "shop", name, {"groups": groups})


class Handler(BaseHTTPRequestHandler):
    server: "Shop"

    def do_GET(self) -> None:
        self.server.scrapes.append(time.monotonic())
        self.respond(b"shop_broken 1\n")

    def do_POST(self) -> None:
        self.server.notified += json.loads(self.rfile.read(int(self.headers["Content-Length"])))["alerts"]
        self.respond(b"")

    def respond(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


class Shop(ThreadingHTTPServer):
    """Records the times of scrapes and the alerts of notifications. It is not a pod, so that no drain interrupts it."""

    def __init__(self, api: ControlPlane) -> None:
        super().__init__((CONTROL_ADDRESS, 0), Handler)
        self.scrapes: list[float] = []
        self.notified: list[Object] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

        metadata = {"namespace": "shop", "name": "shop", "labels": {"app": "shop"}}
        ports = [{"name": "http", "port": self.server_port}]
        api.apply(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}},
            {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": ports}},
            {
                "apiVersion": "v1",
                "kind": "Endpoints",
                "metadata": metadata,
                "subsets": [{"addresses": [{"ip": CONTROL_ADDRESS}], "ports": ports}],
            },
            monitor("shop", interval="5s"),
            rule("shop", ALERTS),
        )

    def values(self) -> Object:
        """The chart's values that read these objects and notify this receiver."""
        route = {"receiver": "shop", "group_by": ["alertname"], "group_wait": "1s", "group_interval": "2s", "repeat_interval": "20s"}
        receiver = {"name": "shop", "webhook_configs": [{"url": f"http://{CONTROL_ADDRESS}:{self.server_port}/", "send_resolved": True}]}
        return {"monitors": {"enabled": True}, "alertmanager": {"route": route, "receivers": [receiver]}}

    def alert_names(self, status: str, since: int = 0) -> set[str]:
        return {alert["labels"]["alertname"] for alert in self.notified[since:] if alert["status"] == status}
