#!/usr/bin/env python3
"""Measures the CPU that recording reads and `drop.yml` add to a small query and to a write.

It passes if each costs at most 3% more, and a dropped sample costs less than a stored one. Requests alternate between a
node that records reads and has 1,000 dropped metrics, and one that does neither. Needs a release build and
`pip install cramjam`.
"""

import argparse
import http.client
import json
import statistics
from urllib.parse import urlencode

from cardinality import now_ms, series
from servers import Server, eventually, servers
from token_cost import cost_us

TENANT = {"X-Scope-OrgID": "a"}
QUERIES_PER_ROUND, WRITES_PER_ROUND, SAMPLES = 50, 5, 2000


def query_cost_us(node: Server) -> float:
    path = "/api/v1/query?" + urlencode({"query": 'sum(kept{path="7"})'})
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
    before = node.cpu_seconds()
    for _ in range(QUERIES_PER_ROUND):
        connection.request("GET", path, headers=TENANT)
        body = connection.getresponse().read()
        assert b'"value"' in body, body
    connection.close()
    return (node.cpu_seconds() - before) * 1e6 / QUERIES_PER_ROUND


def writes(name: str, start_ms: int) -> list[bytes]:
    labels = [{"__name__": name, "job": "api", "instance": str(i // 500), "path": str(i)} for i in range(SAMPLES)]
    return [b"".join(series(one, start_ms + turn) for one in labels) for turn in range(WRITES_PER_ROUND)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--rounds", type=int, default=200)
    options = parser.parse_args()
    with servers() as group:
        plain, recording = group.pharos(options.pharos).ready(), group.pharos(options.pharos, "--query.record-usage", "--web.enable-admin-api").ready()
        document = json.dumps({"drop": [{"tenant": "a", "metrics": [f"m{number:03}" for number in range(1000)]}]}).encode()
        status, answer = recording.ask("PUT", "/api/v1/config/documents/drop.yml?expected=0", document)
        assert status == 200, answer
        eventually("the rules apply", lambda: b"drop.yml" in recording.ask("GET", "/api/v1/query?query=m000", headers=TENANT)[1], 10)
        ratios: dict[str, list[float]] = {"a small query": [], "a stored sample": [], "a dropped sample": []}
        for number in range(options.rounds):
            kept, dropped = writes("kept", now_ms() - WRITES_PER_ROUND), writes("m000", now_ms() - WRITES_PER_ROUND)
            # The order alternates, because the node that goes first finds colder caches.
            nodes = [plain, recording] if number % 2 else [recording, plain]
            write_us, query_us = {node: cost_us(node, kept, {}) for node in nodes}, {node: query_cost_us(node) for node in nodes}
            ratios["a small query"].append(query_us[recording] / query_us[plain])
            ratios["a stored sample"].append(write_us[recording] / write_us[plain])
            ratios["a dropped sample"].append(cost_us(recording, dropped, {}) / write_us[plain])
        query, stored, not_stored = medians = [statistics.median(each) for each in ratios.values()]
        for what, median in zip(ratios, medians):
            print(f"{what} takes {median:.1%} of the CPU time on the plain node")
        assert query <= 1.03 and stored <= 1.03 and not_stored < 1, "recording or dropping costs too much"


if __name__ == "__main__":
    main()
