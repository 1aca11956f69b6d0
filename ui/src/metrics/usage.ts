/** The usage report of a tenant, as `status/usage` returns it. */
import { fits } from "../lib/filter";

export type State = "unused" | "new" | "unknown" | "used" | "exempt" | "dropped";

export interface MetricUsage {
  name: string;
  series: number;
  /** An estimate for one replica. It is `null` if the node has no series of the tenant. */
  memoryBytes: number | null;
  /** What the last day's samples take in data files. It is `null` if none of them is there yet. */
  storedBytes: number | null;
  state: State;
  /** It is `null` also for a metric that only the configuration reads. */
  lastReadMs: number | null;
  readers: string[];
}

export interface Report {
  fromMs: number | null;
  toMs: number | null;
  problems: string[];
  series: number;
  unusedSeries: number;
  metrics: MetricUsage[];
  selectors: { selector: string; metrics: number }[];
  values: { value: string; series: number; unusedSeries: number }[];
  droppedSelectors: string[];
}

/** Returns the metrics in a state, or in any if it is "", whose name or readers contain the words of the filter. */
export const matching = (metrics: MetricUsage[], state: string, filter: string) =>
  metrics.filter((metric) => (!state || metric.state === state) && fits(filter, metric.name, ...metric.readers));
