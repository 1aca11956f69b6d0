"""Work beyond a fixed bound is refused or reported. The release skipped it silently."""

import json

from nodes import log_of
from samples import ONE_PARTITION, metric, run
from servers import eventually, free_port


def test_too_many_remote_write_destinations_are_refused(pharos, tmp_path):
    for count, status in [(64, 0), (65, 1)]:
        (tmp_path / "config").write_text(json.dumps({"remote_write": [{"url": f"http://127.0.0.1/{at}"} for at in range(count)]}))
        assert run(pharos, "check", "config", tmp_path / "config").returncode == status


def test_a_target_that_relabelling_makes_too_large_is_reported(group, pharos):
    doubling = {"source_labels": ["a", "a"], "target_label": "a"}
    job = {"job_name": "j", "static_configs": [{"targets": [f"127.0.0.1:{free_port()}"]}], "relabel_configs": 21 * [doubling]}
    server = group.pharos(pharos, ONE_PARTITION, config=json.dumps({"scrape_configs": [job]})).ready()
    eventually("the target is dropped", lambda: server.data("/api/v1/targets")["droppedTargets"], 60)
    assert metric(server, 'pharos_fixed_bound_exceeded_total{bound="relabel_growth"}') > 0
    eventually("the log has the reason", lambda: "relabelling made it too large" in log_of(server), 10)
