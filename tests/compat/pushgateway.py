#!/usr/bin/env python3
"""Sends the same random requests to Pushgateway 1.11 and to Pharos, and compares their behaviour.

After each request, the status, `/metrics` and the groups in the API must be equal. Pharos is occasionally killed right
after its response. Error messages are not compared, because the Pushgateway reports an arbitrary one of several
problems.

After a difference, both servers are wiped. The difference is a failure unless docs/format/pushed-metrics.md documents it.
"""

import argparse
import json
import re
import time
from collections import Counter
from dataclasses import dataclass
from random import Random
from typing import Any

from pushes import Request, request
from servers import Server, eventually, servers

TIMES = ("push_time_seconds", "push_failure_time_seconds")
OWN = re.compile(r"(# \w+ )?(go|process|pushgateway|promhttp)_")
BROKEN = "/metrics answers 500"
# Pushes that the Pushgateway accepts although it should not. Each has a pattern for the error message of Pharos, and
# one for the resulting state of the Pushgateway.
STRICTER = {
    "an empty name": (r"invalid metric name", r"\}  \{"),
    "a label outside the old alphabet": (r"invalid name: a\.b", r'"a\.b": '),
    "le of a histogram": (r'explicit "le"', r'"le": '),
    "a gauge histogram that is none": (r"is not a GAUGE_HISTOGRAM", "GAUGE_HISTOGRAM"),
    "a part of a gauge histogram": ("collides", "GAUGE_HISTOGRAM"),
    "the time of failures as another type": (r"push_failure_time_seconds.*(is not a|should have) GAUGE", "push_failure_time_seconds"),
    "two types for a name": (r"is not a|should have", r'(?s)\} (\S+) \{[^\n]*"type": ("\w+")\}\n.*\} \1 \{[^\n]*"type": (?!\2)'),
}


@dataclass
class Outcome:
    status: int
    text: str
    state: list[str]


@dataclass
class Gateway:
    server: Server
    prefix: str

    def send(self, sent: Request) -> tuple[int, bytes]:
        return self.server.ask(sent.method, self.prefix + sent.path, sent.body, sent.headers)

    def wipe(self) -> None:
        assert self.server.ask("PUT", f"{self.prefix}/api/v1/admin/wipe")[0] == 202
        eventually("all groups are gone", lambda: not self.groups())

    def groups(self) -> list[str]:
        """Returns one line for each group, and one for each of its metric families."""
        status, body = self.server.ask("GET", f"{self.prefix}/api/v1/metrics")
        if status != 200:
            return [f"the API answers {status}"]
        lines = []
        for group in json.loads(body)["data"]:
            labels = json.dumps(group.pop("labels"), sort_keys=True)
            lines.append(f"{labels} {group.pop('last_push_successful')}")
            lines += [f"{labels} {name} {json.dumps(timeless(name, family), sort_keys=True)}" for name, family in group.items()]
        return sorted(lines)

    def exposition(self) -> list[str]:
        """Returns the lines of `/metrics` without help texts.

        The Pushgateway shows an arbitrary one of several help texts. Those of each group are compared through the API.
        """
        status, body = self.server.ask("GET", f"{self.prefix}/metrics")
        if status != 200:
            return [f"/metrics answers {status}"]
        lines = [line for line in body.decode().splitlines() if not OWN.match(line) and not line.startswith("# HELP")]
        return [re.sub(r" \d\.\d+e\+09$", " now", line) if line.startswith(TIMES) else line for line in lines]

    def outcome(self, answer: tuple[int, bytes]) -> Outcome:
        return Outcome(answer[0], answer[1].decode(errors="replace"), self.exposition() + self.groups())


def timeless(name: str, family: dict[str, Any]) -> dict[str, Any]:
    del family["time_stamp"]
    for metric in family["metrics"]:
        if name in TIMES and metric.get("value", "").endswith("e+09"):
            metric["value"] = "now"
    return family


def without_names(outcome: Outcome) -> list[str]:
    """Returns the lines without label names, because the Pushgateway sorts series by label values only."""
    return [re.sub(r'\w+="', '"', line.rsplit(" ", 1)[0]) for line in outcome.state]


def groups_of(outcome: Outcome) -> list[str]:
    return [line for line in outcome.state if re.match(r'\{"[^"]*": ', line)]


def has_empty_family_beside_other_type(outcome: Outcome) -> bool:
    found = (re.search(r'\} (\S+) \{.*"metrics": \[(\]?).*"type": "(\w+)"\}$', line) for line in groups_of(outcome))
    families = {match.groups() for match in found if match}
    return any(is_empty and name == other and kind != other_kind for name, is_empty, kind in families for other, _, other_kind in families)


