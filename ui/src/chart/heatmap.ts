/** Draws a histogram over time. Each bucket is a row, and the colour shows its count. */
import type uPlot from "uplot";
import { short } from "../lib/numbers";
import { drawChart, type Drawn } from "./base";
import { heatColor, themeColor } from "./colors";
import { times, type Grid } from "./data";
import type { Span } from "./gestures";
import type { Cell, Heat } from "./heat";

export interface HeatSpec {
  grid: Grid;
  heat: Heat;
  onSpan: (span: Span) => void;
}

const LABEL_HEIGHT_PX = 18;

const boundText = (bound: number | undefined) => (bound === undefined ? "" : Number.isFinite(bound) ? short(bound) : bound > 0 ? "+Inf" : "-Inf");

export function drawHeatmap(parent: HTMLElement, { grid, heat, onSpan }: HeatSpec): Drawn {
  const { bounds, cells } = heat;
  const rows = new Map(bounds.map((bound, row) => [bound, row]));
  const row = (bound: number) => rows.get(bound) ?? 0;
  const highest = cells.reduce((most, cell) => Math.max(most, cell.count), 0);
  const columns = new Map<number, Cell[]>();
  cells.forEach((cell) => columns.set(cell.at, [...(columns.get(cell.at) ?? []), cell]));
  // A light text colour indicates the dark theme.
  const isDark = Number(/\d+/.exec(themeColor("--ink"))?.[0]) > 128;

  const paint = (chart: uPlot) => {
    const { ctx, bbox } = chart;
    ctx.save();
    ctx.beginPath();
    ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
    ctx.clip();
    for (const cell of cells) {
      const at = grid.start + cell.at * grid.step;
      const left = Math.floor(chart.valToPos(at - grid.step / 2, "x", true));
      const right = Math.ceil(chart.valToPos(at + grid.step / 2, "x", true));
      const top = Math.round(chart.valToPos(row(cell.upper), "y", true));
      const bottom = Math.round(chart.valToPos(row(cell.lower), "y", true));
      ctx.fillStyle = heatColor(cell.count / highest, isDark);
      ctx.fillRect(left, top, right - left, bottom - top);
    }
    ctx.restore();
  };

  const splits = (chart: uPlot) => {
    const every = Math.max(1, Math.ceil((bounds.length * LABEL_HEIGHT_PX) / Math.max(1, chart.over?.clientHeight || 300)));
    return bounds.flatMap((_, at) => (at % every === 0 ? [at] : []));
  };
  const all = times(grid);
  const { chart: drawn, destroy } = drawChart(parent, {
    grid, onSpan,
    columns: [all, all.map(() => null)],
    series: [{ paths: () => null, points: { show: false } }],
    y: { range: [0, Math.max(1, bounds.length - 1)] },
    yAxis: { splits, values: (_, at) => at.map((index) => boundText(bounds[index])), grid: { show: false } },
    hooks: { drawAxes: [paint] },
    hint: (chart, index, top) => {
      const place = chart.posToVal(top, "y");
      const cell = columns.get(index)?.find(({ lower, upper }) => row(lower) <= place && place < row(upper));
      if (!cell) return undefined;
      return {
        at: grid.start + index * grid.step, value: short(cell.count), color: heatColor(cell.count / highest, isDark),
        name: `from ${boundText(cell.lower)} to ${boundText(cell.upper)}`, y: chart.valToPos((row(cell.lower) + row(cell.upper)) / 2, "y"),
      };
    },
  });
  const scale = parent.appendChild(scaleElement(highest, isDark));
  return { chart: drawn, destroy: () => {
    destroy();
    scale.remove();
  } };
}

/** Creates the legend of the colour scale. */
function scaleElement(highest: number, isDark: boolean): HTMLElement {
  const box = document.createElement("div");
  const bar = document.createElement("span");
  const stops = Array.from({ length: 21 }, (_, at) => heatColor(at / 20, isDark));
  box.className = "heat-scale soft";
  bar.style.background = `linear-gradient(to right, ${stops.join()})`;
  box.append("0", bar, short(highest));
  return box;
}
