import assert from "node:assert/strict";
import { test } from "node:test";
import { onlySeries, seriesLabels } from "../src/alerts/series_of_alert";
import { requestOf } from "../src/backtest/api";
import { thresholdOf } from "../src/editor/threshold";

function split(expr: string) {
  const found = thresholdOf(expr);
  return found && [found.series, found.operator, found.value, expr.slice(found.from, found.to)];
}

test("the threshold is the constant that the alert's series are compared with", () => {
  assert.deepEqual(split("a / b > 0.8"), ["a / b", ">", 0.8, "0.8"]);
  assert.deepEqual(split("(up == 0)"), ["up", "==", 0, "0"]);
  assert.deepEqual(split("5 <= a"), ["a", ">=", 5, "5"]);
  assert.deepEqual(split("a < -(2 * 1024) and on (job) b > 1 unless c"), ["a", "<", -2048, "-(2 * 1024)"]);
  assert.deepEqual(split("time() - a # age\n > 5m"), ["time() - a", ">", 300, "5m"]);
  assert.deepEqual(split("a > 1e9"), ["a", ">", 1e9, "1e9"]);
});

test("other expressions have no threshold", () => {
  for (const expr of ["", "vector(1)", "a > b", "a > bool 1", "a > 1 or b > 2", "sum(a > 1)", "a + 1", "a >"]) assert.equal(split(expr), undefined, expr);
});

test("the series of an alert is selected by the labels that its rule did not set", () => {
  const labels = seriesLabels({ alertname: "Down", severity: "page", "a.b": "$1" }, { labels: { severity: "page" } });
  assert.equal(onlySeries(labels), ' and on ("a.b") label_replace(vector(1), "a.b", "$$1", "", "")');
  assert.equal(onlySeries({}), "");
});

test("a loaded rule is backtested in its group, also when it is changed", () => {
  const loaded = { expr: "a > 1", for: "5m" };
  const named = { file: "f", group: "g", rule: "R", since: "7d" };
  assert.deepEqual(requestOf({ ...loaded, ...named }, loaded), named);
  assert.deepEqual(requestOf({ ...named, expr: "" }, {}), named);
  assert.deepEqual(requestOf({ ...loaded, ...named, expr: "a > 2" }, loaded), { ...named, expr: "a > 2" });
  assert.deepEqual(requestOf({ ...loaded, ...named, for: "" }, loaded), { ...named, for: "0s" });
  assert.equal(requestOf({ expr: "" }, {}), undefined);
});
