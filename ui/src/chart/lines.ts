/** Draws line charts, plain or stacked. */
import uPlot from "uplot";
import { drawChart, type ChartParts, type Drawn } from "./base";
import { nearest, paint, type Exemplar } from "./exemplars";
import { themeColor } from "./colors";
import { lonely, stack, times, withGaps, type Column, type Grid } from "./data";
import type { Span } from "./gestures";
import { overlayPainter, type Overlay } from "./overlay";
import { painted } from "./painted";
import { readable } from "../lib/numbers";
import { selector } from "../lib/series";
import { withUnit, type Unit } from "../lib/units";

export interface Line {
  name: string;
  /** The name without the labels that all lines share. */
  shortName: string;
  color: string;
  values: Column;
}

export interface LinesSpec {
  grid: Grid;
  lines: Line[];
  unit?: Unit | undefined;
  isStacked?: boolean | undefined;
  isSmall?: boolean | undefined;
  /** The minimum of the vertical axis. If undefined, the axis fits the values. */
  low?: number | undefined;
  exemplars?: Exemplar[] | undefined;
  overlay?: Overlay | undefined;
  onSpan: (span: Span) => void;
}

const MARGIN = 0.05;
/** A canvas strokes this many points in about 100 ms without a GPU. */
const STROKED_MAX = 50_000;
/** The distances between ticks that are round numbers in KiB, MiB and so on. */
const BINARY_STEPS = Array.from({ length: 80 }, (_, power) => 2 ** (power - 10));

/** Returns the range of the vertical axis with a margin on both sides. The range starts at zero if the values are close to it. */
export function extent(low: number | null, high: number | null): [number, number] {
  if (low === null || high === null) return [0, 1];
  const margin = (high - low) * MARGIN || Math.abs(high) * 0.1 || 1;
  return [low >= 0 && low - margin < 0 ? 0 : low - margin, high + margin];
}

export function drawLines(parent: HTMLElement, { grid, lines, unit, isStacked = false, isSmall, low: lowest, exemplars = [], overlay, onSpan }: LinesSpec): Drawn {
  const columns = lines.map((line) => line.values);
  const drawn = isStacked ? stack(columns) : columns;
  const [fill, edge] = [themeColor("--ink"), themeColor("--card")];
  const isMany = lines.length * times(grid).length > STROKED_MAX;
  const { hooks, ...parts } = isMany ? painted(grid, { columns: drawn, colors: lines.map((line) => line.color), isStacked }) : stroked(grid, lines, drawn, isStacked);
  const threshold = overlay?.threshold;
  const exact = (value: number) => (unit ? `${withUnit(value, unit)} (${readable(value)})` : readable(value));
  return drawChart(parent, {
    grid, isSmall, onSpan, ...parts,
    yAxis: { values: (_, splits) => splits.map((value) => withUnit(value, unit)), ...(unit?.startsWith("bytes") && { incrs: BINARY_STEPS }) },
    y: {
      range: (_, low, high) => {
        const [from, to] = threshold === undefined
          ? extent(isStacked ? Math.min(0, low ?? 0) : low, high)
          : extent(Math.min(low ?? threshold, threshold), Math.max(high ?? threshold, threshold));
        return lowest === undefined ? [from, to] : [lowest, Math.max(to, lowest + Number.EPSILON)];
      },
    },
    hooks: { ...hooks, draw: [(chart) => paint(chart, exemplars, fill, edge), ...(overlay ? [overlayPainter(overlay)] : [])] },
    hint: (chart, index, top, left) => {
      const near = nearest(chart, exemplars, left, top);
      if (near) {
        const { exemplar: { at, value, labels }, y } = near;
        return { at, value: readable(value), name: `exemplar ${selector(labels)}`, color: fill, y };
      }
      let best: { line: Line; at: number; y: number; distance: number } | undefined;
      lines.forEach((line, at) => {
        const value = drawn[at]?.[index];
        if (value === undefined || Number.isNaN(line.values[index])) return;
        const y = chart.valToPos(value, "y");
        const distance = Math.abs(y - top);
        if (!best || distance < best.distance) best = { line, at, y, distance };
      });
      if (!best) return undefined;
      const { line, at, y } = best;
      return { at: grid.start + index * grid.step, value: exact(line.values[index]!), name: line.shortName, color: line.color, y, line: lines.length > 1 ? drawn[at] : undefined };
    },
  });
}

/** Lets uPlot draw the lines, which looks smoother than rasterizing them. */
function stroked(grid: Grid, lines: Line[], drawn: Column[], isStacked: boolean): Pick<ChartParts, "columns" | "series" | "bands" | "hooks"> {
  const series = lines.map((line, index): uPlot.Series => {
    const alone = lonely(drawn[index]!);
    return {
      stroke: line.color,
      // One-pixel lines are much faster to draw.
      width: isStacked ? 1 : 1.5,
      points: alone.length ? { show: true, size: 5, fill: line.color, filter: () => alone } : { show: false },
      ...(isStacked && { fill: `${line.color}66` }),
    };
  });
  // Fills the area between each line and the one below it.
  const bands = isStacked ? lines.slice(1).map((_, index): uPlot.Band => ({ series: [index + 2, index + 1] })) : [];
  return { columns: [times(grid), ...drawn.map(withGaps)], series, bands };
}
