#!/usr/bin/env python3
"""Lets two Prometheus servers write to three Pharos nodes as an HA pair, one with each version of remote write.

Each round kills the elected server and one node together. Fails on a counter reset, on interleaved samples, and on a
gap of more than the failover timeout plus one scrape interval.
"""

import argparse
import json
import random
import re
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import pairwise

from servers import Server, Servers, eventually, free_port, servers

VERSION_2 = {"protobuf_message": "io.prometheus.write.v2.Request"}


def serve(nodes: list[Server]) -> int:
    """Starts a server that is both the scrape target and the load balancer, and returns its port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = f"elapsed_seconds_total {time.monotonic()}\nscraped_by {self.path[1:]}\n"
            self.respond(200, {"Content-Type": "text/plain; version=0.0.4"}, body.encode())

        def do_POST(self) -> None:
            request = self.rfile.read(int(self.headers["Content-Length"]))
            status, headers, body = random.choice(nodes).exchange("POST", self.path, request, dict(self.headers))
            self.respond(status or 502, {name: value for name, value in headers.items() if name != "transfer-encoding"}, body)

        def respond(self, status: int, headers: dict[str, str], body: bytes) -> None:
            self.send_response_only(status)
            for name, value in headers.items():
                self.send_header(name, value)
            try:
                self.end_headers()
                self.wfile.write(body)
            except ConnectionError:
                pass  # The client has been killed.

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_port


def start_nodes(run: Servers, options: argparse.Namespace) -> list[Server]:
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--object-store=file://{run.folder}/objects", "--cluster.name=ha", "--cluster.partitions=3", f"--cluster.initial-nodes={','.join(peers)}"]
    # Without the window, the store would hide interleaved samples by rejecting some of them.
    config = "storage: {tsdb: {out_of_order_time_window: 10m}}"
    nodes = [run.pharos(options.pharos, *flags, "--web.enable-admin-api", f"--cluster.listen-address={peer}", config=config) for peer in peers]
    limits = f"default: {{accept_ha_samples: true, ha_tracker_failover_timeout: {options.timeout}s}}".encode()
    eventually("the limits are accepted", lambda: nodes[0].ready().ask("PUT", "/api/v1/config/documents/limits.yml?expected=0", limits)[0] == 200)
    eventually("the limits apply", lambda: all(b'"accept_ha_samples":true' in node.ask("GET", "/api/v1/user_limits")[1] for node in nodes))
    return nodes


def start_prometheus(run: Servers, options: argparse.Namespace, port: int, replica: int) -> Server:
    targets = [{"targets": [f"127.0.0.1:{port}"], "labels": {"instance": str(at)}} for at in range(options.targets)]
    queue = {"batch_send_deadline": f"{min(5000, options.timeout * 1000 // 6)}ms"}
    message = {} if replica == 0 or options.only_version_1 else VERSION_2
    config = {
        "global": {"scrape_interval": f"{options.interval}s", "external_labels": {"cluster": "pair", "__replica__": str(replica)}},
        "scrape_configs": [{"job_name": "target", "metrics_path": f"/{replica}", "static_configs": targets}],
        "remote_write": [{"url": f"http://127.0.0.1:{port}/api/v1/push", "queue_config": queue, **message}],
    }
    return run.prometheus(options.prometheus, config=json.dumps(config)).ready()


def elected(node: Server) -> int | None:
    status, body = node.ask("GET", "/distributor/ha_tracker")
    return next((int(pair["replica"]) for pair in json.loads(body)["elected"]), None) if status == 200 else None


def counter(server: Server, name: str) -> float:
    return sum(map(float, re.findall(rf"^{name}\S* (\S+)$", server.ask("GET", "/metrics")[1].decode(), re.MULTILINE)))


def fail_over(pair: list[Server], victim: Server, witness: Server) -> None:
    old = elected(witness)
    assert old is not None, "no server is elected"
    pair[old].kill()
    victim.kill()
    began = time.monotonic()
    eventually("the standby is elected", lambda: elected(witness) == 1 - old, seconds=1000)
    print(f"server {1 - old} was elected after {time.monotonic() - began:.1f} s", flush=True)
    for server in victim, pair[old]:
        server.start()
        server.ready()


def check(node: Server, options: argparse.Namespace) -> None:
    def samples(metric: str) -> list[list[tuple[float, float]]]:
        result = node.data("/api/v1/query", query=f"{metric}[1d]")["result"]
        assert len(result) == options.targets and not any("__replica__" in series["metric"] for series in result), result
        return [[(ts, float(value)) for ts, value in series["values"]] for series in result]

    counters = samples("elapsed_seconds_total")
    steps = [(after[0] - before[0], after[1] - before[1]) for series in counters for before, after in pairwise(series)]
    resets, gap, gap_max = sum(rise < 0 for _, rise in steps), max(gap for gap, _ in steps), options.timeout + options.interval
    changes = {sum(before[1] != after[1] for before, after in pairwise(series)) for series in samples("scraped_by")}
    print(f"{sum(map(len, counters))} samples, {resets} resets, longest gap {gap:.1f} s of {gap_max} s, changes of server per series: {changes}")
    assert resets == 0 and gap <= gap_max and changes == {options.rounds}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("prometheus")
    parser.add_argument("--timeout", type=int, default=30, help="the failover timeout, in seconds")
    parser.add_argument("--interval", type=int, default=15, help="the scrape interval, in seconds")
    parser.add_argument("--targets", type=int, default=20)
    parser.add_argument("--rounds", type=int, default=3, help="three rounds kill each node once")
    parser.add_argument("--only-version-1", action="store_true", help="for a Prometheus that lacks remote write 2.0")
    options = parser.parse_args()
    calm_seconds = options.timeout + 2 * options.interval + 10
    with servers() as run:
        nodes = start_nodes(run, options)
        port = serve(nodes)
        pair = [start_prometheus(run, options, port, replica) for replica in range(2)]
        time.sleep(calm_seconds)
        print("samples retried while both were up:", [counter(server, "prometheus_remote_storage_samples_retried_total") for server in pair], flush=True)
        for at in range(options.rounds):
            fail_over(pair, nodes[at % 3], nodes[(at + 1) % 3])
            time.sleep(calm_seconds)
            assert not any(counter(server, "prometheus_remote_storage_samples_failed_total") for server in pair), "a server reports failed samples"
        check(nodes[0], options)


if __name__ == "__main__":
    main()
