"""Prints the notifications that alertmanager.yml sends, until the parent process ends.

Usage: python3 webhook.py PARENT_PID
"""

import json
import os
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PORT = 9199


class Printer(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        try:
            body = self.rfile.read(int(self.headers.get("Content-Length", "0")))
            for alert in json.loads(body)["alerts"]:
                name, summary = alert["labels"].get("alertname", ""), alert["annotations"].get("summary", "")
                print(f"NOTIFICATION [{alert['status']}] {name}: {summary}", flush=True)
        except (ValueError, KeyError, TypeError):
            self.send_error(400, "expected an Alertmanager webhook notification")
            return
        self.send_response_only(204)
        self.end_headers()


def main() -> None:
    parent = int(sys.argv[1])
    try:
        server = ThreadingHTTPServer(("127.0.0.1", PORT), Printer)
    except OSError as error:
        sys.exit(f"notifications will not be printed, because port {PORT} is not available: {error}")
    server.timeout = 0.5
    while os.getppid() == parent:
        server.handle_request()


if __name__ == "__main__":
    main()
