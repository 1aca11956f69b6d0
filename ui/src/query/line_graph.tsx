/** A line chart with a legend that hides and filters its series. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { Chart } from "../chart/chart";
import { seriesColor } from "../chart/colors";
import { column, times, type RangeSeries } from "../chart/data";
import { commonLabels, distinctName } from "../chart/legend";
import { drawLines, type Line, type LinesSpec } from "../chart/lines";
import { fits } from "../lib/filter";
import { useLatest } from "../lib/latest";
import { many } from "../lib/numbers";
import { seriesName } from "../lib/series";
import { Filter } from "../parts/page";
import { Legend } from "./legend";

/** With more series than this, the legend gets a filter. One that has a text stays, because it still hides series. */
const FILTERED_MIN = 20;

/** The children are shown below the chart. */
export function LineGraph({ series, grid, unit, isStacked, isSmall, low, exemplars, overlay, onSpan, children }: Omit<LinesSpec, "lines"> & { series: RangeSeries[]; children?: ComponentChildren }) {
  const latest = useLatest(onSpan);
  const common = useMemo(() => commonLabels(series.map((one) => one.metric)), [series]);
  const lines = useMemo(() => {
    const { length } = times(grid);
    return series.map((one, index): Line =>
      ({ name: seriesName(one.metric), shortName: distinctName(one.metric, common), color: seriesColor(index), values: column(one, grid, length) }));
  }, [series, common, grid]);
  const [hidden, setHidden] = useState<ReadonlySet<string>>(new Set());
  const [filter, setFilter] = useState("");
  const found = useMemo(() => (filter.trim() ? lines.filter((line) => fits(filter, line.name)) : lines), [lines, filter]);
  const draw = useMemo(() => (parent: HTMLElement) => drawLines(parent, {
    grid, unit, isStacked, isSmall, low, exemplars, overlay, lines: found.filter((line) => !hidden.has(line.name)),
    onSpan: (span) => latest.current(span),
  }).destroy, [found, hidden, unit, isStacked, isSmall, low, exemplars, overlay, grid, latest]);

  const toggle = (line: Line, isOnly: boolean) => {
    const others = lines.filter((other) => other !== line).map((other) => other.name);
    if (isOnly) return setHidden(hidden.size === others.length && !hidden.has(line.name) ? new Set() : new Set(others));
    const next = new Set(hidden);
    if (!next.delete(line.name)) next.add(line.name);
    return setHidden(next);
  };
  return <>
    <Chart draw={draw} label={`Graph of ${many(found.length, "series", "series")}`} />
    <div class="under-chart">
      {children}
      {(lines.length > FILTERED_MIN || filter !== "") && <Filter value={filter} onChange={setFilter} placeholder="filter series" />}
      <Hints />
    </div>
    {found.length
      ? <Legend lines={found} common={common} unit={unit} hidden={hidden} onToggle={toggle} />
      : <div class="legend soft">{lines.length ? "No series match the filter." : "No series match at this time."}</div>}
  </>;
}

export function Hints() {
  return <p class="soft hints">Drag to zoom in, double-click to zoom out, Shift-drag to pan.</p>;
}
