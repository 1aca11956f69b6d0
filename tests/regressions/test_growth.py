"""Changes of the partitions, and the heads that they or stopped senders leave idle."""

import itertools
import json

import pytest
from mocks import mock_fixture  # noqa: F401
from nodes import cluster, status
from outages import exposition, job
from samples import ADMIN, HOUR, MINUTE, QUICK_SEALS, START, compressed, metric, minutes, now, output, run, series, total, url, write
from servers import eventually

TARGETS = 12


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


@pytest.mark.parametrize("hours", [3, 96])
def test_a_sender_that_pauses_alone_in_its_partition_can_deliver_its_backlog(group, pharos, hours):
    config = "storage: {tsdb: {out_of_order_time_window: 0s}}\n"
    server = group.pharos(pharos, "--cluster.partitions=4", QUICK_SEALS, config=config).ready()
    write(server, series("m", [START], instance="silent"))
    # Each seal takes a pass, and these passes outlast the time after which a head counts as quiet.
    for sealed in range(7):
        write(server, series("running", [START + (hours + 2 * sealed) * HOUR]))
        eventually("a block is sealed", lambda least=sealed: metric(server, "pharos_storage_samples_sealed_total") >= least, 30)

    write(server, series("m", range(START + 15_000, START + 2 * HOUR, 15_000), instance="silent"))
    assert total(server, "count_over_time(m[3h])", START + 2 * HOUR) == 480


def test_a_sender_can_deliver_a_backlog_that_spans_a_growth(group, pharos):
    """Its head was sealed once its series seemed to have moved, and its new partition was too far ahead."""
    config = "storage: {tsdb: {out_of_order_time_window: 0s}}\n"
    server = group.pharos(pharos, "--cluster.partitions=4", QUICK_SEALS, ADMIN, config=config).ready()
    write(server, series("m", [START], instance="silent"))
    output(*command(pharos, server, "cluster", "grow", "--partitions=5", f"--start={(START + MINUTE) // 1000}"))
    write(server, *(series("running", [START + HOUR, START + 3 * HOUR], instance=str(number)) for number in range(16)))
    eventually("the old blocks are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 17, 60)

    for times in (range(START + 15_000, START + 90 * MINUTE, 15_000), range(START + 90 * MINUTE, START + 3 * HOUR, 15_000)):
        write(server, series("m", times, instance="silent"))
    assert total(server, "count_over_time(m[4h])", START + 3 * HOUR) == 720
    assert server.write(compressed(series("m", [START + 3 * HOUR - MINUTE - 1], instance="silent")))[0] == 400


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


@pytest.mark.long
def test_the_first_scrape_of_an_era_ends_the_series_that_it_lacks(group, pharos, mock):
    """A target that moved to another node kept its former series alive for one more interval."""
    generation = itertools.count()
    exporter = mock(lambda _: exposition(f'steady 1\nreplaced{{generation="{next(generation)}"}} 1\n'))
    rules = group.folder / "rules.yml"
    watching = [{"record": "most", "expr": "max(count by (instance) (replaced))"}]
    rules.write_text(json.dumps({"groups": [{"name": "g", "interval": "250ms", "rules": watching}]}))
    config = {"global": {"scrape_interval": "2s"}, "scrape_configs": [job("app", exporter, TARGETS)], "rule_files": [str(rules)]}
    node, *_ = cluster(group, pharos, 3, "--cluster.partitions=3", "--storage.seal-interval=6s", config=json.dumps(config))
    eventually("the targets are scraped", lambda: total(node, "steady") == TARGETS, 60)

    start = (now() // 6000 + 5) * 6000
    output(*command(pharos, node, "cluster", "grow", "--partitions=8", f"--start={start // 1000}"))
    start = status(node)["eras"][-1]["from_ms"]
    eventually("the era has begun", lambda: total(node, "timestamp(most)") * 1000 > start + 8000, 120)
    assert total(node, "max_over_time(most[1h])") == 1
    assert total(node, "steady") == TARGETS
