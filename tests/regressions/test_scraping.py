"""Targets, histograms and metadata that were lost or misread in a scrape without a sign of it."""

import json
from collections.abc import Callable

from mocks import Response, as_json, mock_fixture  # noqa: F401
from samples import ONE_PARTITION, metric, query, total
from servers import Server, eventually

OPENMETRICS = {"Content-Type": "application/openmetrics-text; version=1.0.0"}


def scraping(**keys: object) -> str:
    return json.dumps({"scrape_configs": [{"job_name": "t", "scrape_interval": "1s", **keys}]})


def exposing(mock: Callable, text: str) -> list[dict]:
    """Starts a target with this OpenMetrics body, and returns its `static_configs`."""
    exporter = mock(lambda _: Response(200, f"{text}# EOF\n", OPENMETRICS))
    return [{"targets": [exporter.address]}]


def targets(server: Server) -> list[dict]:
    return server.data("/api/v1/targets")["activeTargets"]


def test_a_discovered_target_with_an_invalid_address_is_down(group, pharos, mock):
    exporter = mock(lambda _: Response(200, "a 1\n", {"Content-Type": "text/plain"}))
    port = exporter.server_port
    # Browsers read the last three as the exporter's address.
    invalid = [f"::1:{port}", "127.0.0.1:91000", f" {exporter.address}", "http://127.0.0.1/", f"127.0.0.01:{port}", f"127.1:{port}", f"{exporter.address}#x"]
    discovery = mock(lambda _: as_json([{"targets": [exporter.address, *invalid]}]))
    server = group.pharos(pharos, ONE_PARTITION, config=scraping(http_sd_configs=[{"url": discovery.url}])).ready()

    expected = {exporter.address: "1"} | dict.fromkeys(invalid, "0")
    eventually("each target has an up", lambda: {it["metric"]["instance"]: it["value"][1] for it in query(server, "up")} == expected, 30)
    errors = {it["labels"]["instance"]: it["lastError"] for it in targets(server)}
    assert all(f'"{address}"' in errors[address] for address in invalid), errors


def test_a_recorded_gauge_histogram_is_federated_as_a_native_one(group, pharos, mock, tmp_path):
    """A tenth of the count is 0.6, and the tenths of the buckets add up to 0.6000000000000001."""
    buckets = "".join(f'size_bucket{{le="{le}"}} {count}\n' for le, count in [(1, 2), (2, 6), ("+Inf", 6)])
    convert = {"scrape_native_histograms": True, "convert_classic_histograms_to_nhcb": True}
    rules = {"groups": [{"name": "g", "interval": "1s", "rules": [{"record": "job:size", "expr": "(size + size - size) / 10"}]}]}
    (rule_file := tmp_path / "rules.yml").write_text(json.dumps(rules))
    config = json.loads(scraping(static_configs=exposing(mock, f"# TYPE size histogram\n{buckets}size_count 6\nsize_sum 9\n"), **convert))
    region = group.pharos(pharos, ONE_PARTITION, config=json.dumps(config | {"rule_files": [str(rule_file)]})).ready()

    federate = {"metrics_path": "/federate", "params": {"match[]": ["job:size"]}, "static_configs": [{"targets": [f"127.0.0.1:{region.port}"]}]}
    server = group.pharos(pharos, ONE_PARTITION, config=scraping(**federate, **convert)).ready()
    eventually("the histogram arrives", lambda: total(server, "histogram_count(job:size)") == 0.2 + 0.4, 30)


def test_a_histogram_that_cannot_be_converted_is_counted(group, pharos, mock):
    target = exposing(mock, '# TYPE size histogram\nsize_bucket{le="+Inf"} 2\nsize_count 3\nsize_sum 9\nother 1\n')
    server = group.pharos(pharos, ONE_PARTITION, config=scraping(static_configs=target, convert_classic_histograms_to_nhcb=True)).ready()
    eventually("the failure is counted", lambda: metric(server, "pharos_target_scrapes_histogram_conversion_failed_total"), 30)
    assert total(server, "other") == 1
    eventually("the failure is logged", lambda: "cannot convert histogram size: count mismatch" in (server.folder / "log").read_text(), 30)


def test_metric_relabeling_sees_the_type_and_renames_the_metadata(group, pharos, mock):
    target = exposing(mock, "# TYPE a gauge\na 1\n# TYPE b info\nb_info 1\n")
    rules = [
        {"source_labels": ["__type__"], "regex": "counter|gauge", "action": "keep"},
        {"source_labels": ["__name__"], "target_label": "__name__", "replacement": "new_$1"},
    ]
    config = scraping(static_configs=target, metric_relabel_configs=rules)
    server = group.pharos(pharos, ONE_PARTITION, "--enable-feature=metadata-relabeling", config=config).ready()
    eventually("the target is scraped", lambda: total(server, "up"), 30)
    assert [it["metric"]["__name__"] for it in query(server, '{__name__=~"new_.*"}')] == ["new_a"]
    assert server.data("/api/v1/metadata") == {"new_a": [{"type": "gauge", "help": "", "unit": ""}]}


def test_an_exemplar_without_a_timestamp_is_stored_once_until_it_changes(group, pharos, mock):
    traces = iter(["a", "a", None, "a", "b", "b"])

    def respond(_):
        """The third scrape fails."""
        if (trace := next(traces, "a")) is None:
            return Response(500)
        return Response(200, f'# TYPE c counter\nc_total 2 # {{trace_id="{trace}"}} 7\n# EOF\n', OPENMETRICS)

    server = group.pharos(pharos, ONE_PARTITION, config=scraping(static_configs=[{"targets": [mock(respond).address]}])).ready()
    eventually("all bodies are stored", lambda: total(server, "count_over_time(c_total[5m])") >= 7, 30)
    [found] = server.data("/api/v1/query_exemplars", query="c_total")
    assert [it["labels"]["trace_id"] for it in found["exemplars"]] == ["a", "b", "a"]
