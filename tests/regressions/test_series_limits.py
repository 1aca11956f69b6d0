"""A series limit stops the metric that grows and only that, and the team is told what it is."""

import json
import time
from datetime import datetime

import pytest
from alerts import Receiver, config, serving
from nodes import cluster, log_of
from samples import ADMIN, MINUTE, compressed, now, output, push_document, series, url
from servers import WRITE_HEADERS, Server, eventually
from test_mimir import LOOSE, Tenant

MIMIR = "--web.enable-mimir-api"
REFUSED = "PharosTenantSeriesRefused"


def push(server: Server, tenant: str, *encoded: bytes) -> tuple[int, str]:
    """Retries as a sender does, and returns the final response."""
    headers = {**WRITE_HEADERS, "X-Scope-OrgID": tenant}
    responses: list[tuple[int, bytes]] = []

    def is_final() -> bool:
        responses.append(server.ask("POST", "/api/v1/write", compressed(*encoded), headers))
        return responses[-1][0] != 503

    eventually("a final response", is_final, 60)
    return responses[-1][0], responses[-1][1].decode()


def set_limit(nodes: list[Server], limit: int, *tenants: str) -> None:
    limits = {"default": LOOSE, "tenants": {name: {"max_global_series_per_user": limit} for name in tenants}}
    push_document(nodes[0], "limits.yml", json.dumps(limits))
    eventually("the limits apply", lambda: all("using the limits" in log_of(node) for node in nodes), 30)


def pod(job: str, name: str) -> bytes:
    """Encodes a scrape with 50 series, most of which belong to one metric."""
    labels = {"job": job, "instance": name, "pod": name, "uid": name}
    requests = [series("requests_total", [now()], 1.0, b"", handler=f"/{number}", **labels) for number in range(48)]
    return b"".join([*requests, *(series(metric, [now()], 1.0, b"", **labels) for metric in ("up", "memory_bytes"))])


def users(numbers: range) -> bytes:
    return b"".join(series("requests_total", [now()], job="shop", instance=f"old-{it % 4}", user_id=str(it)) for it in numbers)


def values(tenant: Tenant, expression: str) -> list[float]:
    return [float(element["value"][1]) for element in tenant.data("query", query=expression)["result"]]


def test_an_explosion_is_stopped_and_named_and_a_rollout_blames_no_metric(group, pharos):
    """Release 0.3.0 let the explosion fill the limit, refused the new targets, and told the team nothing."""
    nodes = cluster(group, pharos, 3, "--cluster.partitions=6", MIMIR)
    set_limit(nodes, 2000, "exploding", "rolling")
    exploding = Tenant(nodes[0], "exploding")
    rolling = Tenant(nodes[0], "rolling")

    with serving(Receiver()) as of_exploding, serving(Receiver()) as of_rolling:
        for tenant, hook in [(exploding, of_exploding), (rolling, of_rolling)]:
            assert tenant.ask("POST", "/api/v1/alerts", {"alertmanager_config": config("webhook", {"url": hook.url})})[0] == 201
            assert push(nodes[0], tenant.name, *(pod("shop", f"old-{number}") for number in range(24)))[0] == 204
        exploding.upload("g", query_offset="0s", rules=[{"alert": "Down", "expr": "up == 0"}])

        began = time.time()
        responses = [push(nodes[step % 3], "exploding", users(range(step * 100, step * 100 + 100))) for step in range(15)]
        assert [status for status, _ in responses] == [204] * 6 + [400] * 9
        assert 'label "user_id" of metric "requests_total" in job "shop"' in responses[-1][1]

        # One of the new targets belongs to the same job, and both have the same metric.
        assert push(nodes[1], "exploding", users(range(2000, 2100)), pod("blog", "healthy"), pod("shop", "healthy"))[0] == 400
        assert push(nodes[2], "exploding", series("up", [now()], 0.0, instance="dead")) == (204, "")
        assert values(exploding, 'count({instance="healthy"})') == [100]
        assert of_exploding.wait_until_notified("Down", "firing")["labels"]["instance"] == "dead"

        alert = of_exploding.wait_until_notified(REFUSED, "firing")
        assert time.time() - began < 120
        named = {"tenant": "exploding", "metric": "requests_total", "label": "user_id", "job": "shop"}
        assert alert["labels"] == {"alertname": REFUSED, "severity": "warning", **named}
        since = datetime.fromisoformat(alert["annotations"]["summary"].rpartition("since ")[2].rstrip("."))
        assert began - 60 < since.timestamp() < time.time()

        # The new pods start while all old ones still run, for which the limit is too small.
        statuses = [push(nodes[number % 3], "rolling", pod("shop", f"new-{number}"))[0] for number in range(24)]
        assert statuses == [204] * 16 + [400] * 8
        of_rolling.wait_until_notified(REFUSED, "firing")
        assert not any("metric" in alert["labels"] for alert in of_rolling.notified(REFUSED, "firing"))


def test_a_restart_does_not_revive_series_that_have_ended(group, pharos):
    """Release 0.3.0 counted them for another five minutes."""
    server = group.pharos(pharos, ADMIN).ready()
    set_limit([server], 500, "a")
    start = now() - 2 * MINUTE
    for at in (start, start + 1000, start + 2000):
        assert push(server, "a", *(series("ended", [at], instance=str(number)) for number in range(500)))[0] == 204
    assert push(server, "a", series("new", [now()]))[0] == 400, "a sender that lags is not silent"

    server.kill()
    server.start()
    eventually("the limits apply", lambda: log_of(server).count("using the limits") == 2, 60)
    assert push(server.ready(), "a", series("new", [now()])) == (204, "")


@pytest.mark.long
def test_only_a_live_tenant_with_a_limit_gets_usage_series(group, pharos):
    """Release 0.3.0 stored none, and had no forecast."""
    server = group.pharos(pharos, ADMIN, MIMIR).ready()
    set_limit([server], 1000, "growing", "abandoned")
    growing = Tenant(server, "growing")
    assert push(server, "unlimited", series("m", [now()]))[0] == 204
    assert push(server, "abandoned", series("m", [now() - 30 * MINUTE]))[0] == 204

    def is_stored(count: int) -> bool:
        time.sleep(1)
        assert push(server, "growing", *(series("m", [now()], instance=str(number)) for number in range(count)))[0] == 204
        return values(growing, 'pharos_usage{quantity="series"}') == [count]

    for count in (100, 200):
        eventually("the usage is stored", lambda: is_stored(count), 150)
    assert values(growing, 'pharos_usage{quantity="series_limit"}') == [1000]
    assert values(growing, 'pharos_usage{quantity="metric_series", metric="m"}') == [200]
    assert [values(Tenant(server, name), "pharos_usage") for name in ("unlimited", "abandoned")] == [[], []]

    [row] = [line.split() for line in output(pharos, "tenant", "list", f"--url={url(server)}").splitlines() if "growing" in line]
    assert row[2:5] == ["200", "of", "1000"] and row[-1] == "1h" and 140_000 < int(row[-2]) < 150_000
