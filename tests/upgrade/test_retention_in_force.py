"""A node of the release that `PHAROS_RELEASED` names keeps its retention in an upgrade. `make test-upgrade` runs it."""

import os

import pytest
from conftest import group, pharos  # noqa: F401
from servers import eventually
from test_retention import SERIES, fill, kept_after_passes, problems, report, restart_without, start


@pytest.mark.parametrize(("flag", "expected"), [("time=1y", "1y"), ("size=1GB", "no limit")])
def test_the_first_start_without_the_retention_flag_deletes_nothing(group, pharos, flag, expected):  # noqa: F811
    flag = f"--storage.tsdb.retention.{flag}"
    node = start(group, os.environ["PHAROS_RELEASED"], "", flag).ready()
    fill([node])
    is_recorded = "retention" in node.data("/api/v1/status/cluster")

    node.command[0] = pharos
    restart_without(node, flag)
    assert kept_after_passes(node) == SERIES
    eventually("the retention is in force", lambda: report(node)["in_force"] == (expected if is_recorded else "no limit"), 15)
    assert problems(node) == ""
