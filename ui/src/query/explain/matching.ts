/** Groups the operands of a binary operator by vector matching, and detects matching errors. */
import type { Labels } from "../../lib/series";
import type { InstantSeries } from "../ask";
import type { Matching } from "./syntax";

export interface Group {
  /** The labels that the series match on. */
  labels: Labels;
  left: InstantSeries[];
  right: InstantSeries[];
  /** The matching error that makes the whole expression fail. */
  trouble?: string;
}

/** Returns groups with errors first, then groups with an empty side, then the rest. */
export function groupsOf(matching: Matching, left: InstantSeries[], right: InstantSeries[]): Group[] {
  const groups = new Map<string, Group>();
  const add = (side: "left" | "right") => (series: InstantSeries) => {
    const labels = common(series.metric, matching);
    const key = JSON.stringify(Object.entries(labels).sort());
    const group = groups.get(key) ?? { labels, left: [], right: [] };
    group[side].push(series);
    groups.set(key, group);
  };
  left.forEach(add("left"));
  right.forEach(add("right"));
  const rank = (group: Group) => (group.trouble ? 0 : group.left.length && group.right.length ? 2 : 1);
  return [...groups.values()].map((group) => {
    const trouble = troubleOf(matching.card, group);
    return trouble ? { ...group, trouble } : group;
  }).sort((a, b) => rank(a) - rank(b));
}

function common(metric: Labels, { on, labels }: Matching): Labels {
  return Object.fromEntries(Object.entries(metric).filter(([name]) => (on ? labels.includes(name) : name !== "__name__" && !labels.includes(name))));
}

function troubleOf(card: Matching["card"], { left, right }: Group): string | undefined {
  const [many, one, manySide, oneSide] = card === "one-to-many" ? [right, left, "right", "left"] : [left, right, "left", "right"];
  if (card === "many-to-many") return undefined;
  if (one.length > 1) {
    const turn = many.length < 2 && card === "one-to-one" ? ` Alternatively, allow them with group_${oneSide}().` : "";
    return `The ${oneSide} side has several series, but only one is allowed. Match on a label that distinguishes them, or aggregate them.${turn}`;
  }
  if (card === "one-to-one" && many.length > 1 && one.length) {
    return `Several series on the ${manySide} match one on the ${oneSide}. Add group_${manySide}() after on() or ignoring(), or aggregate them.`;
  }
  return undefined;
}
