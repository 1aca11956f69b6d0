/** Runs a range query and draws it, for the pages that compose the expression themselves. */
import { useMemo } from "preact/hooks";
import { postOrPartial } from "../api/partial";
import { useRequested } from "../api/requested";
import { gridOf, type RangeSeries } from "../chart/data";
import type { Span } from "../chart/gestures";
import type { LinesSpec } from "../chart/lines";
import { Note, Warnings } from "../parts/notes";
import { LineGraph } from "./line_graph";
import { stepOf, type Density } from "./panel";

const SERIES_MAX = 200;

export async function queryRange({ query, span, density }: { query: string; span: Span; density?: Density }, signal: AbortSignal) {
  const grid = { ...span, step: stepOf({ range: span.end - span.start, step: density }) };
  const { data, warnings } = await postOrPartial<{ result: RangeSeries[] }>("query_range", { query, ...grid, limit: SERIES_MAX }, signal);
  return { series: data.result, grid: gridOf(grid, data.result), warnings };
}

export function RangeGraph({ query, span, ...drawing }: Pick<LinesSpec, "unit" | "overlay" | "onSpan"> & { query: string; span: Span }) {
  const { data, error, isRunning } = useRequested(queryRange, useMemo(() => ({ query, span }), [query, span]), { keepsData: true });
  return <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
    {error && <Note kind="error">The graph cannot be loaded: {error}</Note>}
    {!data && !error && <p class="soft">Loading…</p>}
    {data && <><Warnings warnings={data.warnings} /><LineGraph series={data.series} grid={data.grid} isSmall {...drawing} /></>}
  </div>;
}
