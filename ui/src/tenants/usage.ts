/** The usage of tenants against their limits. A limit of 0 means none. */

export interface Usage {
  tenant: string;
  state: "active" | "deleting";
  series: number;
  seriesLimit: number;
  /** Empty unless a metric is near the limit of series per metric. */
  largestMetric: string;
  largestMetricSeries: number;
  seriesPerMetricLimit: number;
  ingestionRate: number;
  ingestionRateLimit: number;
  ruleGroups: number;
  ruleGroupsLimit: number;
}

const NEAR_LIMIT = 0.8;

export const share = (used: number, limit: number) => (limit > 0 ? used / limit : 0);

export const toneOf = (used: number) => (used >= 1 ? "bad" : used >= NEAR_LIMIT ? "warn" : undefined);

/** Returns the used share of the limit that the tenant is closest to. */
export const pressure = (usage: Usage) => Math.max(
  share(usage.series, usage.seriesLimit), share(usage.largestMetricSeries, usage.seriesPerMetricLimit),
  share(usage.ingestionRate, usage.ingestionRateLimit), share(usage.ruleGroups, usage.ruleGroupsLimit),
);

/** Sorts the tenants that are near a limit first, and the others by their series. */
export function byUrgency(all: Usage[]): Usage[] {
  const urgency = (usage: Usage) => (toneOf(pressure(usage)) ? pressure(usage) : 0);
  return all.toSorted((a, b) => urgency(b) - urgency(a) || b.series - a.series);
}
