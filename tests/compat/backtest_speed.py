#!/usr/bin/env python3
"""Imports 30 days of 10,000 series into one node, and times a backtest of 100 alerting rules. Needs a release build.

Each rule reads one metric and is evaluated every minute. A fifth of them read it through a recording rule that was never
recorded. Each day of a series is one of a few dozen random patterns, and one in fifty has an incident of an hour. The
script passes if every incident fires exactly once, within the time limit.
"""

import argparse
import itertools
import json
import os
import random
import subprocess
import time
from collections import Counter
from pathlib import Path
from typing import Any

from blocks import encode_values, write_block
from servers import Server, free_port, servers

DAY_MS = 86_400_000
PATTERNS = 20
INCIDENT_SHARE = 0.02
# Each has a value near 100, and near 1,000 during an incident.
EXPRESSIONS = ["{}", "rate({}[{}])", "avg_over_time({}[{}])", "sum by (instance) (rate({}[{}]))", "max by (instance) (rate({}[{}]))"]


def pattern(is_counter: bool, has_incident: bool, interval: int) -> bytes:
    begin = random.randrange(3600, 79_200)
    levels = [random.randint(80, 120) * (10 if has_incident and 0 <= second - begin < 3600 else 1) for second in range(0, 86_400, interval)]
    return encode_values(list(itertools.accumulate(level * interval for level in levels)) if is_counter else levels, interval * 1000)


def write_days(folder: Path, start_ms: int, options: argparse.Namespace) -> Counter[str]:
    """Returns the number of incidents that each rule should find."""
    kinds = list(itertools.product([False, True], repeat=2))
    chunks = [pattern(is_counter, has_incident, options.sample_interval) for is_counter, has_incident in kinds for _ in range(PATTERNS)]
    incidents: Counter[str] = Counter()
    for day_ms in range(start_ms, start_ms + options.days * DAY_MS, DAY_MS):
        series = []
        for rule, host in itertools.product(range(options.rules), range(options.series // options.rules)):
            has_incident = random.random() < INCIDENT_SHARE
            incidents[f"High{rule}"] += has_incident
            kind = kinds.index(("rate" in EXPRESSIONS[rule % len(EXPRESSIONS)], has_incident))
            series.append(({"__name__": f"metric_{rule}", "job": "node", "instance": f"host-{host}"}, kind * PATTERNS + random.randrange(PATTERNS)))
        write_block(folder, range(day_ms, day_ms + DAY_MS, options.sample_interval * 1000), chunks, series)
    return incidents


def rule_file(options: argparse.Namespace) -> str:
    groups: dict[int, list[dict[str, Any]]] = {}
    for rule in range(options.rules):
        expression = EXPRESSIONS[rule % len(EXPRESSIONS)].format(f"metric_{rule}", f"{max(300, 4 * options.sample_interval)}s")
        group = groups.setdefault(rule // 10, [])
        if expression.startswith("max by"):
            group.append({"record": f"instance:metric_{rule}:rate", "expr": expression})
            expression = group[-1]["record"]
        summary = "{{ $labels.instance }} is at {{ $value | humanize }}"
        group.append({"alert": f"High{rule}", "expr": f"{expression} > 500", "for": "10m", "labels": {"severity": "page"}, "annotations": {"summary": summary}})
    return json.dumps({"groups": [{"name": f"group-{number}", "rules": rules} for number, rules in groups.items()]})


def cpu_seconds(node: Server) -> float:
    return sum(map(int, Path(f"/proc/{node.process.pid}/stat").read_text().split()[13:15])) / os.sysconf("SC_CLK_TCK")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--series", type=int, default=10_000)
    parser.add_argument("--rules", type=int, default=100)
    parser.add_argument("--sample-interval", type=int, default=60, help="in seconds, from 2 to 300")
    parser.add_argument("--seconds-max", type=float, default=60)
    options = parser.parse_args()
    random.seed(1)
    end_ms = int(time.time() * 1000) // DAY_MS * DAY_MS
    with servers() as group:
        blocks, rules, routing = (group.folder / name for name in ["blocks", "rules.yml", "alertmanager.yml"])
        rules.write_text(rule_file(options))
        receiver = {"name": "team", "webhook_configs": [{"url": f"http://127.0.0.1:{free_port()}"}]}
        routing.write_text(json.dumps({"route": {"receiver": "team", "group_by": ["alertname"]}, "receivers": [receiver]}))
        node = group.pharos(options.pharos, f"--storage.tsdb.retention.time={options.days + 2}d", f"--alertmanager.config.file={routing}").ready()
        url, begun = f"--url=127.0.0.1:{node.port}", time.monotonic()
        incidents = write_days(blocks, end_ms - options.days * DAY_MS, options)
        subprocess.run([options.pharos, "import", blocks, url], check=True, stdout=subprocess.DEVNULL)
        print(f"loaded {options.days} days of {options.series} series in {time.monotonic() - begun:.0f} s", flush=True)

        begun, cpu = time.monotonic(), cpu_seconds(node)
        command = [options.pharos, "rules", "backtest", rules, url, f"--since={options.days}d", f"--end={end_ms // 1000}", "--output=json"]
        report = json.loads(subprocess.check_output(command))
        seconds = time.monotonic() - begun
        print(f"backtest: {seconds:.1f} s, {cpu_seconds(node) - cpu:.1f} s of the node's CPU, {node.memory_mib():.0f} MiB afterwards")
    firings = Counter({rule["name"]: rule["firings"] for rule in report["rules"]})
    evaluations, notifications = sum(rule["evaluations"] for rule in report["rules"]), sum(it["notifications"] for it in report["receivers"])
    print(f"{evaluations} evaluations, {firings.total()} firings, {notifications} notifications")
    assert firings == incidents, (firings - incidents, incidents - firings)
    assert seconds < options.seconds_max, f"slower than {options.seconds_max} s"


if __name__ == "__main__":
    main()
