"""This version reads the downsampled files of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os

from conftest import group, pharos  # noqa: F401
from old_history import await_resolutions, graph, send, start_pharos, start_prometheus, steady
from samples import ONE_PARTITION, output, query, series, url, write
from servers import eventually
from test_estimates import ESTIMATES, HOURS, TARGETS, UNALIGNED, Pair, floats
from test_import import retention
from test_import_downsampled import FLAGS, HOURLY_FOR_A_CENTURY, at, check_minutes_down, outages
from test_import_progress import upgrade
from thanos_blocks import write_block


def test_files_that_a_release_has_downsampled_give_estimates(group, pharos):  # noqa: F811
    # Releases up to 0.2.0 did not keep the first sample after a gap, so their files do not say when a series returned.
    history = [one for one in floats() if one.labels["instance"] != "returns"]
    history += [target.series("native", steady(20), is_native=True) for target in TARGETS if target.name != "returns"]
    pair = Pair(start_prometheus(group), start_pharos(group, os.environ["PHAROS_RELEASED"], "10m", "100h", "102h"))
    send([pair.prometheus, pair.pharos], history)
    await_resolutions(pair.pharos, 108.1, {1: "1h", 5: "1h", 7: "5m", 9: None})

    upgrade(pair.pharos, pharos)
    rate = "rate(steady_total[4m])"
    eventually("the new protocol version is in effect", lambda: ESTIMATES in str(graph(pair.pharos, rate, 0, HOURS, UNALIGNED)[1]), 30)
    for length in ("4m", "150m"):
        pair.assert_near(f"rate(steady_total[{length}])", rel=1e-3)
        pair.assert_near(f"sum_over_time(up[{length}])", rel=1e-12)
        pair.assert_near(f"count_over_time(native[{length}])", rel=1e-12)
    pair.assert_near("histogram_count(rate(native[150m]))", rel=0.02)


def test_states_keep_their_durations_in_the_files_of_a_release(group, pharos, tmp_path):  # noqa: F811
    released = os.environ["PHAROS_RELEASED"]
    samples = {"up": outages(), "flapping": outages(True)}
    write_block(tmp_path, samples, (at(0), at(72)), {})
    server = group.pharos(released, ONE_PARTITION, *FLAGS, HOURLY_FOR_A_CENTURY, config=retention("100h")).ready()
    output(released, "import", tmp_path, f"--url={url(server)}")
    write(server, series("newest", [at(300)]))
    eventually("the raw samples have expired", lambda: not query(server, "up[3d]", at(72)), 60)

    upgrade(server, pharos)
    check_minutes_down(server, samples)
