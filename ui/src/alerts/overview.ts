/** Polls the alerts once for the whole window: for the navigation, the tab's title, the banner and the alerting pages. */
import { createContext } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { canRead } from "../access/session";
import { usePolled, type Polled } from "../api/polled";
import { atLeast } from "../lib/numbers";
import { alertmanagerState, type AlertmanagerState } from "./alertmanager";
import { rules, type Group } from "./api";
import { listAlerts, type Listed } from "./listed";

type Loaded<T> = Pick<Polled<T>, "data" | "error">;

export interface Overview {
  rules: Loaded<Group[]>;
  alertmanager: Loaded<AlertmanagerState>;
  alerts: Listed[];
  /** Whether the last requests to all sources have succeeded. Otherwise alerts may be missing. */
  isComplete: boolean;
}

const EVERY_MS = 5000;
const SLOW_EVERY_MS = 20_000;
/** With more alerts than this, the responses have megabytes. */
const MANY = 1000;
const NOT_LOADED = { data: undefined, error: undefined };

export const isCurrent = ({ data, error }: Loaded<unknown>) => data !== undefined && !error;

/** The last result of a failing source would contradict the other one, so it is used only if both fail. */
export function overviewOf(ofRules: Loaded<Group[]>, alertmanager: Loaded<AlertmanagerState>): Overview {
  const hasAlerts = isCurrent(alertmanager) && alertmanager.data?.isConfigured;
  const groups = ofRules.error && hasAlerts ? undefined : ofRules.data;
  const received = alertmanager.error && isCurrent(ofRules) ? undefined : alertmanager.data;
  return { rules: ofRules, alertmanager, alerts: listAlerts(groups ?? [], received ?? { alerts: [], groups: [] }), isComplete: isCurrent(ofRules) && isCurrent(alertmanager) };
}

/** Returns the number of firing alerts that are not muted, or "" if there are none or they are still loading. */
export function firingBadge({ rules: ofRules, alertmanager, alerts, isComplete }: Overview): string {
  const firing = alerts.filter(({ state }) => state === "firing").length;
  if (ofRules.error && alertmanager.error) return "?";
  return firing || ofRules.error || alertmanager.error ? atLeast(firing, isComplete) : "";
}

export const AlertOverview = createContext({ ...overviewOf(NOT_LOADED, NOT_LOADED), refresh: () => {} });

/** `isShown` says that the page lists alerts. It is then polled more often, and also in a background tab, whose title has the count. */
export function useOverview(isShown: boolean) {
  const [isLarge, setLarge] = useState(false);
  const everyMs = isShown && !isLarge ? EVERY_MS : SLOW_EVERY_MS;
  const options = { pauseWhileHidden: !isShown };
  // The sources are polled separately, because without a quorum the request for the rules takes long to fail.
  const ofRules = usePolled(async () => (canRead("alerting") ? rules({ type: "alert" }) : undefined), everyMs, options);
  const received = usePolled(async () => (canRead("alerting") ? alertmanagerState() : undefined), everyMs, options);
  const overview = useMemo(() => ({
    ...overviewOf({ data: ofRules.data, error: ofRules.error }, { data: received.data, error: received.error }), refresh: received.refresh,
  }), [ofRules.data, ofRules.error, received.data, received.error, received.refresh]);
  useEffect(() => setLarge(overview.alerts.length > MANY), [overview]);
  return overview;
}
