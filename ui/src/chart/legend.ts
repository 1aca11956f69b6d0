/** Computes the names and figures of a legend. */
import { seriesName, type Labels } from "../lib/series";
import type { Column } from "./data";

/** Returns the labels that all series share. A single series keeps its labels, because nothing else would name it. */
export function commonLabels(all: Labels[]): Labels {
  const [first, ...others] = all;
  if (!first || !others.length) return {};
  return Object.fromEntries(Object.entries(first).filter(([name, value]) => others.every((labels) => labels[name] === value)));
}

export const distinctLabels = (labels: Labels, common: Labels): Labels => Object.fromEntries(Object.entries(labels).filter(([name]) => !Object.hasOwn(common, name)));

export const distinctName = (labels: Labels, common: Labels) => seriesName(distinctLabels(labels, common));

/** Returns the last, lowest and highest of the drawn values, or NaN if there are none. */
export function summary(values: Column): { last: number; min: number; max: number } {
  const drawn = values.filter((value) => !Number.isNaN(value));
  const last = drawn.at(-1) ?? Number.NaN;
  return { last, min: drawn.reduce((a, b) => Math.min(a, b), last), max: drawn.reduce((a, b) => Math.max(a, b), last) };
}
