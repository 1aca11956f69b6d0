#!/usr/bin/env python3
"""Applies `pharos usage suggest` to one of two clusters that get the same samples.

It passes if all rules and panels of kube-prometheus return the same from both, and if the memory of the heads after the
next seal and the traffic between nodes have fallen by at least half.

Each recorded scrape, in the text format, is sent as several targets of a job. Use the job names of kube-prometheus, as
in `node-exporter=FILE`. A single node with its rules makes the suggestion. The clusters get samples of the past, so that
a seal takes no hours, and therefore answer the expressions of the rules as range queries. Needs
`pip install cramjam pyyaml`.
"""

import argparse
import json
import math
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import yaml

from cardinality import now_ms, send, start_cluster
from servers import Server, Servers, eventually, servers
from wire import field

MINUTE_MS = 60_000
# The samples are a minute apart. The first block is sealed 66 minutes after its end.
BLOCK_ROUNDS, ROUNDS = 10, 80
SERIES_PER_REQUEST = 2_000
DASHBOARDS = "grafana-dashboardDefinitions.yaml"

# The encoded labels of a series, its first value, and its increase in each round.
Series = tuple[bytes, float, float]
Result = dict[tuple[str, float], float]


def series_of(job: str, scrape: str, targets: int) -> Iterator[Series]:
    for name, pairs, value in re.findall(r"^([\w:]+)(?:\{(.*)\})? (\S+)", f"up 1\n{scrape}", re.MULTILINE):
        own = {label: json.loads(text) for label, text in re.findall(r'(\w+)=("(?:[^"\\]|\\.)*")', pairs)}
        increase = float(value) / 100 if name.endswith(("_total", "_count", "_sum", "_bucket")) else 0.0
        for target in range(targets):
            labels = own | {"__name__": name, "job": job, "instance": f"{job}-{target}", "namespace": "monitoring"}
            yield b"".join(field(1, field(1, label) + field(2, text)) for label, text in sorted(labels.items()) if text), float(value), increase


def write_round(clusters: list[list[Server]], workload: list[Series], number: int, at_ms: int) -> None:
    time = field(2, at_ms)
    encoded = [field(1, labels + field(2, field(1, first + number * increase) + time)) for labels, first, increase in workload]
    for start in range(0, len(encoded), SERIES_PER_REQUEST):
        for nodes in clusters:
            status, answer = send(nodes, number, b"".join(encoded[start : start + SERIES_PER_REQUEST]))
            assert status == 204, answer


