"""Failovers of Prometheus HA pairs."""

import itertools
import json
import time

import pytest
from nodes import owner_of, start_with, store_flag, store_of, wait_until_shipped, wipe
from samples import ADMIN, MINUTE, ONE_PARTITION, compressed, label_fields, metric, now, push_document, query, sample_fields, series, total
from servers import eventually
from wire import field

TIMEOUT_MS = 2000
INTERVAL_MS = 250


@pytest.fixture
def server(group, pharos):
    return accepting_pairs(group.pharos(pharos, ADMIN).ready())


def accepting_pairs(server):
    push_document(server, "limits.yml", f"default: {{accept_ha_samples: true, ha_tracker_failover_timeout: {TIMEOUT_MS}ms}}")
    wait_until_pairs_are_accepted(server)
    return server


def wait_until_pairs_are_accepted(server):
    eventually("the limits apply", lambda: b'"accept_ha_samples":true' in server.ask("GET", "/api/v1/user_limits")[1], 10)


def sample(replica, name, at):
    """The value is the number of the replica."""
    return field(1, label_fields({"__name__": name, "cluster": "c", "__replica__": str(replica)}) + sample_fields([at], float(replica)))


def stored(server, name):
    return [(round(at * 1000), value) for at, value in query(server, f"{name}[20m]", now() + 10 * MINUTE)[0]["values"]]


@pytest.mark.parametrize("is_sharded", [False, True])
def test_the_gap_of_a_failover_does_not_depend_on_the_timestamps_of_other_series(server, is_sharded):
    """In the release, the series that was furthest ahead decided from when the standby's samples were stored."""
    skews = {"up": 0, "ahead": 25_000, "behind": -5 * MINUTE}
    queues = {(replica, name if is_sharded else ""): [] for replica in (1, 2) for name in skews}
    scrapes = []
    while len(scrapes) < 14 or any(queues.values()) or scrapes[-1] - scrapes[11] < 2 * TIMEOUT_MS:
        scrapes.append(now())
        for replica, (name, skew) in itertools.product((1, 2) if len(scrapes) <= 12 else (2,), skews.items()):
            queues[replica, name if is_sharded else ""].append(sample(replica, name, scrapes[-1] + skew - replica))
        for queue in filter(None, queues.values()):
            status, body = server.write(compressed(*queue))
            assert status in (202, 204, 503), body
            if status != 503:
                queue.clear()
        time.sleep(INTERVAL_MS / 1000)

    interval = max(after - before for before, after in itertools.pairwise(scrapes))
    for name in skews:
        samples = stored(server, name)
        assert [value for value, _ in itertools.groupby(value for _, value in samples)] == ["1", "2"], name
        assert max(after - before for (before, _), (after, _) in itertools.pairwise(samples)) <= TIMEOUT_MS / 2 + 2 * interval, name


def test_a_quiet_pair_does_not_fail_over(server):
    """In the release, each scrape of either server got 503 and then caused a failover."""
    for replica, status in [(1, 204), (2, 202)] * 2:
        assert server.write(compressed(sample(replica, "logs", now())))[0] == status
        time.sleep(1.2 * TIMEOUT_MS / 1000)
    assert [value for _, value in stored(server, "logs")] == ["1", "1"]
    assert metric(server, "pharos_ha_failovers_total") == 0


def test_an_undecided_pair_does_not_hold_up_the_rest_of_its_request(server):
    """The release stored nothing of such a request."""
    at = now()
    assert server.write(compressed(sample(1, "up", at - MINUTE)))[0] == 204
    assert server.write(compressed(sample(2, "up", at - 1000), sample(2, "up", at), series("other", [at])))[0] == 503
    assert total(server, "other") == 1


def test_a_quiet_pair_loses_one_scrape_of_each_target(server):
    """Only progress of the whole pair counted, so a target that was due just after the failure lost two scrapes."""
    interval, began = 4000, now()
    # The first server fails before its second scrape of `x`.
    scrapes = [(0, 1, "x"), (1500, 2, "x"), (2000, 1, "y"), (3500, 2, "y"), (interval + 1500, 2, "x")]
    for offset, replica, name in scrapes:
        time.sleep(max(0, began + offset - now()) / 1000)
        request = compressed(sample(replica, name, began + offset))
        eventually("the scrape is accepted", lambda request=request: server.write(request)[0] in (202, 204), 10)
    assert stored(server, "x") == [(began, "1"), (began + interval + 1500, "2")]


def delta(server, replica, name, start, at):
    attributes = [{"key": key, "value": {"stringValue": value}} for key, value in [("cluster", "c"), ("__replica__", str(replica))]]
    point = {"attributes": attributes, "startTimeUnixNano": f"{start}000000", "timeUnixNano": f"{at}000000", "asInt": 1}
    counter = {"name": name, "sum": {"aggregationTemporality": 1, "isMonotonic": True, "dataPoints": [point]}}
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [counter]}]}]})
    return server.ask("POST", "/api/v1/otlp/v1/metrics", body.encode(), {"Content-Type": "application/json"})[0]


@pytest.mark.parametrize("offset", [0, 5])
def test_a_failover_counts_each_acknowledged_delta_once(server, offset):
    """The standby's deltas were acknowledged and dropped, for longer if an exporter was ahead."""
    skews, times, waiting = {"current": 0, "ahead": 25_000}, [now()], []
    while len(times) < 14 or waiting or times[-1] - times[12] < 2 * TIMEOUT_MS:
        time.sleep(INTERVAL_MS / 1000)
        times.append(now())
        for name, skew in skews.items():
            point = (name, times[-2] + skew, times[-1] + skew)
            assert len(times) > 13 or delta(server, 1, *point) == 200
            # A collector retries in any order.
            waiting.insert(0, (name, point[1] + offset, point[2] + offset))
        statuses = [delta(server, 2, *point) for point in waiting]
        assert set(statuses) <= {200, 202, 503}
        waiting = [point for point, status in zip(waiting, statuses) if status == 503]
    assert [total(server, f"{name}_total", now() + MINUTE) for name in skews] == [len(times) - 1] * 2


