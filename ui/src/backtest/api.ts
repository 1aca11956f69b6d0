/** The request and response of `/api/v1/rules/backtest`, and the lanes of its result. */
import { matcherText, parseMatchers } from "../alerts/matchers";
import type { Parameters } from "../api/client";
import type { Span } from "../chart/gestures";
import { alertLane, type Lane } from "../history/lanes";
import { selector, type Labels } from "../lib/series";

export interface Backtest extends Span {
  truncated: boolean;
  warnings: string[];
  rules: { group: string; name: string; type: "alerting" | "recording"; evaluations: number; failures: number; lastError: string; firings: number; firingSeconds: number }[];
  /** One for each period of firing. */
  alerts: { labels: Labels; activeAt: number; firedAt: number; resolvedAt: number | null }[];
  receivers: { name: string; notifications: number }[];
  notifications: { at: number; receiver: string; integration: string; groupLabels: Labels; firing: Labels[]; resolved: Labels[] }[];
}

/** The fields of the form, which the URL holds too. They name a loaded rule or describe a new one. */
export type Fields = Partial<Record<"file" | "group" | "rule" | "expr" | "name" | "for" | "keep_firing_for" | "labels" | "since", string>>;

export const backtestAddress = (fields: Fields) => `backtest?${new URLSearchParams(Object.entries(fields).filter(([, value]) => value))}`;

export function parametersOf({ labels = "", ...fields }: Fields): Parameters {
  const label = parseMatchers(labels).map((matcher) => {
    if (matcher.isRegex || !matcher.isEqual) throw new Error(`Invalid label: ${matcherText(matcher)}. Write it as name=value.`);
    return `${matcher.name}=${matcher.value}`;
  });
  return { ...fields, label };
}

export function alertLanes({ alerts, end }: Pick<Backtest, "alerts" | "end">): Lane[] {
  const lanes = new Map<string, Lane>();
  for (const { labels, activeAt, firedAt, resolvedAt } of alerts) {
    const lane = lanes.get(selector(labels)) ?? alertLane(labels, []);
    if (activeAt < firedAt) lane.marks.push({ kind: "pending", start: activeAt, end: firedAt });
    lane.marks.push({ kind: "firing", start: firedAt, end: resolvedAt ?? end, detail: resolvedAt === null ? "ongoing" : "" });
    lanes.set(selector(labels), lane);
  }
  return [...lanes.values()];
}

export const receiverLanes = ({ receivers, notifications }: Backtest): Lane[] => receivers.map(({ name, notifications: total }) => ({
  name: `${name} (${total})`,
  marks: notifications.filter(({ receiver }) => receiver === name).map(({ at, integration, groupLabels, firing, resolved }) =>
    ({ kind: "notification", start: at, end: at, detail: `${firing.length} firing and ${resolved.length} resolved in ${selector(groupLabels)}, by ${integration}` })),
}));
