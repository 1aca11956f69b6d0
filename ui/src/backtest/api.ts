/** The request and response of `/api/v1/rules/backtest`, and the lanes of its result. */
import type { Group, Rule } from "../alerts/api";
import { matcherText, parseMatchers, type Matcher } from "../alerts/matchers";
import { post } from "../api/client";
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
export type Fields = Partial<Record<"file" | "group" | "rule" | "nth" | "expr" | "name" | "for" | "keep_firing_for" | "interval" | "labels" | "since", string>>;

export const backtestAddress = (fields: Fields) => `backtest?${new URLSearchParams(Object.entries(fields).filter(([, value]) => value || fields.group))}`;

/** Returns the fields that name a loaded rule. */
export const placeOf = ({ file, name: group }: Group, { name: rule, nth }: Rule): Fields => ({ file, group, rule, ...(nth !== undefined && { nth: String(nth) }) });

export function fieldsOfRule({ query, duration = 0, keepFiringFor = 0, labels = {} }: Rule): Fields {
  const pairs = selector(labels).slice(1, -1);
  return { expr: query, for: formatDuration(duration), keep_firing_for: formatDuration(keepFiringFor), labels: pairs };
}

export const changedFields = (fields: Fields, loaded: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([name, value]) => value !== (loaded[name as keyof Fields] ?? "")));

/** `loadedLabels` are those that `labels` replace. */
export type Request = Fields & Partial<Span> & { loadedLabels?: string };

/** A loaded rule is tested in its group, and only its changes are sent. Returns undefined if there is nothing to test. */
export function requestOf(fields: Fields, loaded: Fields): Request | undefined {
  if (!fields.group) return fields.expr ? fields : undefined;

  const { name: _name, interval: _interval, ...request }: Request = changedFields(fields, loaded);
  // The server would keep the loaded value of an empty field.
  for (const name of ["for", "keep_firing_for"] as const) if (request[name] === "") request[name] = "0s";
  return request.labels === undefined ? request : { ...request, loadedLabels: loaded.labels ?? "" };
}

export async function backtest({ labels = "", loadedLabels = "", ...fields }: Request, signal: AbortSignal) {
  const label = labelChanges(await parseMatchers(loadedLabels), await parseMatchers(labels));
  return (await post<Backtest>("rules/backtest", { ...fields, label }, signal)).data;
}

export const firingPeriods = ({ alerts, end }: Backtest): Span[] => alerts.map(({ firedAt, resolvedAt }) => ({ start: firedAt, end: resolvedAt ?? end }));

/** Returns the values of the parameter `label`, in which an empty value removes a label. */
export function labelChanges(loaded: Matcher[], wanted: Matcher[]): string[] {
  const invalid = wanted.find(({ isRegex, isEqual }) => isRegex || isEqual === false);
  if (invalid) throw new Error(`Invalid label: ${matcherText(invalid)}. Write it as name=value.`);

  const removed = loaded.filter(({ name }) => !wanted.some((one) => one.name === name));
  return [...wanted.map(({ name, value }) => `${name}=${value}`), ...removed.map(({ name }) => `${name}=`)];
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
