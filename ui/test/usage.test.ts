import assert from "node:assert/strict";
import { test } from "node:test";
import { matching, type MetricUsage } from "../src/metrics/usage";

test("metrics are filtered by their state, and by words of their name or readers", () => {
  const metrics: MetricUsage[] = [
    { name: "etcd_requests", series: 9, memoryBytes: null, storedBytes: null, state: "unused", lastReadMs: null, readers: [] },
    { name: "etcd_members", series: 3, memoryBytes: null, storedBytes: null, state: "used", lastReadMs: 1, readers: ["rule", "sql"] },
    { name: "node_load1", series: 1, memoryBytes: null, storedBytes: null, state: "used", lastReadMs: 1, readers: ["query"] },
  ];
  const names = (state: string, filter: string) => matching(metrics, state, filter).map(({ name }) => name);
  assert.deepEqual(names("", "etcd"), ["etcd_requests", "etcd_members"]);
  assert.deepEqual(names("used", ""), ["etcd_members", "node_load1"]);
  assert.deepEqual(names("used", "etcd rule"), ["etcd_members"]);
});
