/** A small graph of one metric, as a button that selects it. */
import { useMemo } from "preact/hooks";
import { useRequested } from "../api/requested";
import { column, times, type Column } from "../chart/data";
import type { Span } from "../chart/gestures";
import { summary } from "../chart/legend";
import { withUnit } from "../lib/units";
import { queryRange } from "../query/range_graph";
import type { Metadata } from "./api";
import { overviewQuery, type View } from "./overview_query";

/** Returns an SVG path in a square of 100 by 100. A value between two gaps is a dot. */
export function sparkline(values: Column): string {
  const { min, max } = summary(values);
  const point = (value: number, at: number) => `${(100 * at / Math.max(1, values.length - 1)).toFixed(1)} ${(max > min ? 100 * (max - value) / (max - min) : 50).toFixed(1)}`;
  return Array.from(values, (value, at) => (Number.isNaN(value) ? "" : Number.isNaN(values[at - 1] ?? Number.NaN) ? `M${point(value, at)}h0` : `L${point(value, at)}`)).join("");
}

export function MetricTile({ name, about, view, span, onSelect }: { name: string; about: Metadata | undefined; view: View; span: Span; onSelect: () => void }) {
  const { query, unit, about: shown } = overviewQuery({ name, type: about?.type ?? "" }, view);
  const { data, error } = useRequested(queryRange, useMemo(() => ({ query, span, density: "low" as const }), [query, span]), { keepsData: true });
  const values = data && column(data.series[0] ?? { metric: {} }, data.grid, times(data.grid).length);
  const { last, min, max } = summary(values ?? new Float64Array());
  return <button type="button" class="card metric-tile" title={error ?? about?.help} onClick={onSelect}>
    <span class="mono">{name}</span>
    {values && !Number.isNaN(last) ? <>
      <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true"><path d={sparkline(values)} /></svg>
      <span><b>{withUnit(last, unit)}</b> <span class="soft">{shown}{max > min && `, ${withUnit(min, unit)} to ${withUnit(max, unit)}`}</span></span>
    </> : <span class={error ? "failed" : "soft"}>{error ? "The graph cannot be loaded." : data ? "No values in this range" : "Loading…"}</span>}
  </button>;
}
