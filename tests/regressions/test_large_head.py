"""A small version of `versus --parts large-head`, which counts and does not measure."""

import pytest
from nodes import cluster
from samples import MINUTE, QUICK_SEALS, SEAL_DELAY, START, compressed, label_fields, metric, sample_fields, total
from servers import eventually
from wire import field

PARTITIONS = 4
PODS = 2_000
BOUNDS = ["0.01", "0.05", "0.1", "0.25", "0.5", "1", "2.5", "5", "10", "+Inf"]
SERIES = PODS * len(BOUNDS)
NAME = "http_server_request_duration_seconds_bucket"
# Two blocks of a minute end a compaction window. The third round keeps the series in the head, and the others close only that window.
WINDOW_END = START + 12 * MINUTE
TIMES = [WINDOW_END + offset for offset in (-2 * MINUTE, -MINUTE, 0, SEAL_DELAY - 30_000, SEAL_DELAY - 15_000)]


def bucket_labels(pod, bound):
    service = f"service-{pod % 100}"
    return {
        "__name__": NAME,
        "cluster": "production-eu-west-1",
        "container": service,
        "handler": "/api/v1/resource",
        "instance": f"10.0.{pod // 256}.{pod % 256}:8080",
        "job": f"team/{service}",
        "le": bound,
        "namespace": "team",
        "node": f"ip-10-200-0-{pod // 30}.eu-west-1.compute.internal",
        "pod": f"{service}-7d9c8b6f5d-{pod:05}",
        "prometheus": "monitoring/k8s",
    }


LABELS = [label_fields(bucket_labels(pod, bound)) for pod in range(PODS) for bound in BOUNDS]


def value(series, step):
    pod, bucket = divmod(series, len(BOUNDS))
    return float((pod + 1) * (bucket + 1) * (step + 1))


def write_round(nodes, step):
    encoded = [field(1, labels + sample_fields([TIMES[step]], value(series, step))) for series, labels in enumerate(LABELS)]
    for number, first in enumerate(range(0, SERIES, 2_000)):
        node, body = nodes[number % len(nodes)], compressed(*encoded[first : first + 2_000])
        eventually("a write is acknowledged", lambda node=node, body=body: node.write(body)[0] == 204)


def files(nodes):
    return [sum(metric(node, f'pharos_storage_files{{level="{level}"}}') for node in nodes) for level in (0, 1)]


@pytest.mark.parametrize("size", [1, 3])
def test_every_sample_survives_sealing_compaction_a_kill_and_a_restart(group, pharos, size):
    flags = [QUICK_SEALS, f"--cluster.partitions={PARTITIONS}", "--memory.limit=512MB"]
    nodes = cluster(group, pharos, size, *flags) if size > 1 else [group.pharos(pharos, *flags).ready()]
    for step in range(4):
        write_round(nodes, step)

    # The kill comes at any point of the sealing or the compaction.
    eventually("a block is sealed", lambda: sum(files(nodes)) > 0)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    write_round([node.ready() for node in nodes], 4)
    eventually("each partition has one compacted file", lambda: files(nodes) == [0, PARTITIONS])

    for node in nodes:
        node.process.terminate()
        assert node.process.wait(120) == 0
        node.start()
        node.ready()

    for node in nodes:
        eventually("the node serves queries", lambda node=node: node.ask("GET", f"/api/v1/query?query={NAME}")[0] == 200)
        assert total(node, f"sum(count_over_time({NAME}[2h]))", TIMES[-1]) == SERIES * len(TIMES)
        expected = sum(value(series, step) for series in range(SERIES) for step in range(len(TIMES)))
        assert total(node, f"sum(sum_over_time({NAME}[2h]))", TIMES[-1]) == expected
        assert total(node, f"histogram_quantile(0.85, sum by (le) (rate({NAME}[5m])))", TIMES[-1]) == pytest.approx(7.5)
        assert metric(node, "prometheus_tsdb_head_series") == SERIES
