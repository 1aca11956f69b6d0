/** Groups and indexes the items of long lists. */
import type { Labels } from "./series";

/** Keeps the order of the items, and orders the groups by their first item. */
export function groupBy<T>(items: Iterable<T>, keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group) group.push(item);
    else groups.set(key, [item]);
  }
  return groups;
}

/** Identifies a label set, whatever the order of its labels. */
export const labelsKey = (labels: Labels) => JSON.stringify(Object.keys(labels).sort().map((name) => [name, labels[name]]));

/**
 * Returns a function that finds the items whose labels are a subset of the given ones, those with the most labels first. It avoids
 * comparing all pairs, because an outage has thousands of alerts.
 */
export function subsetIndex<T extends { labels: Labels }>(items: T[]): (labels: Labels) => T[] {
  const values = (names: string[], labels: Labels) => JSON.stringify(names.map((name) => labels[name]));
  const shapes = [...groupBy(items, ({ labels }) => JSON.stringify(Object.keys(labels)))].map(([key, members]) => {
    const names: string[] = JSON.parse(key);
    return { names, members: groupBy(members, ({ labels }) => values(names, labels)) };
  }).sort((a, b) => b.names.length - a.names.length);
  return (labels) => shapes.flatMap(({ names, members }) => (names.every((name) => name in labels) && members.get(values(names, labels))) || []);
}
