import assert from "node:assert/strict";
import { test } from "node:test";
import { column, lonely, stack, withGaps } from "../src/chart/data";
import { highest } from "../src/chart/exemplars";
import { moved, zoomed } from "../src/chart/gestures";
import { heat } from "../src/chart/heat";

const grid = { start: 100, end: 130, step: 10 };
const bucket = (le: string, count: string) => ({ metric: { le }, values: [[110, count]] as [number, string][] });
const native = (count: string) => ({ metric: {}, histograms: [[120, { count, sum: "1", buckets: [[0, "1", "2", count]] }]] as never });

test("missing and infinite values are gaps, and an isolated value gets a point", () => {
  const values = column({ metric: {}, values: [[100, "1"], [120, "+Inf"], [130, "2.5"]] }, grid, 4);
  assert.deepEqual(withGaps(values), [1, null, null, 2.5]);
  assert.deepEqual(lonely(values), [0, 3]);
  assert.deepEqual(lonely(Float64Array.of(1, 2, Number.NaN)), []);
});

test("stacked series are cumulative", () => {
  assert.deepEqual(stack([Float64Array.of(1, Number.NaN, 3), Float64Array.of(1, 1, 1)]).map(withGaps), [[1, 0, 3], [2, 1, 4]]);
});

test("classic buckets are converted from cumulative counts", () => {
  assert.deepEqual(heat([bucket("+Inf", "7"), bucket("0.5", "2"), bucket("1", "2")], grid), {
    bounds: [0, 0.5, 1, Infinity],
    cells: [{ at: 1, lower: 0, upper: 0.5, count: 2 }, { at: 1, lower: 1, upper: Infinity, count: 5 }],
  });
});

test("native histograms are summed", () => {
  assert.deepEqual(heat([native("3"), native("4")], grid).cells, [{ at: 2, lower: 1, upper: 2, count: 7 }]);
});

test("one finger pans and two fingers zoom", () => {
  const span = { start: 0, end: 100 };
  assert.deepEqual(moved(span, [0.5], [0.75]), { start: -25, end: 75 });
  assert.deepEqual(moved(span, [0.25, 0.75], [0, 1]), { start: 25, end: 75 });
  assert.deepEqual(zoomed(span, 0.5, 0), { start: 0, end: 50 });
});

test("the highest exemplar of each step is shown", () => {
  const exemplars = [["0.5", 109], ["2", 111], ["NaN", 112], ["1", 121]].map(([value, timestamp]) => ({ labels: { trace_id: String(value) }, value, timestamp })) as never;
  assert.deepEqual(highest([{ seriesLabels: {}, exemplars }], grid).map(({ value }) => value), [2, 1]);
});
