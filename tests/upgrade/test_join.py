"""A node of this version joins a cluster of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os

from conftest import group, pharos  # noqa: F401
from samples import metric
from servers import eventually, free_port
from test_retention import NAME, SERIES, fill, keeping, kept_after_passes, members, start


def test_a_node_that_joins_with_a_shorter_retention_deletes_nothing(group, pharos):  # noqa: F811
    old, peers = members(group, os.environ["PHAROS_RELEASED"], keeping("1y"))
    fill(old)
    new = start(group, pharos, keeping("15d"), NAME, f"--cluster.listen-address=127.0.0.1:{free_port()}", f"--cluster.join={peers[0]}").ready()
    eventually("the new node leads a partition with old samples", lambda: metric(new, "prometheus_tsdb_blocks_loaded") > 0, 60)
    assert kept_after_passes(new) == SERIES


def test_a_node_that_joins_before_any_data_is_old_deletes_nothing_later(group, pharos):  # noqa: F811
    """Its 15 days deleted nothing at first, and so became the retention of the cluster."""
    old, peers = members(group, os.environ["PHAROS_RELEASED"], keeping("1y"))
    new = start(group, pharos, keeping("15d"), NAME, f"--cluster.listen-address=127.0.0.1:{free_port()}", f"--cluster.join={peers[0]}").ready()

    def leads():
        return bool(new.data("/api/v1/status/shipping")["partitions"])

    eventually("the new node leads a partition", leads, 60)
    fill([*old, new])
    assert kept_after_passes(new) == SERIES
    assert new.data("/api/v1/status/cluster")["retention"]["in_force"] in (None, "1y")
