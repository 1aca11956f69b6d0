import assert from "node:assert/strict";
import { test } from "node:test";
import { seriesColor } from "../src/chart/colors";
import { commonLabels, distinctName, summary } from "../src/chart/legend";
import { readable } from "../src/lib/numbers";
import type { Labels } from "../src/lib/series";

test("a legend omits the labels that all series share, unless there is only one", () => {
  const names = (...all: Labels[]) => all.map((labels) => distinctName(labels, commonLabels(all)));
  const up = { __name__: "up", job: "api" };
  assert.deepEqual(names({ ...up, zone: "a" }, { ...up, zone: "b" }, up), ['{zone="a"}', '{zone="b"}', "{}"]);
  assert.deepEqual(names(up, { ...up, __name__: "down" }), ["up", "down"]);
  assert.deepEqual(names(up), ['up{job="api"}']);
});

test("the last, lowest and highest values skip gaps", () => {
  assert.deepEqual(summary(Float64Array.of(NaN, -1, -7, -3, NaN)), { last: -3, min: -7, max: -1 });
  assert.deepEqual(summary(Float64Array.of(NaN)), { last: NaN, min: NaN, max: NaN });
});

test("all series of a full legend have different colours", () => {
  const colors = Array.from({ length: 100 }, (_, index) => seriesColor(index));
  assert.equal(new Set(colors.filter((color) => /^#[\da-f]{6}$/.test(color))).size, 100);
});

test("a tooltip rounds fractions but not counters", () => {
  assert.deepEqual([0, 0.1 + 0.2, -2 / 3, 1_700_000_123.4, 1e-9 / 3, 2e20].map(readable), ["0", "0.3", "-0.666667", "1,700,000,123", "3.33333e-10", "2e+20"]);
});
