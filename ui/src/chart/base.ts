/** The parts that all time series charts share: axes, tooltip, panning and zooming. */
import uPlot from "uplot";
import { short } from "../lib/numbers";
import { shownTime } from "../lib/time";
import { isUtc } from "../lib/zone";
import { themeColor } from "./colors";
import type { Column, Grid } from "./data";
import { outlineOver } from "./outline";
import { watchGestures, zoomed, type Span } from "./gestures";

const HEIGHT = 380;
const HEIGHT_NARROW = 280;
const NARROW = 600;
const SELECTED_MIN_PX = 4;
const HINT_WIDTH_MAX = 420;
const DAY = 86_400;

/** The content of the tooltip. `y` is its position on the vertical axis. */
export interface Hint {
  at: number;
  value: string;
  name: string;
  color: string;
  y: number;
  /** The series' position on the vertical axis at each step, for highlighting it above the other lines. */
  line?: Column | undefined;
}

export interface ChartParts {
  grid: Grid;
  isSmall?: boolean | undefined;
  columns: uPlot.AlignedData;
  series: uPlot.Series[];
  bands?: uPlot.Band[];
  y: uPlot.Scale;
  yAxis?: uPlot.Axis;
  hooks?: uPlot.Hooks.Arrays;
  hint: (chart: uPlot, index: number, y: number, x: number) => Hint | undefined;
  /** Called when the user selects a time range. */
  onSpan: (span: Span) => void;
}

export interface Drawn {
  chart: uPlot;
  destroy: () => void;
}

function size(parent: HTMLElement, isSmall = false) {
  const width = Math.max(200, parent.clientWidth);
  return { width, height: isSmall || width < NARROW ? HEIGHT_NARROW : HEIGHT };
}

/** Returns the labels of the time axis. The first label and the first label of each day include the date. */
export function timeLabels(splits: number[], increment: number): string[] {
  return splits.map((at, index) => {
    const [day = "", clock = ""] = shownTime(at).split(" ");
    const time = increment < 60 ? clock : clock.slice(0, 5);
    if (increment >= DAY) return day.slice(5);
    const isNewDay = index === 0 || shownTime(splits[index - 1] ?? 0).slice(0, 10) !== day;
    return isNewDay ? `${time}\n${day.slice(5)}` : time;
  });
}

/** Returns the minimum distance between time labels in pixels. A narrow chart packs them closer, unless they may include seconds. */
function timeSpace(_chart: uPlot, _axis: number, start: number, end: number, width: number): number {
  return width < NARROW && end - start >= 240 ? 42 : 70;
}

