/** Computes heatmap cells from native histograms, or from classic histograms by their `le` label. */
import { parseValue, type Bucket } from "../lib/series";
import { indexOf, type Grid, type RangeSeries } from "./data";

export interface Heat {
  /** Bucket boundaries in ascending order. */
  bounds: number[];
  cells: Cell[];
}

export interface Cell {
  /** The index of the step. */
  at: number;
  lower: number;
  upper: number;
  count: number;
}

export function hasBuckets(result: RangeSeries[]): boolean {
  return result.some((series) => series.histograms?.length || series.metric.le !== undefined);
}

/** Sums all histograms in the result. */
export function heat(result: RangeSeries[], grid: Grid): Heat {
  const sums = new Map<string, Cell>();
  const add = (cell: Cell) => {
    const key = `${cell.at} ${cell.lower} ${cell.upper}`;
    const known = sums.get(key);
    if (known) known.count += cell.count;
    else sums.set(key, cell);
  };
  for (const { histograms = [] } of result) {
    for (const [at, { buckets = [] }] of histograms) buckets.forEach((bucket) => add(ofNative(indexOf(at, grid), bucket)));
  }
  ofClassic(result, grid).forEach(add);
  // Empty buckets are not painted, but they keep their row.
  const bounds = [...new Set([...sums.values()].flatMap((cell) => [cell.lower, cell.upper]))].sort((a, b) => a - b);
  return { bounds, cells: [...sums.values()].filter((cell) => cell.count > 0) };
}

function ofNative(at: number, [, lower, upper, inside]: Bucket): Cell {
  return { at, lower: parseValue(lower), upper: parseValue(upper), count: parseValue(inside) };
}

/** Classic buckets are cumulative, so each count is reduced by that of the previous bucket. */
function ofClassic(result: RangeSeries[], grid: Grid): Cell[] {
  const counts = new Map<number, Map<number, number>>();
  for (const { metric, values = [] } of result) {
    if (metric.le === undefined) continue;
    const upper = parseValue(metric.le);
    for (const [at, text] of values) {
      const step = indexOf(at, grid);
      const ofStep = counts.get(step) ?? new Map<number, number>();
      counts.set(step, ofStep.set(upper, (ofStep.get(upper) ?? 0) + parseValue(text)));
    }
  }
  return [...counts].flatMap(([at, ofStep]) => {
    const sorted = [...ofStep].sort(([a], [b]) => a - b);
    return sorted.map(([upper, cumulative], index) => {
      const [lower, before] = sorted[index - 1] ?? [Math.min(0, upper), 0];
      return { at, lower, upper, count: cumulative - before };
    });
  });
}
