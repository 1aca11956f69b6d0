/** Works out which receivers have been notified of an alert, and which receivers are failing. */
import { groupBy, labelsKey, subsetIndex } from "../lib/groups";
import type { AlertGroup, Integration, Received } from "./alertmanager";

export interface Delivery {
  receiver: string;
  integration: string;
  state: "delivered" | "failed" | "waiting";
  error?: string | undefined;
}

export interface Routing {
  /** Empty if the alert's receivers have no integrations. */
  deliveries: Delivery[];
  /** The time intervals that keep the alert from all of its receivers. */
  quietBy: string[];
}

const nameOf = ({ receiver, integration }: Integration) => `${receiver} ${integration}`;

/** The API does not list the alerts of a group. An alert is taken to be in the groups of its receivers whose labels it has. */
export function routingOf(groups: AlertGroup[]): (alert: Received) => Routing {
  const groupsOf = subsetIndex(groups);
  const told = new Set(groups.flatMap(({ receivers }) => receivers).flatMap((one) => one.told.map(({ labels }) => nameOf(one) + labelsKey(labels))));
  return ({ labels, receivers }) => {
    const own = groupsOf(labels).filter((group) => receivers.some(({ name }) => name === group.receivers[0]?.receiver));
    const key = labelsKey(labels);
    const deliveries = [...groupBy(own.flatMap((group) => group.receivers), nameOf)].map(([name, all]): Delivery => {
      const error = all.find(({ lastError }) => lastError)?.lastError ?? undefined;
      return { receiver: all[0]!.receiver, integration: all[0]!.integration, error, state: told.has(name + key) ? "delivered" : error ? "failed" : "waiting" };
    });
    return { deliveries, quietBy: own.every(({ quietBy }) => quietBy.length) ? [...new Set(own.flatMap(({ quietBy }) => quietBy))] : [] };
  };
}

/** Returns one failing integration of each receiver that has any. */
export function failingReceivers(groups: AlertGroup[]): Integration[] {
  const failing = groups.flatMap(({ receivers }) => receivers).filter(({ lastError }) => lastError);
  return [...new Map(failing.map((one) => [one.receiver, one])).values()];
}
