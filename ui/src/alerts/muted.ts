/** The alerts in the Alertmanager, which knows whether they are muted. */
import { RequestError, alertmanager } from "../api/client";
import type { Labels } from "../lib/series";

export interface Muted {
  labels: Labels;
  status: { silencedBy: string[]; inhibitedBy: string[]; mutedBy?: string[] };
}

export interface Received extends Muted {
  annotations: Labels;
  startsAt: string;
}

/** A tenant without an Alertmanager gets 412. The cluster responds with 503, which only its text tells from an outage. */
const isNotConfigured = (error: Error) => (error instanceof RequestError && error.status === 412) || error.message.includes("has no alertmanager.yml");

/** Does not fail, so that the alerts of rules are still shown. */
export const receivedAlerts = (): Promise<{ alerts: Received[]; error?: string }> => alertmanager<Received[]>("alerts").then(
  (alerts) => ({ alerts }),
  (error: Error) => (isNotConfigured(error) ? { alerts: [] } : { alerts: [], error: error.message }),
);

export const isMuted = ({ status: { silencedBy, inhibitedBy, mutedBy = [] } }: Muted) => [silencedBy, inhibitedBy, mutedBy].some((by) => by.length > 0);

/** Matches on a subset of labels, because the Alertmanager also sees external labels such as `cluster`. */
export function mutedOf(labels: Labels, all: Muted[]): Muted | undefined {
  return all.find((muted) => Object.entries(labels).every(([name, value]) => muted.labels[name] === value));
}