def has_name_of_gauge_histogram_twice(outcome: Outcome) -> bool:
    found = (re.search(r'\} (\S+) \{.*"type": "(\w+)"\}$', line) for line in groups_of(outcome))
    families = {(match[1], match[2]) for match in found if match}
    taken = {name + part for name, kind in families if kind == "GAUGE_HISTOGRAM" for part in ("", "_count", "_sum", "_bucket")}
    return any(name in taken and kind != "GAUGE_HISTOGRAM" for name, kind in families)


def has_empty_family_of_other_type(ours: Outcome, refusal: str) -> bool:
    """Returns whether the type that the Pushgateway's error demands comes from a family without metrics."""
    blamed = re.findall(r'collected metric "([\w:]+)" .* is not a (\w+)', refusal)
    empty = {match.groups() for line in groups_of(ours) if (match := re.search(r'\} (\S+) \{.*"metrics": \[\], "type": "(\w+)"', line))}
    return bool(blamed) and set(blamed) <= empty


def documented(theirs: Outcome, ours: Outcome) -> str | None:
    """Returns the difference documented in docs/format/pushed-metrics.md that explains the outcomes, or None."""
    if ours.status == theirs.status and sorted(ours.state) == sorted(theirs.state) and without_names(ours) == without_names(theirs):
        return "series with equal values of labels in another order"
    if ours.status == theirs.status and theirs.state[-1:] == ["the API answers 0"]:
        has_no_failure_time = any(re.search(r'push_failure_time_seconds .*"metrics": \[\]', line) for line in ours.state)
        return "no time of failures breaks its API" if has_no_failure_time else None
    if ours.status == theirs.status and groups_of(ours) == groups_of(theirs) and any(line.startswith('# TYPE "') for line in ours.state):
        return "a name outside the old alphabet is in quotes"
    if ours.status != 400 and has_name_of_gauge_histogram_twice(ours):
        return "a gauge histogram shares a name"
    if (ours.status, theirs.status) == (200, 400) and has_empty_family_of_other_type(ours, theirs.text):
        return "a family without metrics has another type"
    if ours.status == theirs.status and BROKEN in theirs.state and groups_of(ours) == groups_of(theirs) and has_empty_family_beside_other_type(ours):
        return "a family without metrics breaks the Pushgateway"
    if ours.status != 400 or BROKEN in ours.state:
        return None
    if "it is not UTF-8" in ours.text:
        return "a group that is not UTF-8"
    if theirs.status == 400:
        return "a refusal breaks the Pushgateway" if BROKEN in theirs.state else None
    kept = "\n".join(theirs.state)
    return next((what for what, (said, has) in STRICTER.items() if re.search(said, ours.text) and re.search(has, kept)), None)


def show(sent: Request, theirs: Outcome, ours: Outcome) -> None:
    print(sent)
    for name, one, other in [("theirs", theirs, ours), ("ours", ours, theirs)]:
        print(f"  {name}: {one.status} {one.text!r}", *[line for line in one.state if line not in other.state][:3], sep="\n    ")


def compare(theirs: Gateway, ours: Gateway, arguments: argparse.Namespace) -> Counter[str]:
    chance, counts = Random(arguments.seed), Counter[str]()
    for at in range(arguments.requests):
        sent = request(chance)
        their_answer, our_answer = theirs.send(sent), ours.send(sent)
        if at % 100 == 99:
            ours.server.kill()
            ours.server.start()
            ours.server.ready()
            counts["kills"] += 1
        own, other, until = ours.outcome(our_answer), theirs.outcome(their_answer), time.monotonic() + 10
        # The Pushgateway deletes asynchronously, after it has responded.
        while own.status == other.status == 202 and own.state != other.state and time.monotonic() < until:
            other = theirs.outcome(their_answer)
        if (own.status, own.state) == (other.status, other.state):
            counts[f"equal, {own.status}"] += 1
            continue
        reason = documented(other, own)
        counts[reason or "differences"] += 1
        if not reason:
            show(sent, other, own)
        theirs.wipe()
        ours.wipe()
    return counts


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("pushgateway")
    parser.add_argument("--requests", type=int, default=5000)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with servers() as run:
        theirs = run.start([arguments.pushgateway, "--web.listen-address=127.0.0.1:{port}", "--web.enable-admin-api"])
        ours = run.pharos(arguments.pharos, "--web.enable-pushgateway", "--web.enable-admin-api")
        counts = compare(Gateway(theirs.ready(), ""), Gateway(ours.ready(), "/pushgateway"), arguments)
    print(dict(sorted(counts.items())))
    raise SystemExit(counts["differences"] > 0)


if __name__ == "__main__":
    main()
