"""An OTLP delta that gets 200 is counted once."""

import json

import pytest
from samples import now, total

NANOSECONDS = 1_000_000
KINDS = {
    "sum": (lambda count: {"asInt": count}, "n_total"),
    "histogram": (lambda count: {"count": count, "sum": count, "bucketCounts": [count, 0], "explicitBounds": [1]}, 'n_bucket{le="1"}'),
    "exponentialHistogram": (lambda count: {"count": count, "sum": count, "positive": {"bucketCounts": [count]}}, "histogram_count(n)"),
}


def export(server, kind, *points, host="a"):
    """Sends pairs of a time in nanoseconds and a count. The series of all hosts have the same labels."""
    data = {"aggregationTemporality": 1, "dataPoints": [{"timeUnixNano": str(at), **KINDS[kind][0](count)} for at, count in points]}
    metric = {"name": "n", kind: data | ({"isMonotonic": True} if kind == "sum" else {})}
    resource = {"attributes": [{"key": "host.name", "value": {"stringValue": host}}]}
    body = json.dumps({"resourceMetrics": [{"resource": resource, "scopeMetrics": [{"metrics": [metric]}]}]})
    return server.ask("POST", "/api/v1/otlp/v1/metrics", body.encode(), {"Content-Type": "application/json"})[0]


def start(group, pharos):
    return group.pharos(pharos, "--web.enable-otlp-receiver").ready(), (now() - 60_000) * NANOSECONDS


@pytest.mark.parametrize("kind", KINDS)
def test_deltas_of_one_millisecond_and_late_ones_are_counted_once(group, pharos, kind):
    """The release took the second delta of a millisecond for a retry, and refused late ones."""
    server, first = start(group, pharos)
    second = 1000 * NANOSECONDS
    points = [(first, 1), (first + second, 20), (first + second + 600_000, 300), (first + 2 * second, 4000)]
    assert [export(server, kind, point) for point in points] == [200] * 4
    assert total(server, KINDS[kind][1]) == 4321

    points.append((first + second // 2, 50_000))
    # The first restart replays the WAL, and the second loads a checkpoint.
    for stop in (server.kill, lambda: (server.process.terminate(), server.process.wait())):
        assert [export(server, kind, point) for point in reversed(points)] == [200] * 5
        stop()
        server.start()
        assert export(server.ready(), kind, *points) == 200
        assert total(server, KINDS[kind][1]) == 54_321


def test_equal_deltas_of_one_request_or_of_two_hosts_are_no_retries(group, pharos):
    """The release counted one of them."""
    server, at = start(group, pharos)
    for _ in range(2):
        assert export(server, "sum", (at, 1), (at, 1), (at, 1)) == 200
        assert export(server, "sum", (at, 1), host="b") == 200
        assert total(server, "n_total") == 4


def test_a_delta_that_may_be_a_retry_gets_an_error(group, pharos):
    """The release responded with 200 and did not count it."""
    server, first = start(group, pharos)
    assert export(server, "sum", *((first + step * NANOSECONDS, 1) for step in range(2000))) == 200
    assert export(server, "sum", (first + 1, 7)) == 400
    assert total(server, "n_total") == 2000
