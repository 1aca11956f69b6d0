import assert from "node:assert/strict";
import { test } from "node:test";
import { changed, panelsOf, searchOf, stepOf, type Panel } from "../src/query/panel";

const shown = (search: string) => panelsOf(search).map((panel) => Object.fromEntries(Object.entries(panel).filter(([name]) => name !== "id")));
const DEFAULT = { expr: "", tab: "table", display: "lines", range: 3600, end: undefined, step: undefined, low: undefined, hasExemplars: false };
const END = Date.UTC(2026, 0, 31, 12) / 1000;

test("Prometheus 3 links open the same panels", () => {
  const link = "?g0.expr=up&g0.show_tree=0&g0.tab=graph&g0.end_input=2026-01-31%2012%3A00%3A00&g0.moment_input=2026-01-31%2012%3A00%3A00"
    + "&g0.range_input=2h&g0.res_type=auto&g0.res_density=medium&g0.display_mode=stacked&g0.y_axis_min=0&g0.show_exemplars=1&g1.expr=down&g1.tab=explain&g1.res_type=fixed&g1.res_step=15";
  assert.deepEqual(shown(link), [
    { ...DEFAULT, expr: "up", tab: "graph", display: "stacked", range: 7200, end: END, low: 0, hasExemplars: true },
    { ...DEFAULT, expr: "down", tab: "plan", step: 15 },
  ]);
});

test("links from Prometheus 1 and 2 and from the first Pharos version open their graphs", () => {
  assert.deepEqual(shown("?g0.range_input=1h30m&g0.expr=up&g0.tab=0&g0.stacked=1&g0.step_input=60"), [
    { ...DEFAULT, expr: "up", tab: "graph", display: "stacked", range: 5400, step: 60 },
  ]);
  assert.deepEqual(shown("?expr=up&tab=graph&range=2d&end=2026-01-31T12:00:00Z&step=1m"), [
    { ...DEFAULT, expr: "up", tab: "graph", range: 172_800, end: END, step: 60 },
  ]);
  assert.deepEqual(shown("?expr=up&time=1769860800"), [{ ...DEFAULT, expr: "up", end: END }]);
});

test("a low or high resolution follows the range", () => {
  const link = "?g0.expr=up&g0.res_type=auto&g0.res_density=high";
  assert.equal(searchOf(panelsOf(link)), link);
  assert.deepEqual([stepOf({ range: 7500, step: "high" }), stepOf({ range: 7500, step: undefined }), stepOf({ range: 7500, step: "low" })], [10, 30, 75]);
});

test("panel state round-trips through the URL", () => {
  const panels = shown("?g0.expr=a%2Bb&g0.tab=graph&g0.display_mode=heatmap&g0.end_input=2026-01-31&g0.range_input=10m&g0.res_type=fixed&g0.res_step=5&g0.y_axis_min=-2.5&g0.show_exemplars=1&g1.expr=");
  assert.deepEqual(shown(searchOf(panels.map((panel, id) => ({ ...panel, id }) as unknown as Panel))), panels);
  assert.equal(searchOf(panelsOf("")), "");
});

test("panels that share their time range follow the one that changes", () => {
  const panels = panelsOf("?g0.expr=a&g1.expr=b");
  const after = (isShared: boolean) => changed(panels, panels[0]!, { range: 60, end: END, tab: "graph" }, isShared).map(({ range, end, tab }) => [range, end, tab]);
  assert.deepEqual(after(true), [[60, END, "graph"], [60, END, "table"]]);
  assert.deepEqual(after(false), [[60, END, "graph"], [3600, undefined, "table"]]);
});
