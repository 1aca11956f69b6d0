"""This version completes the imports of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os
import shlex

import old_history
import pytest
from conftest import group, pharos  # noqa: F401
from samples import HOUR, now, output, reload, run, series, url, write
from test_import import FLAGS, count, imported, retention, retention_since
from test_import_downsampled import at, scraped
from test_import_histograms import KEPT_BLOCK
from test_import_series import REPLICAS, counter, minutes, report, stored, write_hours
from thanos_blocks import write_block


def upgrade(server, program):
    server.process.terminate()
    server.process.wait()
    server.command[0] = program
    server.start()
    server.ready()


def test_an_import_that_a_release_left_incomplete_is_completed(group, pharos, tmp_path):  # noqa: F811
    released = os.environ["PHAROS_RELEASED"]
    write_block(tmp_path, scraped(18, outages=[(9, 10)]), (at(0), at(18)), {})
    server = group.pharos(released, *FLAGS, config=retention_since(9.5)).ready()
    write(server, series("newest", [now()]))
    run(released, "import", tmp_path, f"--url={url(server)}")
    assert count(server) == 8 * 60
    reload(server, retention("100y"))
    upgrade(server, pharos)
    output(pharos, "import", tmp_path, f"--url={url(server)}")
    assert count(server) == 17 * 60


def test_samples_that_a_release_has_removed_are_sent_again(group, pharos, tmp_path):  # noqa: F811
    write_block(tmp_path, scraped(18), (at(0), at(18)), {})
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    # Without an end, the command would ask for the cluster's own samples, for which the release has no route.
    until = f"--until={at(18) // 1000}"
    for _ in range(2):
        assert imported(pharos, server, tmp_path, until)[0] == 0
        assert count(server) == 18 * 60
        assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=up")[0] == 204
    upgrade(server, pharos)
    assert imported(pharos, server, tmp_path, until)[0] == 0
    assert count(server) == 18 * 60


def test_native_histograms_that_a_release_has_skipped_are_added(group, pharos):  # noqa: F811
    released = os.environ["PHAROS_RELEASED"]
    server = group.pharos(released, *FLAGS, "--storage.retention.resolution-1h=100y").ready()
    # No series is reset by then, so this version leaves nothing out, and must not rely on the progress of the release.
    arguments = [KEPT_BLOCK, f"--url={url(server)}", f"--until={old_history.at(48) // 1000}"]
    run(released, "import", *arguments)

    upgrade(server, pharos)
    output(pharos, "import", *arguments)
    counts, _ = old_history.graph(server, "count_over_time(steady[1h])", 1, 48, HOUR)
    assert counts and list(counts.values()) == [60] * 48


def test_a_hole_that_a_release_left_is_filled(group, pharos, tmp_path):  # noqa: F811
    write_hours(tmp_path, {"up": counter(minutes(0, 120)), "load": counter(minutes(0, 30) + minutes(90, 120))}, replica="a")
    write_hours(tmp_path, {"up": counter(minutes(0, 120, 20)), "load": counter(minutes(0, 120, 20))}, replica="b")
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    output(os.environ["PHAROS_RELEASED"], "import", tmp_path, f"--url={url(server)}", REPLICAS)
    upgrade(server, pharos)
    assert imported(pharos, server, tmp_path, REPLICAS)[0] == 0
    assert stored(server, "load") == {"load": counter(minutes(0, 30) + minutes(30, 90, 20) + minutes(90, 120))}


FIRST = counter(minutes(0, 120))
SECOND = counter(minutes(0, 120, 20), 5000)


@pytest.mark.parametrize(
    ("blocks", "before", "after", "expected"),
    [
        ([({"m site=x": FIRST, "m site=y": SECOND}, {"site": "eu"})], [], [], {"m site=x": FIRST, "m site=y": SECOND}),
        ([({"m pod=0": FIRST, "m pod=1": SECOND}, {"replica": "a"})], [REPLICAS], [REPLICAS, "--replica-label=pod"], {"m": FIRST}),
    ],
)
def test_what_a_release_has_mixed_up_is_named_for_deletion(group, pharos, tmp_path, blocks, before, after, expected):  # noqa: F811
    for content, labels in blocks:
        write_hours(tmp_path, content, **labels)
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    output(os.environ["PHAROS_RELEASED"], "import", tmp_path, f"--url={url(server)}", *before)
    upgrade(server, pharos)
    # Only releases up to 0.2.0 mix up the first case.
    if (wrong := stored(server, "m")) != expected:
        for _ in range(2):
            code, result = report(pharos, server, tmp_path, *after)
            assert code == 1 and stored(server, "m") == wrong
        (command,) = result["delete_first"]
        output(pharos, *shlex.split(command)[1:], f"--url={url(server)}", "--yes")
    assert report(pharos, server, tmp_path, *after)[0] == 0
    assert stored(server, "m") == expected
