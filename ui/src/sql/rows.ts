/** The result of a statement, and its conversion to series for a graph. */
import { indexOf, type Grid, type RangeSeries } from "../chart/data";
import { groupBy } from "../lib/groups";
import { parseUtc, shownOffset, shownTime } from "../lib/time";

export type Cell = string | number | boolean | null;

export interface Rows {
  columns: { name: string; type: string }[];
  rows: Cell[][];
}

/** `untimed` counts the rows without a time, which have no place in a graph. */
export type Drawable = { series: RangeSeries[]; grid: Grid; untimed: number } | { problem: string };

/** A graph holds a value for each step of each line. */
const STEPS_MAX = 200_000;
const VALUES_MAX = 2_000_000;

export const isNumber = (type: string) => type === "double" || type === "integer";

/** Shows a timestamp in the selected time zone, with its fraction of a second and its offset. It is then valid as a literal. */
export function cellText(cell: Cell, type: string): string {
  const text = String(cell);
  const seconds = type === "timestamp" ? parseUtc(text) : undefined;
  return seconds === undefined ? text : shownTime(seconds) + (/\.\d*[1-9]\d*/.exec(text)?.[0] ?? "") + shownOffset(seconds);
}

/** Returns one series for each numeric column and each combination of the text columns, or undefined if there are no times or numbers. */
export function seriesOf({ columns, rows }: Rows): Drawable | undefined {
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

  const lines = groups.map((group) => group.map(({ at }) => at));
  const repeated = lines.flatMap((line) => line.filter((at, index) => at === line[index - 1]))[0];
  if (repeated !== undefined) return { problem: `Several rows of one line have the time ${shownTime(repeated)}. Select the columns that tell them apart as text, or aggregate them.` };

  const grid = gridFor(lines, { start: first.at, end: last.at }, Math.min(STEPS_MAX, VALUES_MAX / series.length));
  if (!grid) return { problem: "Some rows are too close together for a range of this length. Select a shorter range, or aggregate them with date_bin." };
  return { series, grid, untimed: rows.length - points.length };
}

/** Returns a grid on which each time of a line has a step of its own, or undefined if that takes too many steps. The times are sorted. */
function gridFor(lines: number[][], { start, end }: Omit<Grid, "step">, stepsMax: number): Grid | undefined {
  // Rounding to milliseconds removes the error of the subtraction, which would add up over the steps.
  const gaps = lines.flatMap((line) => line.slice(1).map((at, index) => Math.round((at - line[index]!) * 1000) / 1000)).sort((a, b) => a - b);
  const withStep = (wanted = 1): Grid => {
    const step = Math.max(wanted, (end - start) / stepsMax);
    return { start, end: start + step * Math.max(1, Math.round((end - start) / step)), step };
  };
  const keepsAll = (grid: Grid) => lines.every((line) => new Set(line.map((at) => indexOf(at, grid))).size === line.length);

  // The usual distance between rows is tried first, because then only missing rows leave gaps.
  return [gaps[gaps.length >> 1], gaps[0]].map(withStep).find(keepsAll);
}
