"""In the release, a join held both of its sides on one node, so more nodes allowed no larger query."""

import json
from urllib.parse import urlencode

import pytest
from nodes import cluster, status
from samples import START, metric, series, write
from servers import eventually

MEMORY_BYTES = 8 << 20
STEPS = 1_000
PODS = 20
# A row has eight bytes for each step.
SERIES = 3 * MEMORY_BYTES // (8 * STEPS) + 1
JOIN = "sum by (node) (many * on (pod) group_left (node) info)"


def graph(node, expression):
    steps = {"start": START / 1000, "end": START / 1000 + (STEPS - 1) / 10, "step": 0.1}
    code, body = node.ask("GET", f"/api/v1/query_range?{urlencode({'query': expression, **steps})}")
    return code, json.loads(body)


@pytest.mark.long
def test_a_join_of_three_times_the_memory_of_a_node_succeeds_on_nine(group, pharos):
    nodes = cluster(group, pharos, 9, "--cluster.partitions=9", f"--query.max-memory={MEMORY_BYTES}B")
    eventually("the cluster is at rest", lambda: not status(nodes[0])["problems"])
    write(nodes[0], *(series("many", [START], instance=str(at), pod=str(at % PODS)) for at in range(SERIES)))
    write(nodes[0], *(series("info", [START], 2.0, pod=str(pod), node=str(pod % 2)) for pod in range(PODS)))

    code, body = graph(nodes[0], JOIN)
    assert code == 200, body
    found = {it["metric"]["node"]: [float(value) for _, value in it["values"]] for it in body["data"]["result"]}
    assert found == {str(node): [2.0 * len(range(node, SERIES, 2))] * STEPS for node in range(2)}
    assert metric(nodes[0], "pharos_query_broadcast_joins_total") == 1

    code, body = graph(nodes[0], "sum(many * on (pod) info)")
    assert code == 422 and "many-to-one matching must be explicit" in body["error"], body

    write(nodes[0], series("info", [START], 2.0, pod="0", node="moved"))
    code, body = graph(nodes[0], JOIN)
    assert code == 422 and 'found duplicate series for the match group {pod="0"}' in body["error"], body
