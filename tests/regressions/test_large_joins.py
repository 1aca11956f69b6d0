"""In the release, a join held both of its sides on one node, so more nodes allowed no larger query."""

import json
from concurrent.futures import ThreadPoolExecutor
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
BROADCASTS = "pharos_query_broadcast_joins_total"


def graph(node, expression):
    steps = {"start": START / 1000, "end": START / 1000 + (STEPS - 1) / 10, "step": 0.1, "nocache": 1}
    code, body = node.ask("GET", f"/api/v1/query_range?{urlencode({'query': expression, **steps})}")
    return code, json.loads(body)


def check_join(node):
    code, body = graph(node, JOIN)
    assert code == 200, body
    found = {it["metric"]["node"]: [float(value) for _, value in it["values"]] for it in body["data"]["result"]}
    assert found == {str(label): [2.0 * len(range(label, SERIES, 2))] * STEPS for label in range(2)}


def other_worker(nodes):
    """Returns a node from which the first one reads."""
    plan = nodes[0].data("/api/v1/explain", query="many", time=START / 1000)
    workers = {it["node"] for it in plan["estimated"]["nodes"]}
    flags = {f"--cluster.listen-address={it['peer']}" for it in status(nodes[0])["nodes"] if it["id"] in workers}
    return next(node for node in nodes[1:] if flags.intersection(node.command))


@pytest.mark.long
def test_a_join_of_three_times_the_memory_of_a_node_succeeds_on_nine(group, pharos):
    nodes = cluster(group, pharos, 9, "--cluster.partitions=9", f"--query.max-memory={MEMORY_BYTES}B")
    eventually("the cluster is at rest", lambda: not status(nodes[0])["problems"])
    write(nodes[0], *(series("many", [START], instance=str(at), pod=str(at % PODS)) for at in range(SERIES)))
    write(nodes[0], *(series("info", [START], 2.0, pod=str(pod), node=str(pod % 2)) for pod in range(PODS)))
    write(nodes[0], *(series("moved", [START], 2.0, pod="0", node=name) for name in ["old", "new"]))

    check_join(nodes[0])
    assert metric(nodes[0], BROADCASTS) == 1

    code, body = graph(nodes[0], "sum(many * on (pod) info)")
    assert code == 422 and "many-to-one matching must be explicit" in body["error"], body
    code, body = graph(nodes[0], JOIN.replace("info", "moved"))
    assert code == 422 and 'found duplicate series for the match group {pod="0"}' in body["error"], body
    assert metric(nodes[0], BROADCASTS) == 3

    victim = other_worker(nodes)
    with ThreadPoolExecutor() as pool:
        joined = pool.submit(check_join, nodes[0])
        # A join is counted just before it is sent to the workers. `eventually` would poll too rarely to interrupt it.
        while metric(nodes[0], BROADCASTS) == 3 and not joined.done():
            pass
        victim.kill()
        joined.result()
