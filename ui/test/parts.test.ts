import assert from "node:assert/strict";
import { test } from "node:test";
import { partsOf, withoutRange } from "../src/editor/parts";

test("an expression is split into subexpressions that can be evaluated on their own", () => {
  const parts = partsOf('sum by (a) (rate(x{b="c"}[5m])) / -(y offset 5m) > 3');
  assert.deepEqual(parts.map(({ text, depth }) => `${depth} ${text}`), [
    '0 sum by (a) (rate(x{b="c"}[5m])) / -(y offset 5m) > 3', '1 sum by (a) (rate(x{b="c"}[5m])) / -(y offset 5m)',
    '2 sum by (a) (rate(x{b="c"}[5m]))', '3 rate(x{b="c"}[5m])', '4 x{b="c"}[5m]', "2 -(y offset 5m)", "3 y offset 5m",
  ]);
});

test("the range is removed only if the whole expression is a range selector", () => {
  assert.equal(withoutRange("up[5m]"), "up");
  assert.equal(withoutRange('up{a="[1m]"}[5m] offset 1h @ 100'), 'up{a="[1m]"} offset 1h @ 100');
  for (const other of ["up", "rate(up[5m])", "up[5m:1m]", "up[5m] + 1", "up[5m"]) assert.equal(withoutRange(other), undefined, other);
});
