#!/usr/bin/env python3
"""Checks a view of three nodes against one node with their union, and measures its traffic and latency.

`agreement` evaluates every rule and panel of kube-prometheus, with `cluster` as the view's label. The series are made up
from the selectors of those expressions. Each panel runs for one cluster and for all, and each alert also without its threshold.

`cost` sums the rates of three sources, each 100 ms away. It passes if the view moves under 1% of the bytes of remote read,
and takes at most 1.2 times as long as the slowest source. Real sources do not share cores, so each request is timed
alone once, and then replayed with that duration. Needs `pip install cramjam pyyaml`.
"""

import argparse
import json
import math
import random
import re
import statistics
import threading
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlencode
from urllib.request import ProxyHandler, Request, build_opener

import yaml
from cramjam import snappy

from servers import WRITE_HEADERS, Server, Servers, eventually, servers
from wire import field

REGIONS = ["ap", "eu", "us"]
VIEW = {"X-Scope-OrgID": "global"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
FLAGS = ["--web.enable-admin-api", "--cluster.partitions=1"]
DELAY_SECONDS = 0.1
END = int(time.time()) // 60 * 60
# Every series has these labels, so that joins find partners.
COMMON_LABELS = ["container", "instance", "job", "namespace", "node", "pod", "workload", "workload_type"]

Labels = dict[str, str]


def objects(value: Any) -> Iterator[dict[str, Any]]:
    """Yields all mappings in a document, including those of embedded dashboards."""
    if isinstance(value, str) and value.startswith("{") and '"panels"' in value:
        value = json.loads(value)
    if isinstance(value, dict):
        yield value
        value = list(value.values())
    for item in value if isinstance(value, list) else []:
        yield from objects(item)


def expressions(manifests: Path) -> list[str]:
    found = set()
    for path in manifests.glob("*.yaml"):
        for item in objects(list(yaml.load_all(path.read_text(), yaml.CSafeLoader))):
            if isinstance(item.get("expr"), str):
                text = item["expr"].strip().replace("$__rate_interval", "2m")
                every = re.sub(r'cluster=~?"\$cluster"', 'cluster=~".+"', text)
                for variant in (text.replace("$cluster", "eu"), every, re.sub(r"\s[<>!=]=?\s*[\d.]+$", "", every)):
                    found.add(re.sub(r"\$[a-z]\w*", "v0", variant))
    return sorted(found)


def selected(selector: Mapping[str, Any], default: str) -> Iterator[Labels]:
    """Yields series that a selector matches, unless its patterns are unusual."""
    labels = dict.fromkeys(COMMON_LABELS, default)
    for matcher in selector["matchers"]:
        name, value = matcher["name"], matcher["value"]
        if matcher["type"] == "=":
            labels[name] = value
        elif matcher["type"] == "=~" and not re.fullmatch(value, labels.get(name, "")):
            labels[name] = re.sub(r"[()^$*+?\\]", "", value.split("|")[0]).replace(".", "0")
        elif matcher["type"] == "!=" and not value:
            labels.setdefault(name, default)
    labels = {name: value for name, value in labels.items() if value and name != "cluster"}
    is_histogram = labels.get("__name__", "").endswith("_bucket") and "le" not in labels
    if "__name__" in labels:
        yield from (labels | {"le": le} for le in ["0.5", "2", "+Inf"]) if is_histogram else [labels]


def write(node: Server, series: Iterable[tuple[Labels, list[float]]]) -> None:
    """Writes samples that are 15 seconds apart and end just before `END`."""
    encoded = []
    for labels, values in series:
        names = b"".join(field(1, field(1, name) + field(2, value)) for name, value in sorted(labels.items()))
        times = range(END * 1000 - 15_000 * len(values) + 250, END * 1000, 15_000)
        encoded.append(field(1, names + b"".join(field(2, field(1, value) + field(2, at)) for at, value in zip(times, values))))
    for first in range(0, len(encoded), 500):
        response = node.write(bytes(snappy.compress_raw(b"".join(encoded[first : first + 500]))))
        assert response[0] == 204, response


def define(node: Server, sources: Mapping[str, object]) -> None:
    document = json.dumps({"views": {"global": {"label": "cluster", "sources": sources}}})
    response = node.ask("PUT", "/api/v1/config/documents/views.yml?expected=0", document.encode())
    assert response[0] == 200, response
    eventually("the view exists", lambda: b"read-only" in node.ask("POST", "/api/v1/write", b"", WRITE_HEADERS | VIEW)[1], 10)


def points(node: Server, text: str, headers: Mapping[str, str]) -> dict[tuple[str, float], float] | str:
    """Returns the values by labels and time, or the error."""
    form = urlencode({"query": text, "start": END - 120, "end": END, "step": 60}).encode()
    response = json.loads(node.ask("POST", "/api/v1/query_range", form, {**FORM, **headers})[1])
    if response["status"] != "success":
        return str(response["error"])
    return {(json.dumps(one["metric"], sort_keys=True), at): float(value) for one in response["data"]["result"] for at, value in one["values"]}


def is_close(a: float, b: float) -> bool:
    return math.isclose(a, b, rel_tol=1e-12, abs_tol=1e-12) or (math.isnan(a) and math.isnan(b))


def agreement(group: Servers, options: argparse.Namespace) -> bool:
    union, *nodes = [group.pharos(options.pharos, *FLAGS) for _ in range(1 + len(REGIONS))]
    texts = expressions(options.manifests)
    distinct: dict[str, dict[str, str]] = {}
    rng = random.Random(1)
    union.ready()
    for text in texts:
        for item in objects(union.data("/api/v1/parse_query", query=text)):
            for default in ["v0", "v1"] if "matchers" in item else []:
                distinct |= {json.dumps(labels, sort_keys=True): labels for labels in selected(item, default)}
    for region, node in zip(REGIONS, nodes):
        series = [(labels, [scale * (5 + i + rng.random()) for i in range(24)]) for labels in distinct.values() for scale in [rng.uniform(0.1, 3)]]
        write(node.ready(), series)
        write(union, [(labels | {"cluster": region}, values) for labels, values in series])
    remote = {region: {"urls": [f"http://127.0.0.1:{node.port}"]} for region, node in zip(REGIONS[1:], nodes[1:])}
    define(nodes[0], {REGIONS[0]: {"tenant": "anonymous"}, **remote})
    outcomes: Counter[str] = Counter()
    for text in texts:
        expected, got = points(union, text, {}), points(nodes[0], text, VIEW)
        if isinstance(expected, str) and isinstance(got, str):
            outcomes["fail in both"] += 1
        elif isinstance(expected, dict) and isinstance(got, dict) and got.keys() == expected.keys() and all(is_close(got[key], expected[key]) for key in got):
            outcomes["agree with data" if got else "are empty in both"] += 1
        else:
            outcomes["differ"] += 1
            print(f"{text}\n  union: {str(expected)[:300]}\n  view: {str(got)[:300]}")
    print(f"{len(texts)} expressions on {len(distinct)} series per source: {dict(outcomes)}")
    return not outcomes["differ"] and outcomes["agree with data"] > len(texts) / 2


class Link(ThreadingHTTPServer):
    """A slow link to a node, which counts the bytes of its responses and replays those that it has seen."""

    alone = threading.Lock()

    def __init__(self, node: Server) -> None:
        super().__init__(("127.0.0.1", 0), Relay)
        self.node, self.url = node, f"http://127.0.0.1:{self.server_port}"
        self.sizes: list[int] = []
        self.seen: dict[str, tuple[float, tuple[int, dict[str, str], bytes]]] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Relay(BaseHTTPRequestHandler):
    server: Link

    def do_POST(self) -> None:
        link, body = self.server, self.rfile.read(int(self.headers["Content-Length"]))
        key = body.hex() if self.path.endswith("/read") else parse_qs(body.decode())["query"][0]
        if key in link.seen:
            time.sleep(link.seen[key][0])
        else:
            with Link.alone:
                started, response = time.monotonic(), link.node.exchange("POST", self.path, body, dict(self.headers))
                link.seen[key] = (time.monotonic() - started, response)
        time.sleep(DELAY_SECONDS)
        status, headers, content = link.seen[key][1]
        link.sizes.append(len(content))
        self.send_response(status)
        for name, value in headers.items():
            if name.lower() in ("content-type", "content-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_: Any) -> None:
        pass


def cost(group: Servers, options: argparse.Namespace) -> bool:
    links, rng = [Link(group.pharos(options.pharos, *FLAGS).ready()) for _ in REGIONS], random.Random(1)
    for region, link in zip(REGIONS, links):
        labels = ({"__name__": "x", "job": f"job-{i % 10}", "instance": f"{region}-{i}"} for i in range(options.series))
        write(link.node, ((one, [float(100 * i + rng.randrange(100)) for i in range(20)]) for one in labels))
    config = json.dumps({"remote_read": [{"url": f"{link.url}/api/v1/read", "read_recent": True} for link in links]})
    front = group.pharos(options.pharos, *FLAGS, config=config).ready()
    form = urlencode({"query": "sum by (job) (rate(x[5m]))", "time": END}).encode()

    def moved(headers: Mapping[str, str]) -> tuple[int, list[float]]:
        before = sum(sum(link.sizes) for link in links)
        response = json.loads(front.ask("POST", "/api/v1/query", form, {**FORM, **headers})[1])
        assert response["status"] == "success" and not response.get("warnings"), response
        return sum(sum(link.sizes) for link in links) - before, sorted(float(one["value"][1]) for one in response["data"]["result"])

    def seconds(url: str, headers: Mapping[str, str]) -> float:
        opener, times = build_opener(ProxyHandler({})), []
        for _ in range(7):
            started = time.monotonic()
            opener.open(Request(f"{url}/api/v1/query", form, dict(headers))).read()
            times.append(time.monotonic() - started)
        return statistics.median(times)

    of_remote_read, expected = moved({})
    define(front, {region: {"urls": [link.url]} for region, link in zip(REGIONS, links)})
    of_view, got = moved(VIEW)
    assert got and len(got) == len(expected) and all(map(is_close, got, expected)), (got, expected)
    slowest, whole = max(seconds(link.url, {}) for link in links), seconds(f"http://127.0.0.1:{front.port}", VIEW)
    print(f"the view moves {of_view} bytes, {of_view / of_remote_read:.3%} of the {of_remote_read} of remote read")
    print(f"it takes {whole:.3f} s, {whole / slowest:.2f} times the {slowest:.3f} s of the slowest source")
    return of_view < 0.01 * of_remote_read and whole <= 1.2 * slowest


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--manifests", type=Path, help="the folder `manifests` of kube-prometheus, which `agreement` needs")
    parser.add_argument("--series", type=int, default=100_000, help="series of each source in `cost`; 5000 suit a debug build")
    parser.add_argument("--only", choices=["agreement", "cost"])
    options = parser.parse_args()
    if options.only != "cost" and not options.manifests:
        parser.error("`agreement` needs --manifests")
    failed = []
    for part in (agreement, cost):
        if options.only in (None, part.__name__):
            with servers() as group:
                failed += [] if part(group, options) else [part.__name__]
    if failed:
        raise SystemExit(f"failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
