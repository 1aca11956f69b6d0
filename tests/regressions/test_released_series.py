"""Series that have left the head before their block was sealed."""

import threading

from mocks import STATIC_KEYS, ListedStore, Response, environment, mock_fixture  # noqa: F401
from samples import MINUTE, ONE_PARTITION, QUICK_SEALS, metric, now, series, total, write
from servers import eventually, free_port
from test_rollouts import STALE


def test_every_replica_reads_released_series_without_the_bucket(group, pharos, mock):
    """The release failed every query that touched them, and with it the rules."""
    store, is_down = ListedStore(), threading.Event()
    cloud = mock(lambda request: Response(503) if is_down.is_set() else store(request))
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [ONE_PARTITION, QUICK_SEALS, "--object-store=s3://right/p", "--query.timeout=10s"]
    flags += ["--cluster.name=test", f"--cluster.initial-nodes={','.join(addresses)}"]
    settings = {
        "config": "storage: {tsdb: {stale_series_compaction_threshold: 0.5}}",
        "environment": environment(group.folder, cloud, **STATIC_KEYS),
    }
    nodes = [group.pharos(pharos, *flags, f"--cluster.listen-address={address}", **settings) for address in addresses]
    for node in nodes:
        node.ready()
    at, pods = now() - MINUTE, [str(pod) for pod in range(200)]
    write(nodes[0], series("m", [at], pod="live"), *(series("m", [at], pod=pod) for pod in pods))
    write(nodes[0], *(series("m", [at + 1], STALE, pod=pod) for pod in pods))

    def has_copied(node):
        has_index = metric(node, "pharos_storage_disk_cache_bytes") > 0
        return has_index and metric(node, "pharos_storage_disk_cache_missing_files") == 0

    eventually("the series are released", lambda: all(metric(node, "prometheus_tsdb_head_series") <= 1 for node in nodes), 30)
    eventually("their files are copied", lambda: all(map(has_copied, nodes)), 30)
    is_down.set()
    assert [total(node, "sum(sum_over_time(m[30m]))") for node in nodes] == [201] * 3


def test_released_series_beyond_the_disk_budget_are_reported_and_read_from_the_bucket(group, pharos, mock):
    budget = 16 << 10
    flags = [ONE_PARTITION, QUICK_SEALS, "--object-store=s3://right/p", f"--storage.cache.size={budget}B"]
    config = "storage: {tsdb: {stale_series_compaction_threshold: 0.5}}"
    server = group.pharos(pharos, *flags, config=config, environment=environment(group.folder, mock(ListedStore()), **STATIC_KEYS)).ready()
    at = now() - MINUTE
    pods = [str(pod) for pod in range(200)]
    write(server, series("m", [at], pod="live"), *(series("m", [at], pod=pod) for pod in pods))
    write(server, *(series("m", [at + 1], STALE, pod=pod) for pod in pods))
    eventually("the file is reported", lambda: metric(server, "pharos_storage_disk_cache_missing_files") == 1, 30)
    assert total(server, "sum(sum_over_time(m[30m]))") == 201
    assert metric(server, "pharos_storage_disk_cache_bytes") <= budget
