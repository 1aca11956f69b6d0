/** Draws the result of a range query. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { seriesColor } from "../chart/colors";
import { column, times, type Grid, type RangeSeries } from "../chart/data";
import type { Span } from "../chart/gestures";
import { hasBuckets, heat } from "../chart/heat";
import { drawHeatmap } from "../chart/heatmap";
import { commonLabels, distinctName } from "../chart/legend";
import { drawLines, type Line } from "../chart/lines";
import { useLatest } from "../lib/latest";
import { many } from "../lib/numbers";
import { seriesName } from "../lib/series";
import { Empty, Note } from "../parts/notes";
import { Filter, fits } from "../parts/page";
import { THEME_CHANGED } from "../shell/theme";
import { useExemplars } from "./ask";
import { Legend } from "./legend";
import type { Panel } from "./panel";

/** With more series than this, the legend gets a filter. */
const FILTERED_MIN = 20;

interface Properties {
  result: RangeSeries[];
  grid: Grid;
  panel: Panel;
  onChange: (change: Partial<Panel>) => void;
}

export function Graph({ result, grid, panel, onChange }: Properties) {
  // Memoized per result, so that changing the display mode does not parse up to a million values again.
  const withValues = useMemo(() => result.filter((series) => series.values?.length), [result]);
  const { display } = panel;
  const onSpan = ({ start, end }: Span) => onChange({ range: Math.max(1, Math.round(end - start)), end: Math.round(end) });
  if (!result.length || (display !== "heatmap" && withValues.length)) return <Lines series={withValues} left={result.length - withValues.length} {...{ grid, panel, onChange, onSpan }} />;
  if (hasBuckets(result)) return <Heatmap {...{ result, grid, onSpan }} />;
  return <Empty title="No buckets for a heatmap">
    A heatmap needs a native histogram, or the buckets of a classic histogram: <code>sum by (le) (rate(…_bucket[5m]))</code>
  </Empty>;
}

/** Calls `draw`, and calls it again when the theme changes. `draw` returns a cleanup function. `label` is for screen readers. */
function Chart({ draw, label }: { draw: (parent: HTMLElement) => () => void; label: string }) {
  const place = useRef<HTMLDivElement>(null);
  const [theme, setTheme] = useState(0);
  useEffect(() => {
    const changed = () => setTheme((before) => before + 1);
    const system = matchMedia("(prefers-color-scheme: dark)");
    window.addEventListener(THEME_CHANGED, changed);
    system.addEventListener("change", changed);
    return () => {
      window.removeEventListener(THEME_CHANGED, changed);
      system.removeEventListener("change", changed);
    };
  }, []);
  useEffect(() => (place.current ? draw(place.current) : undefined), [draw, theme]);
  // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- the arrow, plus and minus keys pan and zoom
  return <div ref={place} class="chart" role="img" aria-label={label} tabindex={0} />;
}

interface Drawing {
  grid: Grid;
  onSpan: (span: Span) => void;
}

function Heatmap({ result, grid, onSpan }: Drawing & { result: RangeSeries[] }) {
  const latest = useLatest(onSpan);
  const draw = useMemo(() => {
    const buckets = heat(result, grid);
    return (parent: HTMLElement) =>
      drawHeatmap(parent, { grid, heat: buckets, onSpan: (span) => latest.current(span) }).destroy;
  }, [result, grid, latest]);
  return <><Chart draw={draw} label="Heatmap of the buckets over time" /><div class="under-chart"><Hints /></div></>;
}

function Lines({ series, left, grid, panel, onChange, onSpan }: Drawing & Omit<Properties, "result"> & { series: RangeSeries[]; left: number }) {
  const latest = useLatest(onSpan);
  const { low } = panel;
  const isStacked = panel.display === "stacked";
  const common = useMemo(() => commonLabels(series.map((one) => one.metric)), [series]);
  const lines = useMemo(() => {
    const { length } = times(grid);
    return series.map((one, index): Line =>
      ({ name: seriesName(one.metric), shortName: distinctName(one.metric, common), color: seriesColor(index), values: column(one, grid, length) }));
  }, [series, common, grid]);
  const [hidden, setHidden] = useState<ReadonlySet<string>>(new Set());
  const [filter, setFilter] = useState("");
  const found = useMemo(() => (filter.trim() ? lines.filter((line) => fits(filter, line.name)) : lines), [lines, filter]);
  const { exemplars, error } = useExemplars(panel, grid);
  const draw = useMemo(() => (parent: HTMLElement) => drawLines(parent, {
    grid, isStacked, low, exemplars, lines: found.filter((line) => !hidden.has(line.name)),
    onSpan: (span) => latest.current(span),
  }).destroy, [found, hidden, isStacked, low, exemplars, grid, latest]);

  const toggle = (line: Line, isOnly: boolean) => {
    const others = lines.filter((other) => other !== line).map((other) => other.name);
    if (isOnly) return setHidden(hidden.size === others.length && !hidden.has(line.name) ? new Set() : new Set(others));
    const next = new Set(hidden);
    if (!next.delete(line.name)) next.add(line.name);
    return setHidden(next);
  };
  return <>
    {left > 0 && <Note kind="info">Not shown: {many(left, "native histogram series", "native histogram series")}. Switch to the heatmap to see native histograms.</Note>}
    {error && <Note kind="error">{error}</Note>}
    <Chart draw={draw} label={`Graph of ${many(found.length, "series", "series")}`} />
    <div class="under-chart">
      {!isStacked && <label><input type="checkbox" checked={low !== undefined} onChange={(event) => onChange({ low: event.currentTarget.checked ? 0 : undefined })} /> Start at {low ?? 0}</label>}
      <label title="Individual observations with the trace that they belong to"><input type="checkbox" checked={panel.hasExemplars}
        onChange={(event) => onChange({ hasExemplars: event.currentTarget.checked })} /> Exemplars{panel.hasExemplars && !exemplars.length && ": none"}</label>
      {lines.length > FILTERED_MIN && <Filter value={filter} onChange={setFilter} placeholder="filter series" />}
      <Hints />
    </div>
    {found.length
      ? <Legend lines={found} common={common} hidden={hidden} onToggle={toggle} />
      : <div class="legend soft">{lines.length ? "No series match the filter." : "No series match at this time."}</div>}
  </>;
}

function Hints() {
  return <p class="soft hints">Drag to zoom in, double-click to zoom out, Shift-drag to pan.</p>;
}
