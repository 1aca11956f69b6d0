"""Targets, histograms and metadata that were lost or misread in a scrape without a sign of it."""

import json

from mocks import Response, as_json, mock_fixture  # noqa: F401
from samples import ONE_PARTITION, query
from servers import Server, eventually


def scraping(**keys: object) -> str:
    return json.dumps({"scrape_configs": [{"job_name": "t", "scrape_interval": "1s", **keys}]})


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
