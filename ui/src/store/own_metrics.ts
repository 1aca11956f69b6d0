/** Reads metrics directly from the node that served the page, so they are available even if the node is not scraped. */
import { get } from "../api/client";
import type { Labels } from "../lib/series";

export interface Sample {
  name: string;
  labels: Labels;
  value: number;
}

interface Family {
  name: string;
  metric: {
    label?: { name: string; value: string }[];
    counter?: { value: number };
    gauge?: { value: number };
    histogram?: { sampleCount: string; sampleSum: number };
  }[];
}

const STORAGE_NAMES = "(pharos_storage|pharos_object_store|prometheus_tsdb_compaction).*";

export const ownMetrics = (names = STORAGE_NAMES) => get<Family[]>("status/self_metrics", { metric_name_pattern: names }).then(({ data }) => samplesOf(data));

/** Flattens metric families to samples with the names that a scrape would produce. A histogram yields its count and its sum. */
export function samplesOf(families: Family[]): Sample[] {
  return families.flatMap(({ name, metric }) => metric.flatMap(({ label = [], counter, gauge, histogram }) => {
    const labels = Object.fromEntries(label.map((one) => [one.name, one.value]));
    if (!histogram) return [{ name, labels, value: (counter ?? gauge)?.value ?? 0 }];
    return [{ name: `${name}_count`, labels, value: Number(histogram.sampleCount) }, { name: `${name}_sum`, labels, value: histogram.sampleSum }];
  }));
}

/** Sums the series of a metric that have the given labels. Returns 0 if there are none. */
export function sumOf(samples: Sample[], name: string, labels: Labels = {}): number {
  const wanted = Object.entries(labels);
  return samples
    .filter((sample) => sample.name === name && wanted.every(([label, value]) => sample.labels[label] === value))
    .reduce((sum, { value }) => sum + value, 0);
}
