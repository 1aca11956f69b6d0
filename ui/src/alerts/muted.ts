/** Alerts that are firing but muted in the cluster's Alertmanager. */
import { alertmanager } from "../api/client";
import type { Labels } from "../lib/series";

export interface Muted {
  labels: Labels;
  status: { silencedBy: string[]; inhibitedBy: string[]; mutedBy?: string[] };
}

/** Returns an empty list if the cluster has no Alertmanager. */
export const mutedAlerts = () => alertmanager<Muted[]>("alerts?active=false").catch((): Muted[] => []);

/** Matches on a subset of labels, because the Alertmanager also sees external labels such as `cluster`. */
export function mutedOf(labels: Labels, all: Muted[]): Muted | undefined {
  return all.find((muted) => Object.entries(labels).every(([name, value]) => muted.labels[name] === value));
}
