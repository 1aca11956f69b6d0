import assert from "node:assert/strict";
import { test } from "node:test";
import { costs } from "../src/store/costs";
import { levels, stretches, type Block } from "../src/store/files";
import { samplesOf, sumOf } from "../src/store/own_metrics";
import { shippingFields, shippingWarnings } from "../src/store/shipping";
import { compactionFields, readingFields, warnings } from "../src/store/work";

const block = (minTime: number, maxTime: number, level = 1): Block =>
  ({ ulid: "", minTime, maxTime, compaction: { level }, stats: { numSamples: 100, numSeries: 5, numFiles: 2, numBytes: 30 } });

const sample = (name: string, value: number, labels = {}) => ({ name, labels, value });

test("adjacent and overlapping blocks are merged, and gaps are kept", () => {
  assert.deepEqual(stretches([block(12, 14), block(0, 8), block(2, 4), block(8, 10)]), [[0, 10], [12, 14]]);
});

test("levels start at 0 and sum their files", () => {
  assert.deepEqual(levels([block(0, 84, 3), block(84, 85), block(85, 86)]), [
    { level: 0, files: 4, samples: 200, bytes: 60, stretches: [[84, 86]] },
    { level: 2, files: 2, samples: 100, bytes: 30, stretches: [[0, 84]] },
  ]);
});

test("series of a metric are summed, optionally filtered by label", () => {
  const samples = samplesOf([
    { name: "a", metric: [{ label: [{ name: "x", value: "1" }], counter: { value: 2 } }, { label: [{ name: "x", value: "2" }], counter: { value: 3 } }] },
    { name: "b", metric: [{ gauge: { value: 7 } }] },
    { name: "c", metric: [{ histogram: { sampleCount: "4", sampleSum: 0.5 } }] },
  ]);
  assert.deepEqual(["a", "b", "c_count", "c_sum", "d"].map((name) => sumOf(samples, name)), [5, 7, 4, 0.5, 0]);
  assert.equal(sumOf(samples, "a", { x: "2" }), 3);
});

test("usage is grouped by tenant and sorted by stored bytes", () => {
  const samples = [
    sample("pharos_object_store_tenant_operations_total", 3, { operation: "get_ranges", tenant: "a" }),
    sample("pharos_object_store_tenant_operations_total", 1, { operation: "head", tenant: "a" }),
    sample("pharos_object_store_tenant_operations_total", 2, { operation: "put", tenant: "a" }),
    sample("pharos_object_store_tenant_bytes_total", 50, { operation: "get_ranges", tenant: "a" }),
    sample("pharos_object_store_tenant_bytes_total", 70, { operation: "put", tenant: "a" }),
    sample("pharos_object_store_tenant_operations_total", 9, { operation: "list", tenant: "" }),
  ];
  const none = { storedBytes: 0, reads: 0, readBytes: 0, writes: 0, writtenBytes: 0 };
  assert.deepEqual(costs(samples, [{ tenant: "b", usage: { bytes: 4 } }, { tenant: "b", usage: { bytes: 6 } }]), [
    { ...none, tenant: "b", storedBytes: 10 },
    { ...none, tenant: "a", reads: 4, readBytes: 50, writes: 2, writtenBytes: 70 },
    { ...none, tenant: "", writes: 9 },
  ]);
});

test("an idle node shows empty statistics and no warnings", () => {
  assert.equal(compactionFields([]).Compacted, "nothing yet");
  assert.deepEqual([readingFields([])["Index cache"], readingFields([])["Disk cache"]], ["0 B", "none"]);
  assert.deepEqual(warnings([]), []);
});

test("compaction reports its pending files", () => {
  assert.equal(compactionFields([sample("pharos_storage_compaction_pending_files", 24)])["Waiting to be compacted"], "24 files");
});

test("caches report their hit rate, and pending deletions cause a warning", () => {
  const samples = [
    sample("pharos_storage_disk_cache_bytes", 1024),
    sample("pharos_storage_disk_cache_max_bytes", 4096),
    sample("pharos_storage_disk_cache_requests_total", 1, { kind: "index", result: "hit" }),
    sample("pharos_storage_disk_cache_requests_total", 2, { kind: "page", result: "hit" }),
    sample("pharos_storage_disk_cache_requests_total", 1, { kind: "page", result: "miss" }),
    sample("pharos_object_store_pending_retries", 2),
  ];
  assert.equal(readingFields(samples)["Disk cache"], "1 KiB of 4 KiB, 75% hits");
  assert.deepEqual(warnings(samples), ["2 objects could not be deleted, listed or copied. The node keeps retrying. See the process log for the reason."]);
});

test("shipping shows the age of the oldest unshipped sample, and names a failing partition", () => {
  const partitions = [{ partition: 0, leader: "a1", unshipped_age_seconds: 0 }, { partition: 3, leader: "b2", unshipped_age_seconds: 400.2, error: "denied" }];
  const state = { interval_seconds: 120, unshipped_age_seconds: 400.2, partitions, warnings: ["no status"] };
  assert.deepEqual(Object.values(shippingFields(state)), ["at least 6m41s old", "every 2m"]);
  const age = (missing: string[]) => Object.values(shippingFields({ ...state, unshipped_age_seconds: 0, warnings: missing }))[0];
  assert.deepEqual([age([]), age(["no status"])], ["none", "unknown"]);
  assert.deepEqual(shippingWarnings(state), ["WAL shipping is failing for 1 partition. Partition 3 on node b2: denied", "no status"]);
  assert.deepEqual(shippingWarnings({ ...state, partitions: [], warnings: [] }), []);
});
