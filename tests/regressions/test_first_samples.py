"""A scrape creates its series before it sends their samples. The rules for new series still apply to them."""

import json
import time
from collections.abc import Callable

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from nodes import status
from samples import ADMIN, LIFECYCLE, MINUTE, ONE_PARTITION, QUICK_SEALS, compressed, metric, now, output, query, reload, series, total, url, write
from servers import Server, eventually
from test_rollouts import pods

ZEROS = "--enable-feature=created-timestamp-zero-ingestion"
INSTANCES = 32


def target(mock: Callable, lines: Callable[[], str]) -> str:
    """Starts a target with these lines, and returns the configuration that scrapes it."""
    headers = {"Content-Type": "application/openmetrics-text; version=1.0.0"}
    exporter = mock(lambda _: Response(200, f"{lines()}# EOF\n".encode(), headers))
    job = {"job_name": "t", "scrape_interval": "1s", "honor_labels": True, "static_configs": [{"targets": [exporter.address]}]}
    return f"scrape_configs: [{json.dumps(job)}]\n"


def counter(name: str, created: int) -> str:
    """Returns enough instances for each partition to get some. `created` is in seconds."""
    lines = (f'{name}_total{{instance="{n}"}} 5\n{name}_created{{instance="{n}"}} {created}\n' for n in range(INSTANCES))
    return f"# TYPE {name} counter\n" + "".join(lines)


def zeros(server: Server, selector: str) -> list[float]:
    """Returns the times of the zero samples, in seconds."""
    return [at for found in query(server, f"{selector}[40d]") for at, value in found["values"] if value == "0"]


@pytest.mark.parametrize("features", [ZEROS, f"{ZEROS},st-storage"], ids=["zeros", "stored"])
def test_no_zero_is_stored_before_the_start_of_the_era(group, pharos, mock, features):
    began = now() // 1000
    lines = [counter("recent", began - 60), counter("old", began - 30 * 60), counter("ancient", began - 30 * 86400)]
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, ADMIN, LIFECYCLE, features).ready()
    output(pharos, "cluster", "grow", "--partitions=2", "--start=-10m", "--url", url(server))
    assert began - 30 * 60 < status(server)["eras"][0]["from_ms"] / 1000 < began - 60
    reload(server, target(mock, lambda: "".join(lines)))
    eventually("the target is scraped", lambda: len(query(server, "ancient_total")) == INSTANCES)
    assert [zeros(server, f"{name}_total") for name in ("recent", "old", "ancient")] == [[began - 60] * INSTANCES, [], []]

    # The old counters before it must not cost a new one its zero.
    lines.append(counter("later", began - 30))
    eventually("the new counter is scraped", lambda: len(query(server, "later_total")) == INSTANCES)
    assert zeros(server, "later_total") == [began - 30] * INSTANCES


def test_a_released_series_gets_no_zero_behind_its_samples(group, pharos, mock):
    began = now() // 1000
    lines = [counter("requests", began - 1200)]
    config = target(mock, lambda: "".join(lines)) + "storage: {tsdb: {stale_series_compaction_threshold: 0.5}}"
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, ZEROS, config=config).ready()
    eventually("the series exist", lambda: len(query(server, "requests_total")) == INSTANCES)
    lines.clear()
    eventually("the series are released", lambda: metric(server, "prometheus_tsdb_head_series") < INSTANCES)

    lines.append(counter("requests", began - 600))
    eventually("the series are back", lambda: len(query(server, "requests_total")) == INSTANCES)
    assert zeros(server, "requests_total") == [began - 1200] * INSTANCES


def test_an_explosion_of_a_live_target_holds_up_other_new_series_only_briefly(group, pharos, mock):
    """The next samples of the pods are not due for two minutes, which prolongs a hold only if no live series wait."""
    lines = ["live 1\n"]
    server = group.pharos(pharos, "--storage.head.max-memory=2MB", ONE_PARTITION, config=target(mock, lambda: "".join(lines))).ready()
    at = now() - 10 * MINUTE
    for scraped_at in (at, at + 2 * MINUTE):
        write(server, pods(0, scraped_at, count=35))
        # Arrivals are measured in seconds.
        time.sleep(2.2)
    eventually("the target is scraped", lambda: total(server, "live") == 1)

    lines.append("".join(f'requests{{id="{n:032}"}} 1\n' for n in range(4000)))
    eventually("series are refused", lambda: metric(server, "pharos_memory_refused_samples_total") > 0)
    eventually("the hold is over", lambda: server.write(compressed(series("other", [now()])))[0] != 503, 40)