export function drawChart(parent: HTMLElement, parts: ChartParts): Drawn {
  const { grid, onSpan, hint } = parts;
  const soft = themeColor("--soft");
  const line = themeColor("--line");
  const axis: uPlot.Axis = { stroke: soft, grid: { stroke: line, width: 1 }, ticks: { stroke: line, width: 1, size: 4 }, font: "12px system-ui, sans-serif" };
  const shown = (chart: uPlot): Span => ({ start: chart.scales.x?.min ?? grid.start, end: chart.scales.x?.max ?? grid.end });
  const pointer = hintElement(parent);
  // Rescales the existing data immediately, while the new response is pending.
  const show = ({ start, end }: Span) => chart.setScale("x", { min: start, max: end });
  const go = (span: Span) => {
    show(span);
    onSpan(span);
  };
  let outline: ReturnType<typeof outlineOver> | undefined;
  const chart = new uPlot({
    ...size(parent, parts.isSmall),
    legend: { show: false },
    // Half of the last time label extends past the right edge.
    padding: [null, 28, null, null],
    // The time zone determines where days start on the axis.
    ...(isUtc() && { tzDate: (at: number) => uPlot.tzDate(new Date(at * 1000), "UTC") }),
    scales: { x: { time: true, range: (_, min, max) => [min, max] }, y: parts.y },
    axes: [
      { ...axis, space: timeSpace, values: (_, splits, _axis, _space, increment) => timeLabels(splits, increment) },
      { ...axis, size: (_, values) => 16 + 7 * Math.max(2, ...(values ?? []).map((value) => value?.length ?? 0)), values: (_, splits) => splits.map(short), ...parts.yAxis },
    ],
    series: [{}, ...parts.series],
    bands: parts.bands ?? [],
    cursor: {
      y: false,
      points: { show: false },
      drag: { x: true, y: false, setScale: false },
      bind: { dblclick: (self) => () => {
        go(zoomed(shown(self), 2));
        return null;
      } },
    },
    hooks: {
      ...parts.hooks,
      setSelect: [(self) => {
        if (self.select.width < SELECTED_MIN_PX) return;
        const [start, end] = [self.posToVal(self.select.left, "x"), self.posToVal(self.select.left + self.select.width, "x")];
        self.setSelect({ left: 0, width: 0, top: 0, height: 0 }, false);
        go({ start, end });
      }],
      setCursor: [(self) => {
        const { idx, left = -1, top = -1 } = self.cursor;
        const found = left < 0 || idx === null || idx === undefined ? undefined : hint(self, idx, top, left);
        pointer.show(found, self, left);
        outline?.(found?.line && { color: found.color, values: found.line });
      }],
    },
  }, parts.columns, parent);
  show(grid);
  outline = outlineOver(chart);
  const stopGestures = watchGestures(chart.over, parent, {
    span: () => shown(chart),
    preview: eachFrame((span: Span) => chart.root.isConnected && show(span)),
    commit: go,
  });
  const resized = new ResizeObserver(() => {
    const next = size(parent, parts.isSmall);
    // The observer also reports the initial size, which has already been drawn.
    if (next.width !== chart.width || next.height !== chart.height) chart.setSize(next);
  });
  resized.observe(parent);
  const destroy = () => {
    resized.disconnect();
    stopGestures();
    chart.destroy();
    pointer.remove();
  };
  return { chart, destroy };
}

/** Runs `act` at most once per frame, with the newest value. Drawing many lines takes longer than the time between pointer events. */
function eachFrame<T>(act: (value: T) => void): (value: T) => void {
  let newest: { value: T } | undefined;
  return (value) => {
    if (!newest) {
      requestAnimationFrame(() => {
        if (newest) act(newest.value);
        newest = undefined;
      });
    }
    newest = { value };
  };
}

function hintElement(parent: HTMLElement) {
  const box = document.createElement("div");
  const dot = document.createElement("div");
  const time = document.createElement("div");
  const value = document.createElement("b");
  const name = document.createElement("span");
  box.className = "hint";
  dot.className = "hint-dot";
  time.className = "soft";
  name.className = "mono";
  box.append(time, value, " ", name);
  box.hidden = dot.hidden = true;
  parent.append(box, dot);
  return {
    show(hint: Hint | undefined, chart: uPlot, left: number) {
      box.hidden = dot.hidden = !hint;
      if (!hint) return;
      time.textContent = shownTime(hint.at);
      value.textContent = hint.value;
      name.textContent = hint.name;
      const x = chart.over.offsetLeft + chart.valToPos(hint.at, "x");
      const y = chart.over.offsetTop + hint.y;
      dot.style.cssText = `left:${x}px;top:${y}px;background:${hint.color}`;
      const isRight = left > chart.over.clientWidth / 2;
      const side = isRight ? `right:${parent.clientWidth - x + 12}px` : `left:${x + 12}px`;
      // The tooltip stays at the edge that is farther from the point, so that it does not cover the line.
      const { offsetTop, clientHeight } = chart.over;
      const edge = hint.y > clientHeight / 2 ? `top:${offsetTop}px` : `bottom:${parent.clientHeight - offsetTop - clientHeight}px`;
      const floating = `${edge};${side};max-width:${Math.min(HINT_WIDTH_MAX, (isRight ? x : parent.clientWidth - x) - 12)}px`;
      // A narrow chart has no room for it, so it goes below the lines.
      box.style.cssText = parent.clientWidth < NARROW ? `top:${offsetTop + clientHeight}px;left:0;right:0` : floating;
    },
    remove() {
      box.remove();
      dot.remove();
    },
  };
}