@pytest.mark.parametrize("offset", [-5, 5])
def test_the_failover_of_a_quiet_pair_counts_each_delta_once(server, offset):
    """The standby's first delta after the failure looked like any other that it sends before the elected server."""
    interval, at = 2 * TIMEOUT_MS, now()
    for end in (at - 2 * interval, at - interval):
        assert [delta(server, replica, "n", end - interval + late, end + late) for replica, late in [(1, 0), (2, offset)]] == [200, 200]
    eventually("the standby is elected", lambda: delta(server, 2, "n", at - interval + offset, at + offset) == 200, 15)
    assert delta(server, 2, "n", at - 2 * interval + offset, at - interval + offset) == 200
    assert total(server, "n_total") == 3


def test_a_delta_that_the_failed_server_skipped_is_counted(server):
    """The standby's copy was dropped with 200 if the elected server had sent a newer delta of any series."""
    at = now() - 1000
    sent = [("n", at - 3000, at - 2000), ("n", at - 1000, at), ("trailing", at - MINUTE - 2000, at - MINUTE - 1000)]
    skipped = [("n", at - 2000, at - 1000), ("trailing", at - MINUTE - 1000, at - MINUTE), ("new", at - 1000, at)]
    assert [delta(server, replica, *point) for replica in (1, 2) for point in sent] == [200] * 6
    for point in skipped + sent:
        eventually("the delta is accepted", lambda point=point: delta(server, 2, *point) == 200, 10)
    assert [total(server, f"{name}_total") for name in ("n", "trailing", "new")] == [3, 2, 1]


def test_a_delta_that_the_failed_server_counted_in_part_gets_an_error(server):
    """It got 200, and the part that both servers covered was counted twice."""
    at = now() - 1000
    assert [delta(server, 1, "n", end - 1000, end) for end in (at - 2000, at - 1000)] == [200, 200]
    assert delta(server, 2, "n", at - 2500, at - 1500) == 200
    eventually("the standby is elected", lambda: delta(server, 2, "n", at - 500, at + 500) == 200, 10)
    assert delta(server, 2, "n", at - 1500, at - 500) == 400
    assert total(server, "n_total") == 3


def test_a_delta_that_a_restored_total_includes_in_part_gets_an_error(group, pharos):
    """A restore loses the elections and the IDs, so the former standby was elected and all of its delta was counted."""
    server = accepting_pairs(group.pharos(pharos, ADMIN, ONE_PARTITION, store_flag(group), "--object-store.ship-interval=1s").ready())
    at = now() - 2000
    assert delta(server, 1, "n", at - 1000, at) == 200
    wait_until_shipped(server)
    eventually("the limits are backed up", lambda: any("limits.yml" in path.read_text() for path in store_of(group).glob("state/*.jsonl")), 15)
    wipe(server)
    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}").ready()
    wait_until_pairs_are_accepted(server)
    assert [delta(server, 2, "n", end - 1000, end) for end in (at + 500, at + 1500)] == [400, 200]
    assert total(server, "n_total") == 2


def test_a_standby_does_not_keep_a_delta_for_ever_that_only_it_sends(server):
    at = now() - 16 * MINUTE
    assert delta(server, 1, "shared", at - 1000, at) == 200
    assert delta(server, 2, "own", at - 1000, at) == 400
    assert metric(server, "pharos_ha_expired_deltas_total") == 1


def test_an_exporter_that_is_ahead_costs_other_series_no_late_samples(server):
    """A failover dropped the samples that were out of order, until half a timeout after the election."""
    at = now()
    assert server.write(compressed(sample(1, "up", at), sample(1, "ahead", at + 5 * MINUTE)))[0] == 204
    time.sleep(TIMEOUT_MS / 1000)
    newest = compressed(sample(2, "up", at + TIMEOUT_MS - 100), sample(2, "up", at + TIMEOUT_MS))
    eventually("the standby is elected", lambda: server.write(newest)[0] == 204, 10)
    assert server.write(compressed(sample(2, "up", at + TIMEOUT_MS - 200)))[0] == 204
    assert [ts - at for ts, _ in stored(server, "up")] == [0, TIMEOUT_MS - 200, TIMEOUT_MS - 100, TIMEOUT_MS]


def test_a_failover_does_not_drop_a_series_that_trails_by_hours(server):
    """It could not continue in order, and was taken for a duplicate until its timestamps had passed the failover."""
    limits = f"default: {{accept_ha_samples: true, ha_tracker_failover_timeout: {TIMEOUT_MS}ms, out_of_order_time_window: 1d}}"
    assert server.ask("PUT", "/api/v1/config/documents/limits.yml?expected=1", limits.encode())[0] == 200
    assert server.write(compressed(sample(1, "up", now())))[0] == 204
    eventually("the standby is elected", lambda: server.write(compressed(sample(2, "up", now())))[0] == 204, 10)
    time.sleep(TIMEOUT_MS / 2000)
    at = now()
    assert server.write(compressed(sample(2, "up", at), sample(2, "behind", at - 90 * MINUTE)))[0] == 204
    assert total(server, "count_over_time(behind[2h])") == 1
