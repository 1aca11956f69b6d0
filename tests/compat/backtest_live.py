#!/usr/bin/env python3
"""Lets three nodes alert on flapping series, and compares what a webhook received with a backtest of the same period.

It passes if both have the same notifications with the same alerts, at most a second apart. The machine must be idle
enough for the nodes to evaluate on time. Needs `pip install cramjam`.
"""

import argparse
import json
import random
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import cramjam
from servers import Server, eventually, free_port, servers
from wire import field

RULES = """
groups:
- name: load
  interval: 2s
  rules:
  - {record: "host:load:avg", expr: "avg_over_time(load[4s])"}
  - {alert: Busy, expr: "host:load:avg > 40", for: 2s, labels: {severity: ticket}}
  - {alert: Overloaded, expr: "host:load:avg > 70", for: 4s, keep_firing_for: 4s, labels: {severity: page}}
"""
# Flushes fall between evaluations, so that the two do not race.
ROUTING = """
route:
  receiver: tickets
  group_by: [alertname]
  group_wait: 1s
  group_interval: 4s
  repeat_interval: 8s
  routes: [{matchers: [severity=page], receiver: pager, group_by: [instance]}]
inhibit_rules: [{source_matchers: [severity=page], target_matchers: [severity=ticket], equal: [instance]}]
receivers: [{name: tickets, webhook_configs: [url: URL]}, {name: pager, webhook_configs: [url: URL]}]
"""
# The time before the first sample, in which the samples are written.
LEAD_SECONDS = 10

received: list[dict[str, Any]] = []


class Webhook(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        alerts = {status: [alert["labels"] for alert in body["alerts"] if alert["status"] == status] for status in ["firing", "resolved"]}
        received.append({**body, **alerts, "at": time.time()})
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def write_ahead(node: Server, start: int, end: int) -> None:
    request = b""
    for host in range(6):
        series = b"".join(field(1, field(1, name) + field(2, value)) for name, value in [("__name__", "load"), ("instance", f"host-{host}")])
        load = random.uniform(0, 100)
        for second in range(start, end):
            load = random.uniform(0, 100) if random.random() < 0.1 else load
            series += field(2, field(1, load) + field(2, second * 1000))
        request += field(1, series)
    eventually("the samples are stored", lambda: node.write(bytes(cramjam.snappy.compress_raw(request)))[0] == 204, LEAD_SECONDS)


def comparable(notifications: list[dict[str, Any]]) -> list[tuple[str, float]]:
    def content(notification: dict[str, Any]) -> str:
        alerts = [sorted(sorted(labels.items()) for labels in notification[status]) for status in ["firing", "resolved"]]
        return json.dumps([notification["receiver"], notification["groupLabels"], alerts], sort_keys=True)

    return sorted((content(notification), notification["at"]) for notification in notifications)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--seconds", type=int, default=90, help="at most 580, because the samples are written in advance")
    options = parser.parse_args()
    webhook = ThreadingHTTPServer(("127.0.0.1", free_port()), Webhook)
    threading.Thread(target=webhook.serve_forever, daemon=True).start()
    with servers() as group:
        rules, routing = group.folder / "rules.yml", group.folder / "alertmanager.yml"
        rules.write_text(RULES)
        routing.write_text(ROUTING.replace("URL", f"'http://127.0.0.1:{webhook.server_port}'"))
        peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        flags = [f"--cluster.initial-nodes={','.join(peers)}", "--cluster.name=backtest", "--cluster.partitions=3", f"--object-store=file://{group.folder}/objects", f"--alertmanager.config.file={routing}"]
        nodes = [group.pharos(options.pharos, f"--cluster.listen-address={peer}", *flags, config=f"rule_files: ['{rules}']") for peer in peers]
        for node in nodes:
            node.ready()
        start = int(time.time()) + LEAD_SECONDS
        write_ahead(nodes[0], start, start + options.seconds)
        # All alerts are resolved and notified by then.
        time.sleep(LEAD_SECONDS + options.seconds + 20)
        report = json.loads(subprocess.check_output([options.pharos, "rules", "backtest", rules, f"--url=127.0.0.1:{nodes[1].port}", f"--start={start}", "--output=json"]))
    live, replayed = comparable(received), comparable(report["notifications"])
    assert live and [content for content, _ in live] == [content for content, _ in replayed], (live, replayed)
    apart = max(abs(one - other) for (_, one), (_, other) in zip(live, replayed))
    print(f"{len(live)} notifications about {len(report['alerts'])} alerts are equal, at most {apart:.3f} s apart")
    assert apart < 1


if __name__ == "__main__":
    main()
