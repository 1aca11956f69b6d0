"""Compares queries over downsampled data with a Prometheus that has the raw samples.

The release gave no result for ranges below a window, or one from only the series that began, ended or were reset.
"""

import math
import re
from pathlib import Path

import pytest
from old_history import Target, at, await_resolutions, graph, send, start_pharos, start_prometheus, steady, wavy
from samples import HOUR, MINUTE, output, url
from servers import servers
from test_replays import post, rule_file
from test_views import data, define
from thanos_blocks import write_block

# One worker runs these tests, so that the history is made only once.
pytestmark = pytest.mark.xdist_group("estimates")

# Hourly data is left until hour 6, and 5-minute data until hour 8.
HOURS = 10
TARGETS = [
    Target("often", 15_000, [(0, HOURS)]),
    Target("restarts", 30_000, [(0, HOURS)], restarts=[2.67, 4.21, 4.63, 6.9]),
    Target("ends", 60_000, [(0, 3.35)]),
    Target("begins", 20_000, [(3.38, 8.7)]),
    Target("vanishes", 30_000, [(0.55, 4.87)], has_markers=False),
    Target("brief", 15_000, [(1.21, 1.72)]),
    Target("returns", 60_000, [(0, 1.3), (3.72, 6.4), (7.22, HOURS)]),
]
# Without a counter's suffix, a series that falls this often is stored as a gauge.
UNNAMED = 'unnamed{instance!="restarts"}'
UNALIGNED = 7 * MINUTE
ESTIMATES = "the values within its windows are estimates"
# Prometheus 2.42 lacks these, and only Pharos has the last one.
NEWER_FUNCTIONS = {"double_exponential_smoothing", "first_over_time", "mad_over_time", "integral"}
NEWER_FUNCTIONS |= {f"ts_of_{it}_over_time" for it in ("first", "last", "min", "max")}


def bursty(seconds, started):
    """A counter that rises by one a second, and by 100 more for ten minutes."""
    return round(seconds - started + 100 * min(max(seconds - max(started, 1.4 * 3600), 0), 600) * (started < 1.4 * 3600), 3)


def floats():
    kinds = {"steady_total": steady(2), "bursty_total": bursty, "unnamed": steady(3), "load": wavy, "up": lambda *_: 1}
    return [target.series(metric, value_at) for target in TARGETS for metric, value_at in kinds.items()]


class Pair:
    def __init__(self, prometheus, pharos):
        self.prometheus = prometheus
        self.pharos = pharos

    def raw(self, expression, step=UNALIGNED):
        points, errors = graph(self.prometheus, expression, 0, HOURS, step)
        assert points or expression.partition("(")[0] in NEWER_FUNCTIONS, (expression, errors)
        return points

    def found(self, expression, step=UNALIGNED):
        points, warnings = graph(self.pharos, expression, 0, HOURS, step)
        assert points is not None, warnings
        return points

    def assert_near(self, expression, step=UNALIGNED, **tolerance):
        expected = self.raw(expression, step)
        if expected is not None:
            found = self.found(expression, step)
            assert sorted(found.keys() ^ expected.keys()) == [], expression
            assert {key: (found[key], it) for key, it in expected.items() if found[key] != pytest.approx(it, **tolerance)} == {}, expression


@pytest.fixture(scope="module")
def pair(pharos):
    with servers() as group:
        both = Pair(start_prometheus(group), start_pharos(group, pharos, "10m", "100h", "102h"))
        send([both.prometheus, both.pharos], floats() + [target.series("native", steady(20), is_native=True) for target in TARGETS])
        await_resolutions(both.pharos, 108.1, {1: "1h", 5: "1h", 7: "5m", 9: None})
        yield both


def functions(row):
    """Returns the functions of a row in the manual's table."""
    manual = (Path(__file__).parents[2] / "docs/manual/storage.md").read_text()
    (line,) = [line for line in manual.splitlines() if line.startswith(f"| {row}")]
    return [name for name in re.findall(r"`(\w+)`", line.split("|")[2]) if name not in ("timestamp", "anchored", "smoothed")]


