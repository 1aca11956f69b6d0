/** The response of `/api/v1/alert_history`, and its lanes. */
import { matcherText } from "../alerts/matchers";
import { severityRank } from "../alerts/severity";
import type { Span } from "../chart/gestures";
import { parseFilter } from "../lib/filter";
import type { Labels } from "../lib/series";
import { alertLane, byName, outside, type Lane, type Mark } from "./lanes";

export interface History extends Span {
  /** Whether notifications and silences are recorded. State changes always are. */
  recording: boolean;
  truncated: boolean;
  /** The outages, in which no changes of state were stored. */
  gaps: Span[];
  alerts: {
    labels: Labels;
    periods: (Span & { state: "pending" | "firing"; ongoing: boolean })[];
    notifications: { at: number; receiver: string; integration: string; status: "firing" | "resolved"; delivered: boolean }[];
  }[];
  noisiest: { alertname: string; notifications: number; firings: number; firingSeconds: number }[];
  flapping: { labels: Labels; flaps: number; firings: number }[];
  silences: (Span & { id: string; matchers: string; createdBy: string; comment: string })[];
}

/** Returns the selector for a filter, whose words are searched for in the name. */
export function matchOf(filter: string): string {
  const { matchers, words } = parseFilter(filter);
  const named = words.map((word) => ({ name: "alertname", value: `(?i).*${word.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&")}.*`, isRegex: true }));
  return matchers.length || words.length ? `{${[...matchers, ...named].map(matcherText).join(", ")}}` : "";
}

/** A posted alert has no periods, only notifications. */
export const hasFired = ({ periods, notifications }: History["alerts"][number]) => notifications.length > 0 || periods.some(({ state }) => state === "firing");

const bySeverity = (alerts: History["alerts"]) => alerts.toSorted((a, b) => severityRank(a.labels) - severityRank(b.labels));

/** Returns one lane for each name, the most severe first. */
export const alertLanes = (alerts: History["alerts"], gaps: Span[] = []): Lane[] => byName(bySeverity(alerts).map(({ labels, periods, notifications }) => alertLane(labels, [
  ...gaps.map((gap): Mark => ({ ...gap, kind: "not known", detail: "during an outage" })),
  ...outside(periods, gaps).map(({ state, start, end, ongoing }): Mark => ({ kind: state, start, end, detail: ongoing && end === periods.at(-1)?.end ? "ongoing" : "" })),
  ...notifications.map(({ at, receiver, integration, status, delivered }): Mark =>
    ({ kind: delivered ? "notification" : "failed notification", start: at, end: at, detail: `${status}, to ${receiver} by ${integration}` })),
])));

/** Silences with the same matchers share a lane. */
export function silenceLanes(silences: History["silences"]): Lane[] {
  const lanes = new Map<string, Lane>();
  for (const { matchers, start, end, createdBy, comment } of silences) {
    const lane = lanes.get(matchers) ?? { name: matchers, marks: [] };
    lane.marks.push({ kind: "silence", start, end, detail: `by ${createdBy}: ${comment}` });
    lanes.set(matchers, lane);
  }
  return [...lanes.values()];
}
