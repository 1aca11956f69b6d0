import assert from "node:assert/strict";
import { test } from "node:test";
import { describe } from "../src/query/explain/describe";
import { groupsOf } from "../src/query/explain/matching";
import type { Matching, Node } from "../src/query/explain/syntax";

const known = { functions: () => "Calculates the per-second increase", lookback: "5m" };
const now = { offset: 0, timestamp: null, startOrEnd: null };
const selector: Node = { type: "vectorSelector", name: "up", matchers: [{ type: "=", name: "__name__", value: "up" }], anchored: false, smoothed: false, ...now };
const matching = (given: Partial<Matching>): Matching => ({ card: "one-to-one", on: false, labels: [], include: [], fillValues: { lhs: null, rhs: null }, ...given });
const series = (job: string, instance: string) => ({ metric: { __name__: "m", job, instance }, value: [0, "1"] as [number, string] });

test("selectors are described with their matchers and modifiers", () => {
  const given: Node = { ...selector, offset: 3_600_000, matchers: [...selector.matchers, { type: "=~", name: "job", value: "a.*" }] };
  assert.deepEqual(describe(given, known), ["Selects the latest sample of each series, no older than 5m, 1h earlier.", 'Includes only series where job fully matches "a.*".']);
  assert.deepEqual(describe({ ...selector, type: "matrixSelector", range: 300_000 }, known), ["Selects all samples of each series in the last 5m."]);
});

test("aggregations are described with their grouping and remaining labels", () => {
  const sum = { type: "aggregation", op: "sum", param: null, grouping: ["job"], without: false } as const;
  assert.deepEqual(describe({ ...sum, grouping: ["job"] }, known), ["Sums the series that have the same job. All other labels are dropped."]);
  assert.deepEqual(describe({ ...sum, grouping: ["job"], without: true }, known), ["Sums the series that differ only in job. All labels except job are kept."]);
  assert.deepEqual(describe({ ...sum, op: "topk", grouping: [], param: { type: "numberLiteral", val: "3" } }, known), ["Keeps the 3 series with the largest values as a single group."]);
});

test("binary operators are described with their vector matching", () => {
  const division = { type: "binaryExpr", op: "/", lhs: selector, rhs: selector, bool: false } as const;
  assert.deepEqual(describe({ ...division, matching: matching({ card: "many-to-one", on: true, labels: ["job"], include: ["team"] }) }, known), [
    "Calculates left / right and drops the metric name.", "Series match where job is the same on both sides.",
    "group_left: several series on the left may match the same one on the right, and the result copies team from it.",
  ]);
  assert.deepEqual(describe({ ...division, op: ">", rhs: { type: "numberLiteral", val: "3" }, matching: null }, known), ["Keeps series where their value is greater than 3, and drops the others."]);
});

test("series are grouped by matching labels, errors first", () => {
  const groups = groupsOf(matching({ on: true, labels: ["job"] }), [series("a", "1"), series("b", "1"), series("c", "1"), series("c", "2")], [series("a", "9"), series("c", "9")]);
  assert.deepEqual(groups.map(({ labels, left, right }) => [labels.job, left.length, right.length]), [["c", 2, 1], ["b", 1, 0], ["a", 1, 1]]);
  assert.match(groups[0]?.trouble ?? "", /group_left\(\)/);
  assert.equal(groupsOf(matching({ card: "many-to-one", on: true, labels: ["job"] }), [series("c", "1"), series("c", "2")], [series("c", "9")])[0]?.trouble, undefined);
  assert.match(groupsOf(matching({ on: true, labels: ["job"] }), [series("c", "1")], [series("c", "1"), series("c", "2")])[0]?.trouble ?? "", /group_right\(\)/);
});