def suggest(group: Servers, pharos: str, workload: list[Series], rule_groups: list[Any], dashboards: Path) -> Path:
    rules, document = group.folder / "rules.yml", group.folder / "drop.yml"
    rules.write_text(yaml.safe_dump({"groups": rule_groups}))
    node = group.pharos(pharos, "--query.record-usage", "--query.usage-interval=1s", config=f"rule_files: [{rules}]").ready()
    write_round([[node]], workload, 0, now_ms())
    eventually("reads are recorded", lambda: node.data("/api/v1/status/usage")["unusedSeries"])
    command = [pharos, "usage", "suggest", f"--url=http://127.0.0.1:{node.port}", f"--dashboards={dashboards}"]
    document.write_bytes(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    node.kill()
    return document


def expressions_in(tree: Any) -> Iterator[str]:
    if isinstance(tree, dict) and isinstance(tree.get("expr"), str):
        yield tree["expr"]
    for child in tree.values() if isinstance(tree, dict) else tree if isinstance(tree, list) else []:
        yield from expressions_in(child)


def without_variables(expression: str) -> str:
    """Selects all values of each variable of a dashboard."""
    expression = re.sub(r"\[\$[^\]:]+(:[^\]]*)?\]", lambda found: "[5m:1m]" if found[1] else "[5m]", expression)
    return re.sub(r'(\w)\s*=~?\s*"[^"]*\$\{?[a-zA-Z][^"]*"', r'\1=~".*"', expression)


def evaluate(node: Server, expression: str, start_ms: int, end_ms: int) -> Result:
    form = urlencode({"query": expression, "start": start_ms / 1000, "end": end_ms / 1000, "step": "10m"})
    status, body = node.ask("POST", "/api/v1/query_range", form.encode(), {"Content-Type": "application/x-www-form-urlencoded"})
    assert status == 200, (expression, body)
    found = json.loads(body)["data"]["result"]
    return {(json.dumps(one["metric"], sort_keys=True), at): float(value) for one in found for at, value in one["values"]}


def are_alike(one: Result, other: Result) -> bool:
    """Sums may differ in their last bits, because the nodes respond in any order."""
    return one.keys() == other.keys() and all(math.isclose(one[key], other[key]) or math.isnan(one[key]) and math.isnan(other[key]) for key in one)


def total(nodes: list[Server], name: str) -> float:
    texts = (node.ask("GET", "/metrics")[1].decode() for node in nodes)
    return sum(float(value) for text in texts for value in re.findall(rf"^{name}(?:\{{.*\}})? (\S+)", text, re.MULTILINE))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("manifests", type=Path, help="the folder `manifests` of kube-prometheus")
    parser.add_argument("scrapes", nargs="+", metavar="JOB=FILE")
    parser.add_argument("--targets", type=int, default=50, help="targets of each job")
    options = parser.parse_args()
    jobs = (scrape.split("=", 1) for scrape in options.scrapes)
    workload = [one for job, file in jobs for one in series_of(job, Path(file).read_text(), options.targets)]
    rule_groups = [one for file in sorted(options.manifests.glob("*-prometheusRule.yaml")) for one in yaml.safe_load(file.read_text())["spec"]["groups"]]
    dashboards = [json.loads(text) for item in yaml.safe_load((options.manifests / DASHBOARDS).read_text())["items"] for text in item["data"].values()]
    expressions = sorted({*expressions_in(rule_groups), *map(without_variables, expressions_in(dashboards))})

    with servers() as group, servers() as other_group:
        document = suggest(group, options.pharos, workload, rule_groups, options.manifests / DASHBOARDS)
        flags = ["--cluster.partitions=3", f"--storage.seal-interval={BLOCK_ROUNDS}m"]
        clusters = [start_cluster(one, options.pharos, 2048, "", *flags) for one in (group, other_group)]
        dropping = clusters[1]
        block_ms = BLOCK_ROUNDS * MINUTE_MS
        start_ms = (now_ms() - 2 * ROUNDS * MINUTE_MS) // block_ms * block_ms
        for number in range(BLOCK_ROUNDS):
            write_round(clusters, workload, number, start_ms + number * MINUTE_MS)
        subprocess.run([options.pharos, "cluster", "config", "push", "drop.yml", document, f"--url=http://127.0.0.1:{dropping[0].port}"], check=True)
        everything = "/api/v1/query?" + urlencode({"query": '{__name__=~".+"}'})
        eventually("all nodes drop", lambda: all(b"drop.yml" in node.ask("GET", everything)[1] for node in dropping))

        before = [total(nodes, "pharos_rpc_sent_bytes_total") for nodes in clusters]
        for number in range(BLOCK_ROUNDS, ROUNDS):
            write_round(clusters, workload, number, start_ms + number * MINUTE_MS)
        traffic = [total(nodes, "pharos_rpc_sent_bytes_total") - sent for nodes, sent in zip(clusters, before)]
        # Each of three nodes has a replica of each of three partitions.
        eventually("the first block is sealed", lambda: all(total(nodes, "prometheus_tsdb_head_truncations_total") >= 9 for nodes in clusters))

        with_data = 0
        for expression in expressions:
            expected, found = (evaluate(nodes[0], expression, start_ms, start_ms + ROUNDS * MINUTE_MS) for nodes in clusters)
            assert are_alike(expected, found), (expression, expected, found)
            with_data += bool(expected)
        print(f"{len(expressions)} expressions agree, of which {with_data} have a result")
        assert with_data, "no expression has a result: use the job names of kube-prometheus"

        series, memory = ([total(nodes, name) / len(nodes) for nodes in clusters] for name in ("prometheus_tsdb_head_series", "pharos_memory_head_bytes"))
        for what, (whole, rest) in {"series on a node": series, "bytes of its heads": memory, "bytes between nodes": traffic}.items():
            print(f"{what}: {rest:,.0f} instead of {whole:,.0f}, which is {1 - rest / whole:.0%} less")
        assert memory[1] <= memory[0] / 2 and traffic[1] <= traffic[0] / 2, "dropping saves less than half"


if __name__ == "__main__":
    main()
