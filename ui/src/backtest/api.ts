/** The request and response of `/api/v1/rules/backtest`, and the lanes of its result. */
import type { Group, Rule } from "../alerts/api";
import { matcherText, parseMatchers } from "../alerts/matchers";
import { post, type Parameters } from "../api/client";
import type { Span } from "../chart/gestures";
import { alertLane, type Lane } from "../history/lanes";
import { formatDuration } from "../lib/duration";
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

/** The fields of the form, which the URL holds too. They name a loaded rule, describe a new one, or both, to change a loaded one. */
export type Fields = Partial<Record<"file" | "group" | "rule" | "expr" | "name" | "for" | "keep_firing_for" | "interval" | "labels" | "since", string>>;

export const backtestAddress = (fields: Fields) => `backtest?${new URLSearchParams(Object.entries(fields).filter(([, value]) => value || fields.group))}`;

export function fieldsOfRule(group: Group, { query, name, duration = 0, keepFiringFor = 0, labels = {} }: Rule): Fields {
  const pairs = selector(labels).slice(1, -1);
  return { expr: query, name, for: formatDuration(duration), keep_firing_for: formatDuration(keepFiringFor), interval: formatDuration(group.interval), labels: pairs };
}

export const changedFields = (fields: Fields, loaded: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([name, value]) => value !== (loaded[name as keyof Fields] ?? "")));

/** An unchanged rule is tested as it is loaded, together with the recording rules that it reads. Returns undefined if there is nothing to test. */
export function requestOf(fields: Fields, loaded: Fields): Fields | undefined {
  const { file = "", group, rule = "", since = "", ...described } = fields;
  if (group && !Object.keys(changedFields(described, loaded)).length) return { file, group, rule, since };
  return described.expr ? { ...described, since } : undefined;
}

export const backtest = async (fields: Fields & Partial<Span>, signal: AbortSignal) => (await post<Backtest>("rules/backtest", parametersOf(fields), signal)).data;

export const firingPeriods = ({ alerts, end }: Backtest): Span[] => alerts.map(({ firedAt, resolvedAt }) => ({ start: firedAt, end: resolvedAt ?? end }));

export function parametersOf({ labels = "", ...fields }: Fields & Partial<Span>): Parameters {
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
