/** The result of a backtest: its totals, its graph and its timelines. */
import { useMemo, useState } from "preact/hooks";
import type { Span } from "../chart/gestures";
import { Timeline } from "../history/timeline";
import { formatDuration } from "../lib/duration";
import { atLeast, count, many } from "../lib/numbers";
import { Empty, Note, Warnings } from "../parts/notes";
import { alertLanes, firingPeriods, receiverLanes, type Backtest } from "./api";
import { ThresholdGraph } from "./threshold_graph";

export function Result({ result, expr, onExpr }: { result: Backtest; expr: string | undefined; onExpr: (expr: string) => void }) {
  const [zoom, setZoom] = useState<Span>();
  const span = useMemo(() => zoom ?? { start: result.start, end: result.end }, [zoom, result]);
  const wouldFire = useMemo(() => firingPeriods(result), [result]);
  const rules = result.rules.filter(({ type }) => type === "alerting");
  const total = (name: "firings" | "firingSeconds" | "evaluations") => rules.reduce((sum, rule) => sum + rule[name], 0);
  const failed = result.rules.filter(({ failures }) => failures > 0);
  const figures = {
    Firings: atLeast(total("firings"), !failed.length),
    "Time firing": failed.length && !total("firings") ? "?" : formatDuration(Math.round(total("firingSeconds"))),
    Notifications: result.receivers.length ? atLeast(result.receivers.reduce((sum, { notifications }) => sum + notifications, 0), !failed.length) : "–",
    Evaluations: count(total("evaluations")),
  };
  return <>
    <Warnings warnings={result.warnings} />
    {failed.map(({ name, failures, lastError }, index) => <Note key={index} kind="error">{many(failures, "evaluation")} of {name} failed: {lastError}</Note>)}
    {result.truncated && <Note kind="warning">The totals are complete, but the timelines show only the first alerts and notifications. Use a shorter range to see all.</Note>}
    <dl class="card figures-row">{Object.entries(figures).map(([name, value]) => <div key={name}><dt>{name}</dt><dd>{value}</dd></div>)}</dl>
    {zoom && <p><button type="button" onClick={() => setZoom(undefined)}>Show the whole range</button></p>}
    {expr && <section class="card" aria-label="Graph">
      <ThresholdGraph {...{ expr, span, wouldFire, onExpr }} onSpan={setZoom} controls={<span class="soft"><span class="swatch" data-kind="would fire" /> would have fired</span>} />
    </section>}
    {!total("firings") && !failed.length && <Empty title="No alert would have fired" />}
    <Timeline title="Alerts" lanes={alertLanes(result)} span={span} onSpan={setZoom} />
    <Timeline title="Receivers" lanes={receiverLanes(result)} span={span} onSpan={setZoom} />
  </>;
}
