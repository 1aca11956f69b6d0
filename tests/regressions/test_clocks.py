"""Jumps of a node's wall clock, which libfaketime makes."""

import json
import os
import subprocess
from pathlib import Path

import pytest
from nodes import cluster
from samples import HOUR, MINUTE, ONE_PARTITION, compressed, now, series, total, write
from servers import eventually

MONTH = 720 * HOUR


@pytest.fixture
def server(group, pharos):
    """A node whose clock is ahead by the seconds in the file `clock`."""
    library = subprocess.check_output(["faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD"], text=True).strip()
    (group.folder / "clock").write_text("+0\n")
    variables = {"FAKETIME_TIMESTAMP_FILE": str(group.folder / "clock"), "FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    config = "storage: {tsdb: {out_of_order_time_window: 5m}}\n"
    started = group.pharos(pharos, ONE_PARTITION, config=config, environment={**os.environ, **variables, "LD_PRELOAD": library})
    yield started
    started.kill()
    # libfaketime leaves these files behind when its process is killed.
    for name in "faketime_shm", "sem.faketime_sem":
        Path(f"/dev/shm/{name}_{started.process.pid}").unlink(missing_ok=True)


def set_ahead(group, server, ahead_ms):
    (group.folder / "next").write_text(f"+{ahead_ms // 1000}\n")
    (group.folder / "next").rename(group.folder / "clock")

    def node_ms():
        return float(server.data("/api/v1/query", query="time()")["result"][1]) * 1000

    eventually("the clock is set", lambda: abs(node_ms() - now() - ahead_ms) < MINUTE, 30)


def test_a_jump_of_the_clock_makes_no_sample_too_old(group, server):
    """The release shortened the out-of-order window by up to 10 minutes during the jump, and responded with 400."""
    server.ready()
    for ahead_ms in 8 * MINUTE, MONTH, 0:
        set_ahead(group, server, ahead_ms)
        write(server, series("scraped", [now() + ahead_ms]))
        write(server, series("current", [now()]), series("lagging", [now() - 55 * MINUTE]))
        write(server, series("current", [now() - MINUTE]))
        assert server.write(compressed(series("current", [now() - 6 * MINUTE])))[0] == 400
    assert [total(server, f"count_over_time({name}[2h])", now()) for name in ("current", "lagging")] == [6, 3]


def test_a_backlog_is_not_too_old_in_the_first_seconds_after_an_outage(group, pharos):
    """Until its second poll of the clocks, the release judged the backlog by the newest sample and responded with 400."""
    nodes = cluster(group, pharos, 3, ONE_PARTITION)
    stopped_ms = now() - 60 * HOUR
    for node in nodes:
        node.kill()
        saved = {"version": 1, "settled_ms": stopped_ms, "readings_ms": [0], "next_in_ms": HOUR}
        (node.folder / "data/cluster/clock.json").write_text(json.dumps(saved))
    for node in nodes:
        node.start()

    def deliver(node, encoded):
        def is_stored():
            status, body = node.write(compressed(encoded))
            assert status != 400, body
            return status == 204

        eventually("the sample is stored", is_stored, 30)

    deliver(nodes[0], series("scraped", [now()]))
    for number, node in enumerate(nodes):
        deliver(node, series(f"backlog{number}", [stopped_ms + MINUTE]))
