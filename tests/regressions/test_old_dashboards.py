"""Dashboards and SLO rules over months, of which only hourly data is left. A Prometheus with the raw samples is the reference.

`PHAROS_KUBE_PROMETHEUS` names the folder of the manifests of kube-prometheus.
"""

import json
import os
import re
from pathlib import Path

import pytest
from old_history import Target, await_resolutions, graph, send, start_pharos, start_prometheus, steady, wavy
from samples import HOUR, MINUTE

pytestmark = pytest.mark.long

SELECTOR = re.compile(r'([a-zA-Z_][\w:]*)\{(?:[^}"]|"[^"]*")*\}(\[)?')


def pods(days, lifetime_hours, interval):
    """Returns pods that follow each other. Each restarts once."""
    starts = [number * (lifetime_hours + 0.37) for number in range(int(days * 24 / lifetime_hours) + 1)]
    lives = [(start, min(start + lifetime_hours + 0.35, days * 24)) for start in starts if start < days * 24 - 1]
    return [Target(f"{lifetime_hours}-{number}", interval, [life], [life[0] + lifetime_hours * 0.43]) for number, life in enumerate(lives)]


def series_of(pod, size):
    labels = {"cluster": "c", "namespace": "n", "pod": pod.name, "container": "c", "node": pod.name, "workload": "w", "workload_type": "t"}
    return [
        pod.series("load", lambda seconds, started: 100 * size + wavy(seconds, started), **labels),
        pod.series("pod_info", lambda *_: 1, **labels),
        pod.series("requests_total", lambda seconds, started: steady(20 * size)(seconds, started) + round(seconds) * 7 % 11, **labels),
        pod.series("seconds_bucket", steady(9.95 * size), le="0.5", **labels),
        pod.series("seconds_bucket", steady(10 * size), le="+Inf", **labels),
    ]


def dashboard_queries():
    """Returns the queries of all panels. To keep the series few, each selector is replaced by one of four metrics."""

    def stand_in(selector):
        name, bracket = selector.groups("")
        is_info = name.endswith(("_info", "_owner", ":relabel"))
        metric = "seconds_bucket" if name.endswith("_bucket") else "requests_total" if bracket else "pod_info" if is_info else "load"
        return metric + bracket

    text = (Path(os.environ["PHAROS_KUBE_PROMETHEUS"]) / "grafana-dashboardDefinitions.yaml").read_text()
    queries = (json.loads(quoted) for quoted in re.findall(r'"expr": ("(?:[^"\\]|\\.)*")', text))
    return sorted({" ".join(SELECTOR.sub(stand_in, re.sub(r"#.*", "", query)).split()) for query in queries})


# Grafana's steps for a panel of about 1,500 pixels. A year is scraped less often, so that the test has fewer samples.
@pytest.mark.parametrize(("days", "step", "interval"), [(7, 10 * MINUTE, 15_000), (30, 30 * MINUTE, 30_000), (365, 6 * HOUR, 4 * MINUTE)])
def test_the_dashboards_of_kube_prometheus_miss_no_point(group, pharos, days, step, interval):
    history = []
    # Each pod has a size of its own, so that `topk` has no ties.
    for size, pod in enumerate(pods(days, days * 2, interval) + pods(days, days * 5, interval), 1):
        history += series_of(pod, size)
    prometheus = start_prometheus(group)
    server = start_pharos(group, pharos, "14d" if days > 30 else "1d", "15d", "15d")
    send([prometheus, server], history)
    await_resolutions(server, (days + 60) * 24, {1: "1h", days * 12: "1h", days * 24 - 1: "1h"}, 900)

    rate_interval = f"{max(step + interval, 4 * interval) // 1000}s"
    compared = points = 0
    missing = {}
    errors = {}
    for query in dashboard_queries():
        query = query.replace("$__rate_interval", rate_interval)
        raw, _ = graph(prometheus, query, 0, days * 24, step)
        if not raw:
            continue
        found, warnings = graph(server, query, 0, days * 24, step)
        assert found is not None, (query, warnings)
        if lacking := sorted(raw.keys() - found.keys()):
            missing[query] = (len(lacking), lacking[:3])
        compared += 1
        points += len(raw)

        if query.startswith("sum") and "rate(" in query and "irate(" not in query and "load" not in query:
            hours = {}
            for (labels, minute), value in raw.items():
                sums = hours.setdefault((labels, (minute - 1) // 60), [0, 0])
                sums[0] += found.get((labels, minute), 0)
                sums[1] += value
            errors[query] = max((abs(estimate / exact - 1), hour) for hour, (estimate, exact) in hours.items() if exact)

    print(f"{compared} queries with {points} points; {len(errors)} sums of rates are off by at most {max(errors.values())[0]:.4%}")
    assert not missing, missing
    assert compared > 50 and max(errors.values())[0] < 0.02, errors


def test_slo_rules_over_weeks_give_the_results_of_prometheus(group, pharos):
    days = 90
    history = []
    for pod in pods(days, 100, 2 * MINUTE):
        history += [pod.series("requests_total", steady(rate), code=code) for code, rate in [("200", 50), ("500", 0.05)]]
        history.append(pod.series("seconds", steady(50), is_native=True))
    ruler = Target("ruler", MINUTE, [(0, days * 24)])
    history.append(ruler.series("slo:sli_error:ratio_rate5m", lambda seconds, started: wavy(seconds, started) / 50_000))
    prometheus = start_prometheus(group)
    server = start_pharos(group, pharos, "1d", "15d", "30d")
    send([prometheus, server], history)
    await_resolutions(server, days * 24, {1: "1h", 55 * 24: "1h", 70 * 24: "5m", 80 * 24: None}, 900)

    for weeks in ("4w", "12w"):
        sloth = f"sum_over_time(slo:sli_error:ratio_rate5m[{weeks}]) / ignoring (sloth_window) count_over_time(slo:sli_error:ratio_rate5m[{weeks}])"
        events = f'sum(rate(requests_total{{code="500"}}[{weeks}])) / sum(rate(requests_total[{weeks}]))'
        pyrra = [f"sum by (code) (increase(requests_total[{weeks}]))", f"histogram_count(sum(increase(seconds[{weeks}])))"]
        for query in [sloth, events, *pyrra]:
            raw, found = (graph(it, query, (days - 2) * 24, days * 24, 197 * MINUTE)[0] for it in (prometheus, server))
            assert raw and found == pytest.approx(raw, rel=0.005), query
            print(f"{query} is off by at most {max(abs(found[key] / value - 1) for key, value in raw.items()):.5%}")
