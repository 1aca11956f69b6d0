/** Details of one metric: its graph by any label, its labels, suggested queries, and the rules and clients that use it. */
import { useMemo } from "preact/hooks";
import { canRead } from "../access/session";
import { rules } from "../alerts/api";
import type { Matcher } from "../alerts/matchers";
import { get } from "../api/client";
import { getOrPartial } from "../api/partial";
import { usePolled } from "../api/polled";
import { useRequested } from "../api/requested";
import type { Span } from "../chart/gestures";
import { count, many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { useSetting } from "../lib/setting";
import { ExpressionLink, queryAddress } from "../parts/expression_link";
import { Note } from "../parts/notes";
import { RangeGraph } from "../query/range_graph";
import { labelUses, type LabelUse, type Metadata } from "./api";
import { Clients, type Client } from "./clients";
import { overviewQuery, uncountedSelector, type View } from "./overview_query";
import { suggestions } from "./suggestions";

const EVERY_MS = 60_000;
const SERIES_MAX = 10_000;

/** Returns whether an expression contains the metric name as a whole word. */
export function uses(expr: string, metric: string): boolean {
  return expr.split(/[^\w:.]+/).includes(metric);
}

const matchingSeries = (match: string, signal: AbortSignal) => getOrPartial<Labels[]>("series", { "match[]": match, limit: SERIES_MAX }, signal);

interface Properties {
  name: string;
  about: Metadata | undefined;
  view: View;
  span: Span;
  onSpan: (span: Span) => void;
  onMatchers: (matchers: Matcher[]) => void;
}

export function MetricDetails({ name, about, view, span, onSpan, onMatchers }: Properties) {
  const [chosen, setBy] = useSetting("by");
  const series = useRequested(matchingSeries, uncountedSelector([{ name: "__name__", value: name, isRegex: false }, ...view.matchers]), { keepsData: true });
  const labels = useMemo(() => labelUses(series.data?.data ?? []), [series.data]);
  // The choice stays in the URL when another metric is selected, which may lack the label.
  const by = !series.data || labels.some((label) => label.name === chosen) ? chosen : "";
  const { query, expr, unit, about: shown } = overviewQuery({ name, type: about?.type ?? "" }, { ...view, by });
  const only = (label: string, value: string) => onMatchers([...view.matchers.filter((one) => one.name !== label), { name: label, value, isRegex: false }]);
  return <section class="card" aria-label={name}>
    <h2 class="mono">{name}</h2>
    <p>{about ? <><b>{about.type}</b>{about.unit && ` in ${about.unit}`}. {about.help}</> : <span class="soft">No metadata is available for this metric.</span>}</p>
    <div class="row">
      <select aria-label="Break down by" value={by} onChange={(event) => setBy(event.currentTarget.value)}>
        <option value="">Break down by label</option>
        {labels.map((label) => <option key={label.name} value={label.name}>By {label.name} ({count(label.values)})</option>)}
      </select>
      <span class="soft">{shown}</span> <a class="mono expression" title="Open this query" href={queryAddress({ expr, tab: "graph", range: view.range })}>{expr}</a>
    </div>
    <RangeGraph {...{ query, span, unit, onSpan }} />
    {series.error && <Note kind="error">The series cannot be loaded: {series.error}</Note>}
    {series.data && <LabelTable total={series.data.data.length} labels={labels} onBy={setBy} onValue={only} />}
    <h3>Suggested queries</h3>
    <ul class="plain-list suggested">{suggestions(name, about?.type ?? "").map(({ about: text, panel }) =>
      <li key={text}><span class="soft">{text}</span> <a class="mono expression" href={queryAddress(panel)}>{panel.expr}</a></li>)}</ul>
    <Users name={name} />
  </section>;
}

function LabelTable({ total, labels, onBy, onValue }: { total: number; labels: LabelUse[]; onBy: (label: string) => void; onValue: (label: string, value: string) => void }) {
  return <>
    <h3>{total === SERIES_MAX ? `More than ${count(SERIES_MAX)} series` : many(total, "series", "series")}</h3>
    {labels.length > 0 && <table class="stacked label-uses">
      <thead><tr><th>Label</th><th class="value">Values</th><th>Most frequent</th></tr></thead>
      <tbody>{labels.map(({ name, values, examples }) => <tr key={name}>
        <td><button type="button" class="plain mono" title="Break the graph down by this label" onClick={() => onBy(name)}>{name}</button></td>
        <td class="value" data-head="Values">{count(values)}</td>
        <td>{examples.map((value) => <button type="button" key={value} class="label" title="Filter by this value" onClick={() => onValue(name, value)}>{value}</button>)}</td>
      </tr>)}</tbody>
    </table>}
  </>;
}

function Users({ name }: { name: string }) {
  const groups = usePolled(async () => (canRead("alerting") ? rules({ exclude_alerts: "true" }) : undefined), EVERY_MS);
  const clients = usePolled(async () => (canRead("tenant") ? get<Client[]>("status/metric_usage", { metric: name }) : undefined), EVERY_MS);
  const needed = groups.data?.flatMap((group) => group.rules).filter((rule) => uses(rule.query, name));
  return <>
    {groups.error && <Note kind="error">The rules cannot be loaded: {groups.error}</Note>}
    {needed && <h3>{needed.length ? `Used by ${many(needed.length, "rule")}` : "Not used by any rule"}</h3>}
    <ul class="plain-list">{needed?.map((rule, index) => <li key={index}><b>{rule.name}</b> <ExpressionLink expr={rule.query} /></li>)}</ul>
    {clients.error && <Note kind="error">The clients cannot be loaded: {clients.error}</Note>}
    {clients.data && <Clients clients={clients.data.data} warnings={clients.data.warnings} />}
    {canRead("tenant") && <p><a href={`usage?${new URLSearchParams({ filter: name })}`}>Show the usage and cost of this metric</a></p>}
  </>;
}
