/** Running and slow queries, as the API returns them, and how they are sorted and filtered. */
import { groupBy } from "../lib/groups";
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
  /** Grafana reports the user, the dashboard's UID and the panel. Only the identity is verified. */
  httpRequest?: { clientIP: string; path: string; identity?: string; user?: string; dashboard?: string; panel?: string; fromAlert?: boolean };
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
export const labelsOf = ({ tenant, state, httpRequest: from, ruleGroup }: ActiveQuery, node: string): Labels => ({
  node, tenant, state, client: from?.clientIP ?? "", group: ruleGroup?.name ?? "",
  identity: from?.identity ?? "", user: from?.user ?? "", dashboard: from?.dashboard ?? "", panel: from?.panel ?? "",
});

/** Sums the queries of each dashboard, with the longest time first. Those without a dashboard have the empty name. */
export function byDashboard(all: ActiveQuery[]) {
  const sum = (queries: ActiveQuery[], measure: (query: ActiveQuery) => number) => queries.reduce((total, query) => total + measure(query), 0);
  return [...groupBy(all, ({ httpRequest }) => httpRequest?.dashboard ?? "")].map(([dashboard, queries]) => ({
    dashboard, queries: queries.length, seconds: sum(queries, MEASURES.duration), users: [...new Set(queries.flatMap(({ httpRequest }) => httpRequest?.user ?? []))],
  })).sort((a, b) => b.seconds - a.seconds);
}
