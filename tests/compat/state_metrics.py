"""A scrape target with any number of series, which resembles kube-state-metrics."""

import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

METRICS_PER_POD = 20


class Target(ThreadingHTTPServer):
    """Its first and its last line have the number of the scrape, from 1."""

    def __init__(self, series: int) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.requested_at: list[float] = []
        self.fails = False

        pods = range(series // METRICS_PER_POD)
        uids = (f"{pod * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}" for pod in pods)
        labels = [f'{{namespace="team-{pod % 50}",pod="app-{pod % 200}-{uid[:9]}-{uid[-5:]}",uid="{uid}"}} {pod % 7}\n' for pod, uid in zip(pods, uids)]
        self.lines = b"".join(f"kube_pod_metric_{metric}".join(["", *labels]).encode() for metric in range(METRICS_PER_POD))
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Target

    def do_GET(self) -> None:
        self.server.requested_at.append(time.monotonic())
        number = len(self.server.requested_at)
        self.send_response(500 if self.server.fails else 200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        self.end_headers()
        try:
            for piece in [] if self.server.fails else [b"first_line %d\n" % number, self.server.lines, b"last_line %d\n" % number]:
                self.wfile.write(piece)
        except OSError:
            pass  # The scraper was killed.

    def log_message(self, *_: object) -> None:
        pass


def scrape_config(interval_seconds: int, **addresses: str) -> dict:
    times = {"scrape_interval": f"{interval_seconds}s", "scrape_timeout": f"{min(interval_seconds, 10)}s"}
    return {"global": times, "scrape_configs": [{"job_name": job, "static_configs": [{"targets": [address]}]} for job, address in addresses.items()]}
