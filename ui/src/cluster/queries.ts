/** Running and slow queries, as the API returns them, and how they are sorted and filtered. */
import type { Labels } from "../lib/series";

export interface ActiveQuery {
  id: string;
  node: string;
  tenant: string;
  query: string;
  /** In milliseconds. A step of 0 indicates an instant query. */
  start: number;
  end: number;
  step: number;
  duration: string;
  state: "running" | "queued" | "done" | "failed";
  /** When the query finished, in milliseconds. */
  ended?: number;
  error?: string;
  /** Unknown for a failed query. */
  samples?: number;
  httpRequest?: { clientIP: string; path: string };
  ruleGroup?: { file: string; name: string };
}

export const ORDERS = ["newest", "duration", "samples"] as const;
type Order = (typeof ORDERS)[number];

const MEASURES: Record<Order, (query: ActiveQuery) => number> = {
  newest: ({ ended = 0 }) => ended,
  duration: ({ duration }) => Number.parseFloat(duration),
  samples: ({ samples = -1 }) => samples,
};

/** Sorts the highest first. */
export const sorted = (all: ActiveQuery[], order: Order) => all.toSorted((a, b) => MEASURES[order](b) - MEASURES[order](a));

/** Returns what the matchers of a filter can select. */
export const labelsOf = ({ tenant, state, httpRequest, ruleGroup }: ActiveQuery, node: string): Labels =>
  ({ node, tenant, state, client: httpRequest?.clientIP ?? "", group: ruleGroup?.name ?? "" });
