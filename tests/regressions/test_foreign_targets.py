"""What a node keeps of the targets that other nodes scrape."""

import pytest
from discovered_targets import discover, labels_of, serving, start, wait_for_one_owner
from servers import eventually

TARGETS = 5_000
# The labels themselves take about 600 bytes.
BYTES_PER_TARGET_MAX = 4_000


@pytest.mark.long
def test_a_foreign_target_takes_little_memory_and_is_whole_after_a_failover(group, pharos):
    """The release kept every target whole. Resident memory depends on the allocator, so CI counts in a unit test."""
    with serving(TARGETS) as service:
        nodes = start(group, pharos)
        before = {node: node.memory_mib() for node in nodes}
        discover(nodes, service.jobs("http"))
        owner, *others = wait_for_one_owner(nodes, TARGETS)

        # An election may have moved the targets, so one node must do.
        def bytes_per_target() -> float:
            return min(node.memory_mib() - before[node] for node in others) * 2**20 / TARGETS

        eventually("the memory of discovery's response is freed", lambda: bytes_per_target() < BYTES_PER_TARGET_MAX)

        owner.kill()
        successor, _ = wait_for_one_owner(others, TARGETS)
        listed = successor.data("/api/v1/targets")["activeTargets"]
        expected = [{**labels_of(number), "job": "kept"} for number in range(TARGETS)]
        assert sorted(sorted(target["labels"].items()) for target in listed) == sorted(sorted(labels.items()) for labels in expected)
