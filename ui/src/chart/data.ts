/** Converts the result of a range query to columns with one value per step. */
import { parseValue, type Histogram, type Labels } from "../lib/series";

export interface Grid {
  start: number;
  end: number;
  step: number;
}

export interface RangeSeries {
  metric: Labels;
  values?: [at: number, value: string][];
  histograms?: [at: number, value: Histogram][];
}

/** One value per step. NaN marks a missing or non-finite value. */
export type Column = Float64Array;

export function times({ start, end, step }: Grid): number[] {
  // A time in Unix seconds is exact only to about a microsecond.
  return Array.from({ length: Math.floor((end - start + 1e-6) / step + 1e-6) + 1 }, (_, index) => start + index * step);
}

/** Returns the grid that a result is on. A view moves the steps to multiples of their interval if a source does so. */
export function gridOf(requested: Grid, series: RangeSeries[]): Grid {
  const at = (series[0]?.values ?? series[0]?.histograms)?.[0]?.[0];
  const stepMs = Math.round(requested.step * 1000);
  const startMs = Math.round(requested.start * 1000);
  if (at === undefined || Math.round(at * 1000) % stepMs !== 0) return requested;
  return { ...requested, start: Math.floor(startMs / stepMs) * stepMs / 1000 };
}

export const indexOf = (at: number, { start, step }: Grid) => Math.round((at - start) / step);

export function column(series: RangeSeries, grid: Grid, length: number): Column {
  const values = new Float64Array(length).fill(Number.NaN);
  for (const [at, text] of series.values ?? []) {
    const value = parseValue(text);
    if (Number.isFinite(value)) values[indexOf(at, grid)] = value;
  }
  return values;
}

/** Converts a column to uPlot's format, in which null is a gap. */
export const withGaps = (values: Column): (number | null)[] => Array.from(values, (value) => (Number.isNaN(value) ? null : value));

/** Returns cumulative sums, so that each column is stacked on the previous ones. */
export function stack(columns: Column[]): Column[] {
  const top = new Float64Array(columns[0]?.length ?? 0);
  return columns.map((values) => {
    for (let index = 0; index < values.length; index++) top[index]! += values[index]! || 0;
    return top.slice();
  });
}

/** Returns the indexes of values with a gap on both sides. No line passes through them, so they are drawn as points. */
export function lonely(values: Column): number[] {
  const found: number[] = [];
  const isGap = (index: number) => Number.isNaN(values[index] ?? Number.NaN);
  values.forEach((_, index) => {
    if (!isGap(index) && isGap(index - 1) && isGap(index + 1)) found.push(index);
  });
  return found;
}