def call(function, selector):
    before, after = {"quantile_over_time": ("0.5, ", ""), "predict_linear": ("", ", 60"), "double_exponential_smoothing": ("", ", 0.5, 0.5")}.get(
        function, ("", "")
    )
    return f"{function}({before}{selector}{after})"


def test_the_results_that_the_manual_calls_exact_are_exact(pair):
    queries = ["histogram_count(native)", "count_over_time(native[2h])"]
    for metric in ("bursty_total", "load"):
        queries += [metric, f"timestamp({metric})"]
        queries += [f"{function}({metric}[37m])" for function in functions("exact |")]
        queries += [f"{function}({metric}[{length}])" for function in functions("exact where") + functions("near") for length in ("1h", "3h")]
    for metric in ("bursty_total", UNNAMED):
        queries += [f"{function}({metric}[{length}])" for function in functions("exact for counters") for length in ("1h", "2h15s")]

    for expression in queries:
        pair.assert_near(expression, HOUR, rel=1e-12)
        assert ESTIMATES not in str(graph(pair.pharos, expression, 0, HOURS, HOUR)[1]), expression


@pytest.mark.parametrize("length", ["4m", "30m15s", "1h", "150m"])
def test_steady_series_give_the_raw_results_at_any_range(pair, length):
    for function in ("rate", "increase", "delta"):
        pair.assert_near(f"{function}(steady_total[{length}])", rel=1e-3)
    for function in ("rate", "increase"):
        pair.assert_near(f"{function}({UNNAMED}[{length}])", rel=1e-3)
        # Prometheus 2.42 extrapolates a histogram below zero.
        pair.assert_near(f"histogram_count({function}(native[{length}]))", rel=0.1 if length == "4m" else 0.02)
    for function in ("count_over_time", "sum_over_time", "avg_over_time", "min_over_time", "max_over_time", "present_over_time"):
        pair.assert_near(f"{function}(up[{length}])", rel=1e-12)
    pair.assert_near(f"count_over_time(native[{length}])", rel=1e-12)
    for function in ("first_over_time", "last_over_time"):
        pair.assert_near(f"{function}(steady_total[{length}])", abs=1)
    for function in ("ts_of_first_over_time", "ts_of_last_over_time"):
        pair.assert_near(f"{function}(load[{length}])", abs=0.02)
    assert ESTIMATES in str(graph(pair.pharos, f"rate(steady_total[{length}])", 0, HOURS, UNALIGNED)[1])


def test_irate_is_estimated_as_rate_only_where_raw_samples_have_expired(pair):
    rates = pair.found("rate(bursty_total[10m])")
    expected = {key: rates[key] if key[1] <= 8 * 60 else value for key, value in pair.raw("irate(bursty_total[10m])").items()}
    assert pair.found("irate(bursty_total[10m])") == pytest.approx(expected)

    # Prometheus 2.42 has no `irate` of histograms.
    rates, instant_rates = (graph(pair.pharos, f"histogram_count({it}(native[10m]))", 0, 8, UNALIGNED)[0] for it in ("rate", "irate"))
    assert rates and instant_rates == rates


def test_selectors_miss_no_point_and_counters_rise_between_windows(pair):
    pair.assert_near("up", MINUTE, abs=0)
    pair.assert_near("load", MINUTE, rel=1)
    pair.assert_near("timestamp(load)", MINUTE, abs=0.02)
    pair.assert_near("steady_total", MINUTE, abs=1)
    pair.assert_near("histogram_count(native)", MINUTE, abs=2)
    for metric in ("steady_total", "unnamed"):
        pair.assert_near(f'rate(sum({metric}{{instance="often"}})[10m:1m] offset 30s)', rel=0.01)


def test_a_burst_or_an_extreme_is_off_by_at_most_one_window_at_each_end(pair):
    def widened(function, metric):
        return pair.raw(f"{function}({metric}[140m] offset -1h)")

    lowest = widened("min_over_time", "load")
    highest = widened("max_over_time", "load")
    for function in ("min_over_time", "max_over_time", "avg_over_time", "last_over_time"):
        found = pair.found(f"{function}(load[20m])")
        assert found.keys() == pair.raw(f"{function}(load[20m])").keys()
        values = {(re.sub("^load ", "", labels), minute): value for (labels, minute), value in found.items()}
        assert all(lowest[key] <= value <= highest[key] for key, value in values.items()), function

    most = widened("increase", "bursty_total")
    assert all(value <= most[key] * 1.01 for key, value in pair.found("increase(bursty_total[20m])").items())
    whole = [sum(of("increase(bursty_total[20m])", 20 * MINUTE).values()) for of in (pair.found, pair.raw)]
    assert whole[0] == pytest.approx(whole[1], rel=0.02)


