/** Draws exemplars on a graph. An exemplar is a single observation with the labels of its trace. */
import type uPlot from "uplot";
import { parseValue, type Labels } from "../lib/series";
import { indexOf, type Grid } from "./data";

export interface Exemplar {
  at: number;
  value: number;
  labels: Labels;
}

/** The format that the API returns. */
export interface SeriesExemplars {
  seriesLabels: Labels;
  exemplars: { labels: Labels; value: string; timestamp: number }[];
}

const SIZE_PX = 4;
/** The maximum distance at which the pointer selects an exemplar. */
const REACH_PX = 9;

/** Keeps the highest exemplar of each step. There may be thousands, and users usually look for the slow requests. */
export function highest(all: SeriesExemplars[], grid: Grid): Exemplar[] {
  const best = new Map<number, Exemplar>();
  for (const { exemplars } of all) {
    for (const { labels, value: text, timestamp: at } of exemplars) {
      const value = parseValue(text);
      const step = indexOf(at, grid);
      if (Number.isFinite(value) && value > (best.get(step)?.value ?? -Infinity)) best.set(step, { at, value, labels });
    }
  }
  return [...best.values()];
}

/** Returns the position of an exemplar on the chart, clamped to the range of the vertical axis. */
function place(chart: uPlot, { at, value }: Exemplar, onCanvas = false): [x: number, y: number] {
  const { min = value, max = value } = chart.scales.y ?? {};
  const shown = Math.min(Math.max(value, min ?? value), max ?? value);
  return [chart.valToPos(at, "x", onCanvas), chart.valToPos(shown, "y", onCanvas)];
}

export function paint(chart: uPlot, exemplars: Exemplar[], fill: string, edge: string) {
  const { ctx } = chart;
  const size = SIZE_PX * devicePixelRatio;
  ctx.save();
  ctx.fillStyle = fill;
  ctx.strokeStyle = edge;
  for (const exemplar of exemplars) {
    const [x, y] = place(chart, exemplar, true);
    ctx.beginPath();
    ctx.moveTo(x, y - size);
    ctx.lineTo(x + size, y);
    ctx.lineTo(x, y + size);
    ctx.lineTo(x - size, y);
    ctx.closePath();
    ctx.fill();
    ctx.stroke();
  }
  ctx.restore();
}

export function nearest(chart: uPlot, exemplars: Exemplar[], left: number, top: number): { exemplar: Exemplar; y: number } | undefined {
  for (const exemplar of exemplars) {
    const [x, y] = place(chart, exemplar);
    if (Math.hypot(x - left, y - top) <= REACH_PX) return { exemplar, y };
  }
  return undefined;
}
