"""The out-of-order window, and what it means for sealing."""

from samples import (
    HOUR,
    LIFECYCLE,
    ONE_PARTITION,
    QUICK_SEALS,
    START,
    compressed,
    metric,
    minutes,
    reload,
    sample_fields,
    series,
    total,
    write,
)
from servers import eventually


def window(duration):
    return f"storage: {{tsdb: {{out_of_order_time_window: {duration}}}}}\n"


def count(server, selector):
    return total(server, f"count_over_time({selector}[2d])", START + 24 * HOUR)


def test_a_wider_window_admits_samples_for_times_that_are_sealed(group, pharos):
    """The release refused every sample of a sealed block as too old, whatever the window was."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, LIFECYCLE).ready()
    write(server, series("m", minutes(0, 80), site="a"))
    eventually("ten blocks are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") >= 10, 30)
    reload(server, window("1d"))

    assert server.write(compressed(series("m", minutes(0, 80), site="b"))) == (204, b"")
    assert count(server, 'm{site="b"}') == 80
    server.kill()
    server.start()
    assert count(server.ready(), "m") == 160


def test_a_wide_window_does_not_delay_sealing(group, pharos):
    """The release sealed nothing within the window, so samples and ended series stayed in memory for 30 days."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, config=window("30d")).ready()
    write(server, series("m", minutes(0, 2), site="ended"), series("m", minutes(0, 80), site="running"))

    eventually("there is a data file", lambda: metric(server, "pharos_storage_files") > 0, 15)
    eventually("the ended series has left the head", lambda: metric(server, "prometheus_tsdb_head_series") == 1, 15)
    assert count(server, "m") == 82


def test_a_request_is_not_judged_against_its_own_samples(group, pharos):
    """The release split a large request, and refused samples of the later parts as older than the newest one of the first."""
    server = group.pharos(pharos, ONE_PARTITION).ready()
    day = sample_fields(range(START, START + 24 * HOUR, 15_000))

    assert server.write(compressed(*(series("m", [], more=day, site=str(site)) for site in range(20)))) == (204, b"")
    assert count(server, "m") == 115_200


def test_the_status_shows_the_default_window_of_one_hour(group, pharos):
    """The release accepted samples that were up to an hour late, and showed a window of 0."""
    server = group.pharos(pharos, ONE_PARTITION).ready()
    write(server, series("m", minutes(61, 62)))
    write(server, series("m", minutes(2, 3)))
    assert server.write(compressed(series("m", minutes(0, 1))))[0] == 400

    assert f"outofordertimewindow: {HOUR}\n" in server.data("/api/v1/status/config")["yaml"]
