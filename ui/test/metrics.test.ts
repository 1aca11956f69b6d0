import assert from "node:assert/strict";
import { test } from "node:test";
import { unitOf, withUnit } from "../src/lib/units";
import { sparkline } from "../src/metrics/metric_tile";
import { gridOf } from "../src/chart/data";
import { matcherText } from "../src/alerts/matchers";
import { matchOf } from "../src/history/api";
import { parseFilter } from "../src/lib/filter";
import { overviewQuery } from "../src/metrics/overview_query";
import { byPrefix } from "../src/metrics/prefixes";
import { searchMetrics } from "../src/metrics/search";
import { suggestions } from "../src/metrics/suggestions";

test("the largest exporters come first, and the monitoring's own metrics last", () => {
  assert.deepEqual(byPrefix(["alertmanager_a", "alertmanager_b", "http.server", "node:a", "node_b", "up"]), [
    ["node", ["node:a", "node_b"]], ["http", ["http.server"]], ["up", ["up"]], ["alertmanager", ["alertmanager_a", "alertmanager_b"]],
  ]);
});

test("a unit follows from the names of the metrics", () => {
  const cases = {
    'a_bytes{path="/"} - b_bytes offset 5m > 1e9': "bytes",
    "sum by (job) (rate(a_bytes_total[5m]))": "bytes/s",
    "histogram_quantile(0.99, sum by (le) (rate(a_seconds_bucket[5m])))": "seconds",
    "sum(rate(a_seconds_count[5m])) by (job)": "/s",
    "max_over_time(a_ratio[1h])": "ratio",
  };
  for (const [expr, unit] of Object.entries(cases)) assert.equal(unitOf(expr), unit, expr);
});

test("an expression whose unit is not certain has none", () => {
  for (const expr of ["up", "1", "a_bytes / b_bytes", "a_bytes * 8", "count(a_bytes)", "a_bytes > bool 1", "a_bytes + b", "up and rate(a[5m])", "rate(cpu_seconds_total[5m])", "start_time_seconds", "a_bytes_bucket"]) {
    assert.equal(unitOf(expr), undefined, expr);
  }
});

test("values are formatted in their unit", () => {
  assert.deepEqual([withUnit(62_148_079_616, "bytes"), withUnit(-1536, "bytes/s"), withUnit(0.25, "seconds"), withUnit(0, "seconds"), withUnit(0.5, "ratio"), withUnit(1500, undefined)],
    ["57.88 GiB", "-1.5 KiB/s", "250 ms", "0 s", "50%", "1.5k"]);
});

test("the graph of a metric depends on its type, the filter and the breakdown", () => {
  const matchers = [{ name: "job", value: "api", isRegex: false }];
  const expr = (name: string, type: string, view = {}) => overviewQuery({ name, type }, { matchers: [], range: 3600, ...view }).expr;
  assert.equal(expr("a_total", "", { matchers, by: "code" }), 'sum by (code) (rate(a_total{job="api"}[5m]))');
  assert.equal(expr("a_total", "counter", { range: 86_400 }), "sum(rate(a_total[15m]))");
  assert.equal(expr("a_bucket", "histogram", { by: "job" }), "histogram_quantile(0.99, sum by (job, le) (rate(a_bucket[5m])))");
  assert.equal(expr("open_count", "gauge"), "avg(open_count)");
  assert.equal(expr("a.b", "", { by: "c.d" }), 'avg by ("c.d") ({__name__="a.b"})');
});

test("a small graph leaves a gap where there are no values", () => {
  assert.equal(sparkline(Float64Array.of(0, 2, Number.NaN, Number.NaN, 1)), "M0.0 100.0h0L25.0 0.0M100.0 50.0h0");
});

test("the graph of a metric does not count as a use of it", () => {
  assert.equal(overviewQuery({ name: "a", type: "gauge" }, { matchers: [], range: 3600 }).query, 'avg({__name__=~"(?:a)", __ignore_usage__=""})');
});

test("a graph follows the steps that a view has moved", () => {
  const startOf = (at: number) => gridOf({ start: 107.5, end: 407.5, step: 60 }, [{ metric: {}, values: [[at, "1"]] }]).start;
  assert.deepEqual([167.5, 120].map(startOf), [107.5, 60]);
});

test("filters and suggestions quote the names that need it", () => {
  for (const name of ["service.name", "größe", "a b"]) {
    const matcher = { name, value: "x", isRegex: false, isEqual: true };
    assert.equal(matcherText(matcher), `"${name}"="x"`);
    assert.deepEqual(parseFilter(matcherText(matcher)).matchers, [matcher]);
  }
  assert.equal(matchOf("service.name=x größe=y"), '{"service.name"="x", "größe"="y"}');
  assert.equal(suggestions("http.requests", "counter")[0]?.panel.expr, 'rate({__name__="http.requests"}[5m])');
});

test("a search takes several words and help texts, and lists matches in the name first", () => {
  const names = ["cart_errors_total", "r_e_q_u_e_s_t_s", "shop_checkout_requests_total", "requests", "up"];
  const metadata = { cart_errors: [{ type: "counter", unit: "", help: "Failed Requests at the checkout." }] };
  assert.deepEqual(searchMetrics(names, metadata, "requests  checkout"), ["shop_checkout_requests_total", "cart_errors_total"]);
  assert.deepEqual(searchMetrics(names, metadata, "requests"), ["requests", "shop_checkout_requests_total", "cart_errors_total", "r_e_q_u_e_s_t_s"]);
  assert.deepEqual(searchMetrics(names, metadata, "cart failed"), ["cart_errors_total"]);
});
