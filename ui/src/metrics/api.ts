/** Metric names and the metadata that targets report for them. */
import { canRead } from "../access/session";
import { get } from "../api/client";
import { getOrPartial } from "../api/partial";
import type { Labels } from "../lib/series";

export interface Metadata {
  type: string;
  help: string;
  unit: string;
}

export type AllMetadata = Record<string, Metadata[]>;

/** `match` selects the series whose names are wanted, or is "" for all. */
export async function allMetrics(match: string, signal: AbortSignal) {
  const [names, metadata] = await Promise.all([
    getOrPartial<string[]>("label/__name__/values", { "match[]": match }, signal),
    canRead("tenant") ? get<AllMetadata>("metadata", {}, signal) : undefined,
  ]);
  return { names: names.data, metadata: metadata?.data ?? {}, warnings: [...names.warnings ?? [], ...metadata?.warnings ?? []] };
}

/** The metadata of histograms, summaries and counters may be stored under the name without its suffix. */
export function metadataOf(name: string, metadata: AllMetadata): Metadata | undefined {
  return (metadata[name] ?? metadata[name.replace(/_(bucket|count|sum|total)$/, "")])?.[0];
}

export interface LabelUse {
  name: string;
  /** The number of distinct values. `examples` holds the most frequent ones. */
  values: number;
  examples: string[];
}

/** Summarizes the labels of the series, highest cardinality first. */
export function labelUses(series: Labels[], examplesMax = 5): LabelUse[] {
  const counts = new Map<string, Map<string, number>>();
  for (const labels of series) {
    for (const [name, value] of Object.entries(labels)) {
      if (name === "__name__") continue;
      const ofLabel = counts.get(name) ?? new Map<string, number>();
      counts.set(name, ofLabel.set(value, (ofLabel.get(value) ?? 0) + 1));
    }
  }
  return [...counts]
    .map(([name, values]) => ({ name, values: values.size, examples: [...values].sort((a, b) => b[1] - a[1]).slice(0, examplesMax).map(([value]) => value) }))
    .sort((a, b) => b.values - a.values || a.name.localeCompare(b.name));
}
