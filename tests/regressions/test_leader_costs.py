"""A node whose partitions have costly targets or rules leads fewer partitions."""

import json
from collections import Counter

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, status
from servers import eventually

pytestmark = pytest.mark.long


def leaderships(server):
    return sorted(Counter(partition["leader"] for partition in status(server)["partitions"] if partition["leader"]).values())


@pytest.mark.parametrize("work", ["target", "rules"])
def test_the_leader_of_the_costly_partition_gives_others_away(group, pharos, mock, tmp_path, work):
    page = "".join(f'm{{i="{at}"}} 1\n' for at in range(20_000))
    exporter = mock(lambda _: Response(200, page, {"Content-Type": "text/plain"}))
    job = {"job_name": "huge", "static_configs": [{"targets": [exporter.address]}], "metric_relabel_configs": [{"action": "drop"}]}
    rules = [{"alert": f"A{at}", "expr": "missing"} for at in range(16)]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
    config = {"scrape_configs": [job]} if work == "target" else {"rule_files": [f"{tmp_path}/rules.yml"]}
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    nodes = cluster(group, pharos, 3, "--cluster.partitions=9", config=json.dumps(config))

    eventually("each node leads three partitions", lambda: leaderships(nodes[0]) == [3, 3, 3])
    eventually("one node leads a single partition", lambda: leaderships(nodes[0]) == [1, 4, 4], 180)
    busiest = max(nodes, key=lambda node: node.metric("pharos_leader_cost_cores"))
    assert [node["leaders"] for node in status(busiest)["nodes"] if node["http"].endswith(f":{busiest.port}")] == [1]
