"""An object store in a directory whose clients cache that a file is missing, as those of NFS do."""

import os
import subprocess
from pathlib import Path

from mocks import starts
from nodes import owner_of, store_flag, store_of
from samples import ONE_PARTITION, metric
from servers import eventually


def test_a_restore_does_not_take_the_store_from_a_running_node(group, pharos):
    """The node of the release never saw the knock, and was taken for dead."""
    library = group.folder / "cached_absence.so"
    subprocess.run(["cc", "-std=gnu2x", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("cached_absence.c")], check=True)
    running = group.pharos(pharos, ONE_PARTITION, store_flag(group), environment={**os.environ, "LD_PRELOAD": str(library)}).ready()
    misses = 'pharos_object_store_operations_total{operation="head",outcome="not_found"}'
    before = metric(running, misses)
    eventually("the node has looked for a knock", lambda: metric(running, misses) > before, 30)

    restoring = group.pharos(pharos, ONE_PARTITION, store_flag(group), f"--object-store.restore-from={owner_of(store_of(group))}")
    assert not starts(restoring)
    assert "running" in (restoring.folder / "log").read_text().splitlines()[-1]
    assert running.ask("GET", "/-/ready")[0] == 200
