/** The memory of nodes. Gossip has that of all, and metrics add the share of the heads for the serving node and for scraped ones. */
import { canRead } from "../access/session";
import { get } from "../api/client";
import { groupBy } from "../lib/groups";
import { parseValue } from "../lib/series";
import type { InstantSeries } from "../query/ask";
import { ownMetrics, sumOf, type Sample } from "../store/own_metrics";
import type { Node } from "./api";

export interface Memory {
  residentBytes: number;
  limitBytes: number;
  /** The share of the heads' budget that is in use. New series are refused when it is nearly full. */
  headShare?: number;
}

const NAMES = "process_resident_memory_bytes|pharos_memory_(limit|head|budget)_bytes";

export function memoryOf(samples: Sample[]): Memory | undefined {
  const [limitBytes, budget] = [sumOf(samples, "pharos_memory_limit_bytes"), sumOf(samples, "pharos_memory_budget_bytes", { use: "heads" })];
  if (!limitBytes || !budget) return undefined;
  return { residentBytes: sumOf(samples, "process_resident_memory_bytes"), limitBytes, headShare: sumOf(samples, "pharos_memory_head_bytes") / budget };
}

export function withGossip({ gossip }: Node, measured: Memory | undefined): Memory | undefined {
  const told = gossip?.load?.memory;
  return told ? { ...measured, residentBytes: told.resident_bytes, limitBytes: told.limit_bytes } : measured;
}

export const ownMemory = () => ownMetrics(NAMES).then(memoryOf);

/** Returns the memory of the scraped nodes by their `instance` label. */
export async function scrapedMemory(): Promise<Map<string, Memory | undefined>> {
  if (!canRead("series")) return new Map();
  const query = `max by (__name__, instance, use) ({__name__=~"${NAMES}"} and on (job, instance) {__name__=~"pharos_memory_limit_bytes"})`;
  const { data } = await get<{ result: InstantSeries[] }>("query", { query });
  const samples = data.result.map(({ metric, value }): Sample => ({ name: metric.__name__ ?? "", labels: metric, value: parseValue(value?.[1] ?? "NaN") }));
  return new Map([...groupBy(samples, ({ labels }) => labels.instance ?? "")].map(([instance, own]) => [instance, memoryOf(own)]));
}
