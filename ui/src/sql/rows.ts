/** The result of a statement, and its conversion to series for a graph. */
import type { Grid, RangeSeries } from "../chart/data";
import { groupBy } from "../lib/groups";
import { parseUtc, shownTime } from "../lib/time";

export type Cell = string | number | boolean | null;

export interface Rows {
  columns: { name: string; type: string }[];
  rows: Cell[][];
}

const STEPS_MAX = 2000;

export const isNumber = (type: string) => type === "double" || type === "integer";

/** Shows a timestamp in the selected time zone, with its fraction of a second. */
export function cellText(cell: Cell, type: string): string {
  const text = String(cell);
  const seconds = type === "timestamp" ? parseUtc(text) : undefined;
  return seconds === undefined ? text : shownTime(seconds) + (/\.\d*[1-9]\d*/.exec(text)?.[0] ?? "");
}

/** Returns one series for each numeric column and each combination of the text columns, or undefined if there are no times or numbers. */
export function seriesOf({ columns, rows }: Rows): { series: RangeSeries[]; grid: Grid } | undefined {
  const all = columns.map((column, at) => ({ ...column, at }));
  const time = all.find(({ type }) => type === "timestamp");
  const labels = all.filter(({ type }) => type !== "timestamp" && !isNumber(type));
  const points = rows.map((row) => ({ row, at: parseUtc(String(time && row[time.at])) ?? Number.NaN })).filter(({ at }) => !Number.isNaN(at)).sort((a, b) => a.at - b.at);
  const groups = [...groupBy(points, ({ row }) => JSON.stringify(labels.map(({ at }) => row[at]))).values()];
  const series = all.filter(({ type }) => isNumber(type)).flatMap((column) => groups.map((group): RangeSeries => ({
    metric: { __name__: column.name, ...Object.fromEntries(labels.map(({ name, at }) => [name, String(group[0]?.row[at] ?? "")])) },
    values: group.map(({ row, at }) => [at, String(row[column.at] ?? "NaN")]),
  })));
  const [first, last] = [points[0], points.at(-1)];
  if (!series.length || !first || !last) return undefined;
  // The usual distance between the rows of a series is the step, so that only missing rows leave gaps.
  const gaps = groups.flatMap((group) => group.slice(1).map(({ at }, index) => at - group[index]!.at)).filter(Boolean).sort((a, b) => a - b);
  const step = Math.max(gaps[gaps.length >> 1] ?? 1, (last.at - first.at) / STEPS_MAX);
  return { series, grid: { start: first.at, end: first.at + step * Math.max(1, Math.round((last.at - first.at) / step)), step } };
}
