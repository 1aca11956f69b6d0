/** Looks up the delivery state that the server reports for an alert, and finds the receivers that are failing. */
import { groupBy, labelsKey, subsetIndex } from "../lib/groups";
import type { AlertGroup, Integration, Received } from "./alertmanager";

/** From the best to the worst. */
const STATES = ["sent", "not yet sent", "failed"] as const;
export type DeliveryState = (typeof STATES)[number];

export const DELIVERY_TONES = { sent: "good", "not yet sent": "warn", failed: "bad" } as const;

export interface Delivery {
  receiver: string;
  integration: string;
  state: DeliveryState;
  error?: string | undefined;
}

export interface Routing {
  deliveries: Delivery[];
  /** Whether the alert is only in groups without integrations. Otherwise an alert without deliveries has just arrived. */
  notifiesNobody: boolean;
  /** The time intervals that keep the alert from all of its receivers. */
  quietBy: string[];
}

/** Returns the alerts of an integration with their states, the worst first. */
export function alertsOf({ told, waiting = [], failed = [] }: Integration) {
  const inState = (state: DeliveryState, alerts: Integration["told"]) => alerts.map((alert) => ({ alert, state }));
  return [...inState("failed", failed), ...inState("not yet sent", waiting), ...inState("sent", told)];
}

export function routingOf(groups: AlertGroup[]): (alert: Received) => Routing {
  const all = groups.flatMap((group) => group.receivers.flatMap((to) => alertsOf(to).map(({ alert, state }) => ({ alert, state, group, to }))));
  const byAlert = groupBy(all, ({ alert }) => labelsKey(alert.labels));
  const withoutIntegrations = subsetIndex(groups.filter(({ receivers }) => !receivers.length));

  return ({ labels }) => {
    // Several routes may lead to one integration, which then has the worst of their states.
    const own = (byAlert.get(labelsKey(labels)) ?? []).toSorted((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
    const deliveries = new Map(own.map(({ state, to: { receiver, integration, lastError } }): [string, Delivery] =>
      [`${receiver} ${integration}`, { receiver, integration, state, error: state === "failed" ? lastError ?? undefined : undefined }]));

    const intervals = own.map(({ group }) => group.quietBy);
    const quietBy = intervals.every((names) => names.length) ? [...new Set(intervals.flat())] : [];
    return { deliveries: [...deliveries.values()], notifiesNobody: !own.length && withoutIntegrations(labels).length > 0, quietBy };
  };
}

/** Returns one failing integration of each receiver that has any. */
export function failingReceivers(groups: AlertGroup[]): Integration[] {
  const failing = groups.flatMap(({ receivers }) => receivers).filter(({ lastError }) => lastError);
  return [...new Map(failing.map((one) => [one.receiver, one])).values()];
}
