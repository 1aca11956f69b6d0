"""Faults that Prometheus has corrected since 3.14, and that no test of a single crate covers."""

import json

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from samples import HOUR, ONE_PARTITION, now, query, series, total, write
from servers import eventually, servers
from wire import delimited, field

PROTOBUF = "application/vnd.google.protobuf; proto=io.prometheus.client.MetricFamily; encoding=delimited"


@pytest.fixture(scope="module")
def server(pharos):
    with servers() as group:
        yield group.pharos(pharos, ONE_PARTITION, "--enable-feature=promql-experimental-functions").ready()


def test_unusual_native_histograms_are_scraped(group, pharos, mock):
    """The release failed the scrape of a float histogram whose counts are all zero, such as a federated rate."""
    span = field(12, field(2, 1))
    families = {
        "idle": [span + field(14, 0.0)],
        "zeros": [field(4, 2.0) + field(8, 2.0)],
        "mixed": [field(1, 3) + span + field(13, 6), field(1, 4) + field(3, field(1, 4) + field(2, 1.0))],
    }
    body = b""
    for name, histograms in families.items():
        metrics = (field(4, field(1, field(1, "n") + field(2, str(at))) + field(7, one)) for at, one in enumerate(histograms))
        body += delimited(field(1, name) + field(3, 4) + b"".join(metrics))

    target = mock(lambda _: Response(200, body, {"Content-Type": PROTOBUF}))
    job = {"job_name": "j", "scrape_interval": "1s", "scrape_native_histograms": True, "static_configs": [{"targets": [target.address]}]}
    server = group.pharos(pharos, ONE_PARTITION, config=json.dumps({"scrape_configs": [job]})).ready()
    eventually("the target is scraped", lambda: query(server, "up"), 30)
    assert total(server, "up") == 1
    counts = [query(server, text)[0]["value"][1] for text in [*(f"histogram_count({name})" for name in families), "mixed_count"]]
    assert counts == ["0", "2", "3", "4"]


def test_odd_otlp_points_cost_no_other_data(server):
    def push(at: int, *exemplar_times: int) -> None:
        exemplars = [{"timeUnixNano": ms * 10**6, "asDouble": 1, "spanId": "01" * 8} for ms in exemplar_times]
        point = {"timeUnixNano": at * 10**6, "count": 2, "explicitBounds": [1, "Infinity"], "bucketCounts": [1, 1, 0], "exemplars": exemplars}
        metrics = [{"name": "empty", "gauge": {}}, {"name": "size", "histogram": {"aggregationTemporality": 2, "dataPoints": [point]}}]
        request = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
        assert server.ask("POST", "/api/v1/otlp/v1/metrics", request, {"Content-Type": "application/json"})[0] == 200

    at = now()
    push(at - 1, at + HOUR)
    push(at, at, at - 5)
    assert sorted((it["metric"]["le"], it["value"][1]) for it in query(server, "size_bucket", at)) == [("+Inf", "2"), ("1", "1")]
    [found] = server.data("/api/v1/query_exemplars", query="size_bucket", start=0, end=at / 1000)
    assert [round(1000 * it["timestamp"]) for it in found["exemplars"]] == [at - 5, at]


@pytest.mark.parametrize("text", ["x[range():1s]", "x[5m:(1s + 2s)]", "x[(5m)]", "(-1) ^ 2"])
def test_formatting_keeps_the_meaning(server, text):
    assert server.data("/api/v1/format_query", query=text) == text


@pytest.mark.parametrize(
    "parameters", ["query=1&timeout=1e19", "query=1&lookback_delta=9223372036.854775807", "query=x@start()[5m]", "query=x+offset+(1m*2)[5m]"]
)
def test_overflows_and_misplaced_modifiers_are_refused(server, parameters):
    assert server.ask("GET", f"/api/v1/query?{parameters}")[0] == 400


def test_extreme_values_and_times(server):
    assert total(server, "rad(vector(1e308))") == pytest.approx(1.7453292519943295e306)
    assert total(server, "ts_of_last_over_time(vector(1)[5m:1m] @ -1000)") == -1020


def test_a_group_beside_a_literal_matches_nothing_longer(server):
    write(server, series("piped", [now()], text="a|foobar|b"), series("piped", [now()], text="a|foo|b"))
    assert [it["metric"]["text"] for it in query(server, "piped{text=~`.*\\|(foo)\\|.*`}")] == ["a|foo|b"]


def test_the_query_of_an_old_link_cannot_change_where_it_leads(server):
    assert server.exchange("GET", "/graph?/../../elsewhere", b"", {})[1]["location"] == "/query?/../../elsewhere"
