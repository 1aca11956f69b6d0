/** Draws the result of a panel's range query. */
import { useMemo } from "preact/hooks";
import { Chart } from "../chart/chart";
import type { Grid, RangeSeries } from "../chart/data";
import type { Span } from "../chart/gestures";
import { hasBuckets, heat } from "../chart/heat";
import { drawHeatmap } from "../chart/heatmap";
import { useLatest } from "../lib/latest";
import { many } from "../lib/numbers";
import { unitOf } from "../lib/units";
import { Empty, Note } from "../parts/notes";
import { useExemplars } from "./ask";
import { Hints, LineGraph } from "./line_graph";
import type { Panel } from "./panel";
import { rangeOf } from "./time_range";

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
  const onSpan = (span: Span) => onChange(rangeOf(span));
  if (!result.length || (display !== "heatmap" && withValues.length)) return <Lines series={withValues} left={result.length - withValues.length} {...{ grid, panel, onChange, onSpan }} />;
  if (hasBuckets(result)) return <Heatmap {...{ result, grid, onSpan }} />;
  return <Empty title="No buckets for a heatmap">
    A heatmap needs a native histogram, or the buckets of a classic histogram: <code>sum by (le) (rate(…_bucket[5m]))</code>
  </Empty>;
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
  const { low } = panel;
  const isStacked = panel.display === "stacked";
  const { exemplars, error } = useExemplars(panel, grid);
  return <>
    {left > 0 && <Note kind="info">Not shown: {many(left, "native histogram series", "native histogram series")}. Switch to the heatmap to see native histograms.</Note>}
    {error && <Note kind="error">{error}</Note>}
    <LineGraph {...{ series, grid, isStacked, low, exemplars, onSpan }} unit={unitOf(panel.expr)}>
      {!isStacked && <label><input type="checkbox" checked={low !== undefined} onChange={(event) => onChange({ low: event.currentTarget.checked ? 0 : undefined })} /> Start at {low ?? 0}</label>}
      <label title="Individual observations with the trace that they belong to"><input type="checkbox" checked={panel.hasExemplars}
        onChange={(event) => onChange({ hasExemplars: event.currentTarget.checked })} /> Exemplars{panel.hasExemplars && !error && !exemplars.length && ": none"}</label>
    </LineGraph>
  </>;
}