def test_a_function_without_an_estimate_gives_no_result_and_a_warning(pair):
    queries = [call(function, "load[2h]") for function in functions("needs all samples")]
    for expression in [*queries, "histogram_count(sum_over_time(native[2h]))", "histogram_count(avg_over_time(native[10m]))"]:
        points, warnings = graph(pair.pharos, expression, 1, 7, UNALIGNED)
        assert points == {} and "cannot serve this query" in str(warnings), expression


def test_a_step_has_the_same_result_in_every_query(pair):
    for expression in ("rate(bursty_total[10m])", "count_over_time(native[70m])", "max_over_time(load[5m])", "steady_total"):
        together = pair.found(expression, 30 * MINUTE)
        apart = {}
        for step in range(2 * HOURS + 1):
            apart |= graph(pair.pharos, expression, step / 2, step / 2, MINUTE)[0]
        assert together == apart, expression


def test_a_backtest_reads_estimates(pair):
    rules = rule_file(
        "g",
        {"record": "recorded", "expr": 'sum(rate(steady_total{instance="often"}[5m]))'},
        {"alert": "Direct", "expr": 'rate(steady_total{instance="often"}[5m]) > 1.9'},
        {"alert": "Joined", "expr": 'recorded / sum(rate(unnamed{instance="often"}[5m])) > 0.6'},
        {"alert": "Stalled", "expr": "(sum(rate(steady_total[5m])) or vector(0)) < 1.9"},
    )
    report = post(pair.pharos, "backtest", rules=rules, start=at(1) / 1000, end=at(3) / 1000)
    assert ESTIMATES in str(report["warnings"])
    assert sorted(alert["labels"]["alertname"] for alert in report["alerts"]) == ["Direct", "Joined"]


def test_a_view_reads_estimates(pair):
    define(pair.pharos, eu={"tenant": "anonymous"}, us={"urls": [url(pair.pharos)]})
    result = data(pair.pharos, "query", query='sum(rate(steady_total{instance="often"}[5m]))', time=at(2.5) / 1000)["result"]
    assert [float(one["value"][1]) for one in result] == [pytest.approx(4, rel=1e-3)]


def test_imported_blocks_of_thanos_give_estimates_too(pair, group, pharos, tmp_path):
    samples = {f"{one.labels['__name__']} instance={one.labels['instance']} job=j": one.samples for one in floats()}
    for first, end, resolution in [(0, 6, HOUR), (6, 8, 5 * MINUTE), (8, HOURS + 1, 0)]:
        write_block(tmp_path, samples, (at(first), at(end)), {}, resolution)
    imported = Pair(pair.prometheus, start_pharos(group, pharos, "10m", "100y", "100y"))
    output(pharos, "import", tmp_path, f"--url={url(imported.pharos)}")

    for function in ("rate", "irate"):
        imported.assert_near(f'{function}(steady_total{{instance=~"often|begins"}}[5m])', rel=0.1)
    # The 17 samples after a return are spread over their hour, which leaves some ranges of five minutes with only one.
    rates = ('rate(steady_total{instance!="returns"}[5m])', "rate(steady_total[10m])")
    for expression in ("up", "load", *rates, "avg_over_time(steady_total[5m])", "count_over_time(load[5m])"):
        assert sorted(imported.raw(expression).keys() - imported.found(expression).keys()) == [], expression
    for expression in ("rate(bursty_total[10m])", "irate(steady_total[10m])", "count_over_time(steady_total[10m])", "sum_over_time(load[10m])"):
        found, raw = (math.fsum(of(expression, 10 * MINUTE).values()) for of in (imported.found, imported.raw))
        assert found == pytest.approx(raw, rel=0.03), expression
