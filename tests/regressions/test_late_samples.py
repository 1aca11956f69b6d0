"""The out-of-order window, and what it means for sealing."""

from samples import (
    ADMIN,
    HOUR,
    LIFECYCLE,
    ONE_PARTITION,
    QUICK_SEALS,
    START,
    compressed,
    metric,
    minutes,
    push_document,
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
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, LIFECYCLE, config=window("1h")).ready()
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
    server = group.pharos(pharos, ONE_PARTITION, config=window("1h")).ready()
    day = sample_fields(range(START, START + 24 * HOUR, 15_000))

    assert server.write(compressed(*(series("m", [], more=day, site=str(site)) for site in range(20)))) == (204, b"")
    assert count(server, "m") == 115_200


def test_a_backlog_of_a_day_is_stored_by_default(group, pharos):
    """The release refused what was more than an hour late, which a Prometheus buffers for two hours."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS).ready()
    write(server, series("m", [START, START + 24 * HOUR], site="current"))
    eventually("the first block is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 1, 30)

    write(server, series("m", minutes(0, 24 * 60), site="late"))
    assert count(server, 'm{site="late"}') == 24 * 60
    assert server.write(compressed(series("m", minutes(-1, 0), site="late")))[0] == 400
    assert f"outofordertimewindow: {24 * HOUR}\n" in server.data("/api/v1/status/config")["yaml"]


def test_late_series_count_towards_the_limit_of_their_tenant(group, pharos):
    """The release stored any number of series if their samples were late."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, ADMIN, config=window("1d")).ready()
    push_document(server, "limits.yml", "default: {max_global_series_per_user: 10}")
    write(server, series("m", [START, START + 3 * HOUR], site="current"))
    eventually("the first block is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 1, 30)

    statuses = [server.write(compressed(series("m", [START], site=str(site))))[0] for site in range(12)]
    assert statuses == [204] * 9 + [400] * 3
    write(server, series("m", [START + 1, START + 3 * HOUR], site="0"))
