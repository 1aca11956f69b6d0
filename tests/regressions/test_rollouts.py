"""Series that have ended count neither against the memory of the heads nor against the limits of tenants."""

import struct
import time

import pytest
from nodes import log_of
from samples import MINUTE, ONE_PARTITION, QUICK_SEALS, compressed, metric, now, push_document, series, total, write
from servers import eventually
from test_replays import post, rule_file

STALE = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
ALL = "{job='j'}"


def pods(generation, at, value=1.0, count=50, metrics=100):
    names = [f"shop-{generation}-{pod}" for pod in range(count)]
    return b"".join(series(f"metric_{n}", [at], value, instance=name, pod=name) for name in names for n in range(metrics))


def send(server, request):
    """Retries as a sender does, and returns the final response."""
    responses = []
    eventually("a final response", lambda: responses.append(server.write(compressed(request))) or responses[-1][0] != 503, 60)
    return responses[-1]


def stored(server):
    return sum(total(server, f"sum(count_over_time(metric_{n}[1h]))") for n in (0, 50, 99))


def test_rollouts_do_not_trip_the_memory_guard(group, pharos):
    """The release answered the second rollout with status 400, and blamed the label `pod`."""
    server, at = group.pharos(pharos, "--storage.head.max-memory=4MB", "--cluster.partitions=4").ready(), now() - 10 * MINUTE
    write(server, pods(0, at))
    for generation in range(1, 5):
        at += MINUTE
        assert send(server, pods(generation - 1, at, STALE) + pods(generation, at)) == (204, b"")
    assert stored(server) == 3 * 5 * 50
    assert total(server, f"count({ALL})", at) == 5000
    assert len(server.data("/api/v1/label/pod/values")) == 5 * 50
    assert "refusing new series" not in log_of(server)


def test_new_pods_wait_for_old_ones_whose_next_sample_is_not_due_yet(group, pharos):
    """The old pods are scraped once a minute, and the new ones appear just after a scrape. A backfill waits too."""
    server, at = group.pharos(pharos, "--storage.head.max-memory=2MB", ONE_PARTITION).ready(), now() - 10 * MINUTE
    for scraped_at in (at, at + MINUTE):
        write(server, pods(0, scraped_at, count=44))
        time.sleep(2.2)
    new = pods(1, at + MINUTE, count=44)
    assert server.write(compressed(new))[0] == 503
    post(server, "backfills", rules=rule_file("g", {"record": "filled", "expr": "vector(1)"}), start=(at - 5 * MINUTE) / 1000, end=at / 1000)
    time.sleep(3)
    write(server, pods(0, at + 2 * MINUTE, STALE, count=44))
    assert send(server, new) == (204, b"")
    eventually("the backfill has ended", lambda: server.data("/api/v1/rules/backfills")[0]["state"] != "running", 60)
    assert server.data("/api/v1/rules/backfills")[0]["state"] == "done"
    assert stored(server) == 3 * 3 * 44


def test_an_explosion_holds_up_the_live_series_of_its_sender_only_briefly(group, pharos):
    """A sender that waits sends nothing else, which must not be taken for the end of its series."""
    server, at = group.pharos(pharos, "--storage.head.max-memory=2MB", ONE_PARTITION).ready(), now() - 10 * MINUTE
    # With an interval of a minute, the series are not overdue before the explosion, however slow the machine is.
    for scraped_at in (at - 2 * MINUTE, at - MINUTE):
        write(server, pods(0, scraped_at, count=35))
        time.sleep(2.2)
    explosion = b"".join(series("requests", [at], id=f"{n:032}") for n in range(4000))
    status, body = server.write(compressed(pods(0, at, count=35), explosion))
    assert status == 400 and b'label "id" of metric "requests"' in body, body


@pytest.mark.parametrize("limit", ["series_limit", "max_global_series_per_user", "max_global_series_per_metric"])
def test_ended_series_do_not_count_against_a_limit(group, pharos, limit):
    """The release counted them for up to three hours."""
    server, at = group.pharos(pharos, ONE_PARTITION, "--web.enable-admin-api").ready(), now() - 10 * MINUTE
    write(server, pods(0, at, count=10, metrics=1))
    push_document(server, "limits.yml", f"tenants: {{anonymous: {{{limit}: 10}}}}")
    eventually("the limit applies", lambda: server.write(compressed(series("metric_0", [at], pod=str(now()))))[0] == 400, 10)
    extra = server.data("/api/v1/series", **{"match[]": "metric_0{instance='i'}"})
    markers = b"".join(series("metric_0", [at + 1], STALE, pod=labels["pod"]) for labels in extra)
    assert send(server, markers + pods(0, at + 1, STALE, 10, 1) + pods(1, at + 1, 1.0, 10, 1)) == (204, b"")
    assert send(server, pods(2, at + 2, 1.0, 1, 1))[0] == 400
    # Release 0.3.0 refused this too, so that the death of a new target never paged.
    assert send(server, b"".join(series("up", [at + 2], 0.0, instance=f"new-{n}") for n in range(11))) == (204, b"")


def test_the_stale_series_threshold_releases_series(group, pharos):
    """The release ignored the key."""
    config = "storage: {tsdb: {stale_series_compaction_threshold: 0.5}}"
    server, at = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, config=config).ready(), now() - MINUTE
    write(server, pods(0, at, count=2), pods(1, at, count=1))
    write(server, pods(0, at + 1, STALE, count=2))
    eventually("the series are released", lambda: metric(server, "prometheus_tsdb_head_series") == 100, 10)
    assert stored(server) == 3 * 3
