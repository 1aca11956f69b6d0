/** The alerts and notifications of the built-in Alertmanager. The serving node knows them without a quorum. */
import { alertmanager, get } from "../api/client";
import type { Labels } from "../lib/series";

export interface Received {
  labels: Labels;
  annotations: Labels;
  startsAt: string;
  generatorURL?: string;
  receivers: { name: string }[];
  status: { silencedBy: string[]; inhibitedBy: string[] };
}

/** One integration of a receiver, such as `webhook[0]`, in one alert group. */
export interface Integration {
  receiver: string;
  integration: string;
  /** When the receiver last accepted a notification. */
  lastNotified?: string;
  lastAttempt?: string;
  /** The alerts that the receiver has acknowledged. The other firing ones have `failed` or are `waiting`, unless they are muted. */
  told: { labels: Labels; startsAt: string }[];
  failed?: Integration["told"];
  waiting?: Integration["told"];
  /** The alerts that the receiver would get from a node that sends none, as in a dry run. */
  wouldNotify?: Integration["told"];
  /** The error of the latest attempt, for as long as its notification is owed. */
  lastError?: string | null;
}

export interface AlertGroup {
  key: string;
  labels: Labels;
  nextFlush?: string | null;
  /** The time intervals that mute the group. */
  quietBy: string[];
  receivers: Integration[];
  muted: { labels: Labels; silencedBy: string[]; inhibitedBy?: Labels | null }[];
}

export interface AlertmanagerState {
  isConfigured: boolean;
  alerts: Received[];
  groups: AlertGroup[];
}

export async function alertmanagerState(): Promise<AlertmanagerState> {
  const { data: { configured, groups } } = await get<{ configured: boolean; groups: AlertGroup[] }>("status/notifications");
  return { isConfigured: configured, groups, alerts: configured ? await alertmanager<Received[]>("alerts") : [] };
}
