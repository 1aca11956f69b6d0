"""Changes of the partitions, and the heads that they or stopped senders leave idle."""

from nodes import status
from samples import ADMIN, HOUR, MINUTE, QUICK_SEALS, START, metric, minutes, now, output, run, series, total, url, write
from servers import eventually


def machines(times, count=16):
    return [series("m", times, instance=str(number)) for number in range(count)]


def command(pharos, server, *words):
    return [pharos, *words, "--url", url(server)]


def test_the_samples_of_an_idle_partition_expire(group, pharos):
    """The release sealed them only after 25 hours of uptime."""
    server = group.pharos(pharos, "--cluster.partitions=4", QUICK_SEALS, "--storage.tsdb.retention.time=1d").ready()
    write(server, *machines(minutes(0, 2)))
    write(server, series("running", [START + 96 * HOUR]))

    eventually("the old samples are gone", lambda: total(server, "count_over_time(m[1h])", START + HOUR // 2) == 0, 60)


def test_a_sender_that_returns_to_a_sealed_partition_can_deliver_its_backlog(group, pharos):
    server = group.pharos(pharos, "--cluster.partitions=4", QUICK_SEALS).ready()
    write(server, series("m", [START], instance="silent"), series("running", [START + 2 * HOUR]))
    eventually("the idle partition is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 1, 60)

    write(server, series("m", range(START + 15_000, START + 2 * HOUR, 15_000), instance="silent"))
    assert total(server, "count_over_time(m[3h])", START + 2 * HOUR) == 480


def test_series_that_growth_moves_leave_their_former_heads(group, pharos):
    """The release kept them in memory twice for a day."""
    server = group.pharos(pharos, "--cluster.partitions=2", QUICK_SEALS, ADMIN).ready()
    write(server, *machines(minutes(0, 1), 3))
    output(*command(pharos, server, "cluster", "grow", "--partitions=8", f"--start={(START + MINUTE) // 1000}"))
    write(server, *machines(minutes(70, 71), 3))

    eventually("the first block is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 3, 60)
    eventually("each series is in one head", lambda: metric(server, "prometheus_tsdb_head_series") == 3, 60)


def test_growth_says_which_samples_hold_it_up_and_proceeds_once_they_are_deleted(group, pharos):
    """The release waited in silence until the time of the newest sample that it had ever accepted."""
    server = group.pharos(pharos, "--cluster.partitions=2", QUICK_SEALS, ADMIN).ready()
    write(server, series("m", [now(), now() + 9 * MINUTE]))
    assert server.ask("POST", "/api/v1/admin/cluster/grow?partitions=4")[0] == 200
    eventually("the status says why", lambda: "after the planned start, of tenant anonymous" in str(status(server)["problems"]), 60)

    assert server.ask("POST", f"/api/v1/admin/tsdb/delete_series?match[]=m&start={now() // 1000 + 300}")[0] == 204
    eventually("the cluster has grown", lambda: status(server)["eras"], 60)


def test_a_change_is_cancelled_while_it_waits_and_once_it_is_scheduled_but_not_later(group, pharos):
    server = group.pharos(pharos, "--cluster.partitions=2", QUICK_SEALS, ADMIN).ready()
    cancel, ahead = command(pharos, server, "cluster", "cancel-change"), now() + 9 * MINUTE
    assert "no change" in run(*cancel).stderr
    write(server, *machines([ahead]))
    assert server.ask("POST", "/api/v1/admin/cluster/grow?partitions=3")[0] == 200
    assert "use 2 partitions" in output(*cancel)

    output(*command(pharos, server, "cluster", "grow", "--partitions=6", f"--start={now() // 1000 + 86400}"))
    assert "use 2 partitions" in output(*cancel)
    assert "nothing to change" in output(*command(pharos, server, "cluster", "grow", "--partitions=2"))

    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m")[0] == 204
    write(server, *machines([now()]))
    output(*command(pharos, server, "cluster", "grow", "--partitions=4", f"--start={now() // 1000 + 120}"))
    write(server, *machines([ahead]))
    assert "has taken effect" in run(*cancel).stderr
    server.kill()
    server.start()
    assert total(server.ready(), "count_over_time(m[1h])", ahead) == 32
    assert [total(server, f'm{{job="j",instance="{number}"}}', ahead) for number in range(16)] == [1] * 16
