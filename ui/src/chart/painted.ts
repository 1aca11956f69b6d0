/** Rasterizes lines onto the chart when there are too many for uPlot to stroke. */
import type uPlot from "uplot";
import type { ChartParts } from "./base";
import { times, type Column, type Grid } from "./data";
import { drawLine, fillDown, finish, newRaster, pixelOf, type Places } from "./raster";

interface Painted {
  colors: string[];
  /** For stacked lines, the upper edge of each. */
  columns: Column[];
  isStacked: boolean;
}

const FILL_OPACITY = 0.4;

/** uPlot receives only the minimum and maximum of each step, which it needs to scale the axis. */
export function painted(grid: Grid, spec: Painted): Pick<ChartParts, "columns" | "series" | "hooks"> {
  const at = times(grid);
  const canvas = document.createElement("canvas");
  const nothing = (): uPlot.Series => ({ paths: () => null, points: { show: false } });
  return {
    columns: [at, ...ends(spec.columns, at.length)],
    series: [nothing(), nothing()],
    hooks: { drawAxes: [(chart) => paint(chart, canvas, at, spec)] },
  };
}

/** Returns the lowest and the highest value of each step. */
export function ends(columns: Column[], length: number): [lowest: (number | null)[], highest: (number | null)[]] {
  const lowest = new Float64Array(length).fill(Infinity);
  const highest = new Float64Array(length).fill(-Infinity);
  for (const values of columns) {
    for (let index = 0; index < length; index++) {
      const value = values[index]!;
      if (value < lowest[index]!) lowest[index] = value;
      if (value > highest[index]!) highest[index] = value;
    }
  }
  const known = (value: number) => (Number.isFinite(value) ? value : null);
  return [Array.from(lowest, known), Array.from(highest, known)];
}

function paint(chart: uPlot, canvas: HTMLCanvasElement, at: number[], { columns, colors, isStacked }: Painted) {
  const { left, top } = chart.bbox;
  const [width, height] = [Math.round(chart.bbox.width), Math.round(chart.bbox.height)];
  const zero = chart.valToPos(0, "y", true) - top;
  const places: Places = { x: Float64Array.from(at, (time) => chart.valToPos(time, "x", true) - left), zero, scale: zero - (chart.valToPos(1, "y", true) - top) };
  const raster = newRaster(width, height);
  const floors = new Int32Array(width).fill(Math.min(height, Math.max(0, Math.round(zero))));
  const thickness = Math.max(1, Math.round(devicePixelRatio));
  columns.forEach((values, index) => {
    const color = colors[index] ?? "";
    if (isStacked) fillDown(raster, places, values, floors, pixelOf(color, FILL_OPACITY));
    else drawLine(raster, places, values, pixelOf(color), thickness);
  });
  // Draw the lines last, because the fills would cover half of each line.
  if (isStacked) columns.forEach((values, index) => drawLine(raster, places, values, pixelOf(colors[index] ?? ""), thickness));
  Object.assign(canvas, { width, height });
  canvas.getContext("2d", { willReadFrequently: true })?.putImageData(finish(raster), 0, 0);
  chart.ctx.drawImage(canvas, left, top);
}
