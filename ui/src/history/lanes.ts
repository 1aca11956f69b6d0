/** The model of a timeline. All times are Unix seconds. */
import type { Span } from "../chart/gestures";
import { commonLabels } from "../chart/legend";
import { groupBy } from "../lib/groups";
import type { Labels } from "../lib/series";

export const KINDS = ["pending", "firing", "not known", "silence", "notification", "failed notification"] as const;

/** A period, or an event if its start equals its end. */
export interface Mark extends Span {
  kind: (typeof KINDS)[number];
  detail?: string;
}

export interface Lane {
  name: string;
  labels?: Labels;
  marks: Mark[];
  /** The lanes that this one sums up. */
  members?: Lane[];
}

/** About one for every two pixels of a wide track. */
const SLOTS = 500;

/** Returns the parts of the periods that lie in none of the gaps. */
export function outside<T extends Span>(periods: T[], gaps: Span[]): T[] {
  const cut = (period: T, gap: Span): T[] => (period.end < gap.start || period.start > gap.end
    ? [period]
    : [{ ...period, end: gap.start }, { ...period, start: gap.end }].filter(({ start, end }) => start < end));
  return gaps.reduce((left, gap) => left.flatMap((period) => cut(period, gap)), periods);
}

export function alertLane({ alertname = "(no name)", ...labels }: Labels, marks: Mark[]): Lane {
  return { name: alertname, labels, marks };
}

/** Sums up the lanes of each name in one, which has the labels that they share. */
export function byName(lanes: Lane[]): Lane[] {
  return [...groupBy(lanes, ({ name }) => name)].map(([name, all]) => (all.length === 1 ? all[0]! : {
    name, labels: commonLabels(all.map(({ labels = {} }) => labels)), marks: all.flatMap(({ marks }) => marks), members: all.map((lane) => ({ ...lane, name: "" })),
  }));
}

/** Returns the position of each mark as a share of the span. Omits marks outside of it, and those that an equal one would cover. */
export function placed(marks: Mark[], { start, end }: Span): { mark: Mark; from: number; to: number }[] {
  const at = (time: number) => Math.min(1, Math.max(0, (time - start) / (end - start || 1)));
  const visible = marks.filter((mark) => mark.end >= start && mark.start <= end).map((mark) => ({ mark, from: at(mark.start), to: at(mark.end) }));
  return [...new Map(visible.map((one) => [`${one.mark.kind} ${Math.round(one.from * SLOTS)} ${Math.round(one.to * SLOTS)}`, one])).values()];
}
