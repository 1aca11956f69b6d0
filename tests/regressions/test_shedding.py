"""Shedding on real nodes, without a quota. Work that never ends keeps them late and short of CPU on a machine of any speed."""

import json
import os
import select
import time
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode

import pytest
from nodes import cluster, status
from samples import LIFECYCLE, ONE_PARTITION, compressed, metric, now, series, total
from servers import WRITE_HEADERS, Server, eventually

# It sorts a day of seconds for each second of a day.
ENDLESS = "max_over_time(quantile_over_time(0.5, vector(time())[1d:1s])[1d:1s])"
QUERIES_PER_NODE = 2


def pin(node: Server, core: int) -> None:
    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread.name), {core})


def send_endless_query(node: Server, connections: ExitStack) -> HTTPConnection:
    connection = connections.enter_context(closing(HTTPConnection("127.0.0.1", node.port, timeout=120)))
    connection.request("GET", f"/api/v1/query?{urlencode({'query': ENDLESS})}")
    return connection


def test_all_nodes_on_one_core_shed_queries_for_the_late_rule_of_one(group, pharos):
    """The release shed nothing, and reported no problem."""
    rules = group.folder / "rules.yml"
    rules.write_text("{}")
    flags = [ONE_PARTITION, LIFECYCLE, "--query.timeout=10m"]
    nodes = cluster(group, pharos, 3, *flags, config=json.dumps({"rule_files": [str(rules)]}))
    core = max(os.sched_getaffinity(0))

    with ExitStack() as connections:
        sent = []
        for node in nodes:
            pin(node, core)
            sent.append([send_endless_query(node, connections) for _ in range(QUERIES_PER_NODE)])

        rules.write_text(json.dumps({"groups": [{"name": "late", "interval": "4s", "rules": [{"record": "late", "expr": ENDLESS}]}]}))
        for node in nodes:
            assert node.ask("POST", "/-/reload")[0] == 200

        for of_node in sent:
            answered, _, _ = select.select([connection.sock for connection in of_node], [], [], 120)
            assert answered, [metric(node, "pharos_overload_level") for node in nodes]
            response = next(connection for connection in of_node if connection.sock in answered).getresponse()
            assert (response.status, "Retry-After" in response.headers) == (503, True), response.read()

        for node in nodes:
            eventually("the metric counts it", lambda node=node: metric(node, 'pharos_overload_shed_requests_total{kind="query"}') > 0)
        eventually("the status names it", lambda: any("are late for lack of CPU" in problem for problem in status(nodes[0])["problems"]))


@pytest.mark.long
def test_rules_that_use_all_cpu_cost_another_tenant_no_request(group, pharos):
    """The release went to its highest level, and refused pushes."""
    rules = group.folder / "rules.yml"
    rules.write_text(json.dumps({"groups": [{"name": name, "interval": "4s", "rules": [{"record": name, "expr": ENDLESS}]} for name in "ab"]}))
    node = group.pharos(pharos, ONE_PARTITION, "--query.timeout=10m", config=json.dumps({"rule_files": [str(rules)]})).ready()
    pin(node, max(os.sched_getaffinity(0)))
    eventually("the rules are overdue", lambda: metric(node, "pharos_overload_lateness_ratio") > 1)

    shop = {"X-Scope-OrgID": "shop"}
    for _ in range(20):
        for sender in range(5):
            body = compressed(*(series("orders", [now()], sender=str(sender), item=str(item)) for item in range(20)))
            assert node.ask("POST", "/api/v1/write", body, {**WRITE_HEADERS, **shop})[0] == 204
        assert node.ask("GET", "/api/v1/query?query=sum(orders)", b"", shop)[0] == 200
        assert metric(node, "pharos_overload_level") == 0
        time.sleep(1)


def test_rule_groups_that_never_end_do_not_stop_another(group, pharos):
    """As many of them as the node had cores took all threads of rules."""
    endless = [{"name": f"endless{at}", "interval": "1s", "rules": [{"record": "slow", "expr": ENDLESS}]} for at in range(3)]
    # A subquery runs on the threads of rules, however small it is.
    light = {"name": "light", "interval": "1s", "rules": [{"record": "light", "expr": "max_over_time(vector(1)[2s:1s])"}]}
    rules = group.folder / "rules.yml"
    rules.write_text(json.dumps({"groups": [*endless, light]}))

    # The node inherits one core, so that the test does not depend on the machine.
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {max(cores)})
    try:
        node = group.pharos(pharos, ONE_PARTITION, "--query.timeout=10m", config=json.dumps({"rule_files": [str(rules)]}))
    finally:
        os.sched_setaffinity(0, cores)

    node.ready()
    eventually("the light group goes on", lambda: total(node, "count_over_time(light[1h])") >= 5, 60)
