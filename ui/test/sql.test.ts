import assert from "node:assert/strict";
import { test } from "node:test";
import { CompletionContext } from "@codemirror/autocomplete";
import { EditorState } from "@codemirror/state";
import { sqlCompletion } from "../src/editor/sql";
import { column, times } from "../src/chart/data";
import { errorLine } from "../src/sql/position";
import { cellText, seriesOf } from "../src/sql/rows";

process.env.TZ = "America/New_York";

test("an error's position marks a word of the statement", () => {
  assert.deepEqual(errorLine("SELECT\n'😀', nope FROM up", "2:6: column 'nope' not found"), ["'😀', ", "nope", " FROM up"]);
  assert.deepEqual(errorLine("SELECT", "1:7: expected an expression"), ["SELECT", " ", ""]);
  assert.equal(errorLine("SELECT", "the query timed out"), undefined);
});

test("tables are completed after FROM, columns elsewhere, and nothing in a string", async () => {
  const complete = sqlCompletion({ metricNames: async () => ["up", "job:up"], labelNames: async (table) => (table === "up" ? ["__name__", "job", "value"] : []) });
  const offered = async (text: string) => {
    const found = await complete(new CompletionContext(EditorState.create({ doc: text.replace("|", "") }), text.indexOf("|"), false));
    return found?.options.slice(0, 4).map(({ apply, label }) => apply ?? label);
  };
  assert.deepEqual(await offered("SELECT * from u|"), ["up", '"job:up"', "promql"]);
  assert.deepEqual(await offered("SELECT j| FROM up"), ["ts", "value", "job", "label_value"]);
  assert.equal(await offered("SELECT * FROM up WHERE job = 'a|"), undefined);
});

test("timestamps are shown in the selected time zone", () => {
  const time = "2030-01-01T12:00:00.250Z";
  assert.deepEqual([cellText(time, "timestamp"), cellText(time, "string")], ["2030-01-01 07:00:00.250-05:00", time]);
});

test("rows in any order become one series for each combination of their text columns", () => {
  const columns = [{ name: "ts", type: "timestamp" }, { name: "job", type: "string" }, { name: "n", type: "integer" }];
  const rows = [["1970-01-01T00:02:00Z", "a", null], ["1970-01-01T00:01:00Z", "a", 1], ["1970-01-01T00:01:00Z", "b", 2]];
  assert.deepEqual(seriesOf({ columns, rows }), {
    grid: { start: 60, end: 120, step: 60 },
    untimed: 0,
    series: [{ metric: { __name__: "n", job: "a" }, values: [[60, "1"], [120, "NaN"]] }, { metric: { __name__: "n", job: "b" }, values: [[60, "2"]] }],
  });
  assert.equal(seriesOf({ columns: columns.slice(1), rows: [["a", 1]] }), undefined);
});

/** Returns the values that the graph of rows at these times draws, or why there is none. */
function drawn(seconds: number[]) {
  const rows = seconds.map((at, index) => [new Date(1.8e12 + Math.round(at * 1000)).toISOString(), index]);
  const graph = seriesOf({ columns: [{ name: "ts", type: "timestamp" }, { name: "n", type: "integer" }], rows })!;
  return "problem" in graph ? graph.problem : column(graph.series[0]!, graph.grid, times(graph.grid).length).filter(Number.isFinite).length;
}

test("a graph draws every row", () => {
  const day = Array.from({ length: 5760 }, (_, index) => index * 15);
  for (const seconds of [[0, 60, 61, 120, 180, 240], day, [0, 0.001, 0.002, 0.003], [0.1, 0.2, 0.3]]) assert.equal(drawn(seconds), seconds.length);
});

test("a graph that cannot draw every row says why", () => {
  assert.match(String(drawn([0, 60, 60, 120])), /Several rows of one line have the time 2027-01-15 03:01:00/);
  assert.match(String(drawn([0, 0.001, 86_400, 172_800])), /too close together/);
});
