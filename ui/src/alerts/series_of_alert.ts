/** Selects the series behind one alert from the result of its rule's expression. */
import { labelPairs, type Labels } from "../lib/series";
import type { Rule } from "./api";

/** Returns the labels that an alert has from its series, and not from its rule. */
export const seriesLabels = (labels: Labels, rule: Pick<Rule, "labels">): Labels =>
  Object.fromEntries(Object.entries(labels).filter(([name]) => name !== "alertname" && !Object.hasOwn(rule.labels ?? {}, name)));

/**
 * Returns a suffix for an expression that keeps only the series with these labels. Matchers cannot be added to its selectors instead,
 * because it may rename labels or compare a series with the others.
 */
export function onlySeries(labels: Labels): string {
  if (!Object.keys(labels).length) return "";
  // A dollar sign in a replacement refers to a group, unless it is doubled.
  const set = (vector: string, [name, value]: [string, string]) => `label_replace(${vector}, ${JSON.stringify(name)}, ${JSON.stringify(value.replaceAll("$", "$$$$"))}, "", "")`;
  return ` and on (${labelPairs(labels).map(([name]) => name).join(", ")}) ${Object.entries(labels).reduce(set, "vector(1)")}`;
}
