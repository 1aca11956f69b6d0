import assert from "node:assert/strict";
import { test } from "node:test";
import { Names } from "../src/editor/names";
import { bestNames } from "../src/lib/best_names";

test("prefix matches rank before substring and subsequence matches", () => {
  const names = ["a_http_x", "hat_top", "http_requests_total", "node_load1"];
  assert.deepEqual(bestNames(names, "http"), ["http_requests_total", "a_http_x", "hat_top"]);
  assert.deepEqual(bestNames(names, "HTTP_R"), ["http_requests_total"]);
  assert.deepEqual(bestNames(names, "", 2), ["a_http_x", "hat_top"]);
});

test("a lookup of names has a start time", async () => {
  const starts: unknown[] = [];
  const names = new Names(async (_, parameters) => {
    starts.push(parameters?.start);
    return { data: [] as never };
  });
  await Promise.all([names.metricNames(), names.labelNames("up"), names.labelValues("job"), names.series("up")]);
  assert.deepEqual(starts.map((start) => Math.round((Date.now() / 1000 - Number(start)) / 86_400)), [7, 7, 7, 7]);
});

test("names are cached, but a failed request is retried", async () => {
  let asked = 0;
  const names = new Names(async () => {
    asked++;
    if (asked === 1) throw new Error("not yet");
    return { data: ["up"] as never };
  });
  assert.deepEqual(await names.metricNames("u"), []);
  assert.deepEqual(await names.metricNames("u"), ["up"]);
  assert.deepEqual(await names.metricNames("up"), ["up"]);
  assert.equal(asked, 2);
});
