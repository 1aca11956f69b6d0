/** Formats this node's compaction and cache statistics since startup, and its storage warnings. */
import { formatElapsed } from "../lib/duration";
import { bytes, count, many } from "../lib/numbers";
import { sumOf, type Sample } from "./own_metrics";

export function compactionFields(samples: Sample[]): Record<string, string> {
  const of = (name: string) => sumOf(samples, name);
  const merges = of("prometheus_tsdb_compaction_duration_seconds_count");
  const took = formatElapsed(of("prometheus_tsdb_compaction_duration_seconds_sum"));
  const [read, written] = [of("pharos_storage_compaction_read_bytes_total"), of("pharos_storage_compaction_written_bytes_total")];
  return {
    "Written to data files": many(of("pharos_storage_samples_sealed_total"), "sample"),
    Compacted: merges ? `${many(merges, "time")} in ${took}, ${bytes(read)} into ${bytes(written)}` : "nothing yet",
    "Waiting to be compacted": many(of("pharos_storage_compaction_pending_files"), "file"),
    "Failed attempts": count(of("prometheus_tsdb_compactions_failed_total")),
    "Still containing deleted samples": many(of("pharos_storage_files_with_deleted_samples"), "file"),
    "Deleted by retention": many(of("pharos_storage_files_expired_total"), "file"),
  };
}

export function readingFields(samples: Sample[]): Record<string, string> {
  const of = (name: string, labels = {}) => sumOf(samples, name, labels);
  const share = (hits: number, misses: number) => (hits + misses ? `, ${Math.round((100 * hits) / (hits + misses))}% hits` : "");
  const diskBytesMax = of("pharos_storage_disk_cache_max_bytes");
  const onDisk = (result: string) => of("pharos_storage_disk_cache_requests_total", { result });
  const requests = "pharos_object_store_operations_total";
  return {
    Requests: `${count(of(requests))}, ${count(of(requests, { outcome: "error" }))} failed`,
    "Index cache": bytes(of("pharos_storage_index_cache_bytes")) + share(of("pharos_storage_index_cache_hits_total"), of("pharos_storage_index_cache_misses_total")),
    "Disk cache": diskBytesMax ? `${bytes(of("pharos_storage_disk_cache_bytes"))} of ${bytes(diskBytesMax)}${share(onDisk("hit"), onDisk("miss"))}` : "none",
    "Downsampled files": `${many(of("pharos_storage_downsampled_files"), "file")}, ${bytes(of("pharos_storage_downsampled_bytes"))}`,
  };
}

export function warnings(samples: Sample[]): string[] {
  const retries = sumOf(samples, "pharos_object_store_pending_retries");
  return retries > 0 ? [`${many(retries, "object")} could not be deleted, listed or copied. The node keeps retrying. See the process log for the reason.`] : [];
}
