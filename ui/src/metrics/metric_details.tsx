/** Details of one metric: its graph by any label, its labels, suggested queries, and the rules and clients that use it. */
import { canRead } from "../access/session";
import type { Matcher } from "../alerts/matchers";
import { get } from "../api/client";
import { getOrPartial } from "../api/partial";
import { usePolled } from "../api/polled";
import { useRequested } from "../api/requested";
import type { Span } from "../chart/gestures";
import { count, many } from "../lib/numbers";
import { useStep } from "../lib/setting";
import { ExpressionLink, queryAddress } from "../parts/expression_link";
import { Note, Warnings } from "../parts/notes";
import { RangeGraph } from "../query/range_graph";
import type { Metadata } from "./api";
import { Clients, type Client } from "./clients";
import { labelCounts, type LabelCount } from "./label_counts";
import { overviewQuery, uncountedSelector, type View } from "./overview_query";
import { suggestions } from "./suggestions";

const EVERY_MS = 60_000;
const EXAMPLES = 5;

interface Rules {
  rules: { group: string; name: string; query: string }[];
  /** The number of rules of other tenants. */
  otherRules: number;
}

const labelNames = async (match: string, signal: AbortSignal) => ({ selector: match, names: (await getOrPartial<string[]>("labels", { "match[]": match }, signal)).data, limit: EXAMPLES });

interface Properties {
  name: string;
  about: Metadata | undefined;
  view: View;
  span: Span;
  /** The end of the range, unless it is now. */
  end: number | undefined;
  onSpan: (span: Span) => void;
  onMatchers: (matchers: Matcher[]) => void;
}

export function MetricDetails({ name, about, view, span, end, onSpan, onMatchers }: Properties) {
  const [chosen, setBy] = useStep("by");
  const named = useRequested(labelNames, uncountedSelector([{ name: "__name__", value: name, isRegex: false }, ...view.matchers]), { keepsData: true });
  const counted = useRequested(labelCounts, named.data);
  const names = named.data?.names.filter((label) => label !== "__name__");
  // The choice stays in the URL when another metric is selected, which may lack the label.
  const by = !names || names.includes(chosen) ? chosen : "";
  const error = named.error ?? counted.error;
  const { query, expr, unit, about: shown } = overviewQuery({ name, type: about?.type ?? "" }, { ...view, by });
  const only = (label: string, value: string) => onMatchers([...view.matchers.filter((one) => one.name !== label), { name: label, value, isRegex: false }]);
  return <section class="card" aria-label={name}>
    <h2 class="mono">{name}</h2>
    <p>{about ? <><b>{about.type}</b>{about.unit && ` in ${about.unit}`}. {about.help}</> : <span class="soft">No metadata is available for this metric.</span>}</p>
    <div class="row">
      <select aria-label="Break down by" value={by} onChange={(event) => setBy(event.currentTarget.value)}>
        <option value="">Break down by label</option>
        {names?.map((label) => <option key={label} value={label}>By {label}</option>)}
      </select>
      <span class="soft">{shown}</span> <a class="mono expression" title="Open this query" href={queryAddress({ expr, tab: "graph", range: view.range, end })}>{expr}</a>
    </div>
    <RangeGraph {...{ query, span, unit, onSpan }} />
    {error && <Note kind="error">The series cannot be counted: {error}</Note>}
    {counted.isRunning && <p class="soft">Counting the series…</p>}
    <Warnings warnings={counted.data?.warnings} />
    {counted.data && <LabelTable all={counted.data.labels} onBy={setBy} onValue={only} />}
    <h3>Suggested queries</h3>
    <ul class="plain-list suggested">{suggestions(name, about?.type ?? "").map(({ about: text, panel }) =>
      <li key={text}><span class="soft">{text}</span> <a class="mono expression" href={queryAddress({ ...panel, range: view.range, end })}>{panel.expr}</a></li>)}</ul>
    <Users name={name} />
  </section>;
}

function LabelTable({ all, onBy, onValue }: { all: LabelCount[]; onBy: (label: string) => void; onValue: (label: string, value: string) => void }) {
  const labels = all.filter(({ name }) => name !== "__name__");
  return <>
    <h3>{count(all.find(({ name }) => name === "__name__")?.series ?? 0)} series in memory</h3>
    {labels.length > 0 && <table class="stacked label-uses">
      <thead><tr><th>Label</th><th class="value">Values</th><th class="value">Series</th><th>Most frequent</th></tr></thead>
      <tbody>{labels.map(({ name, values, series, largest }) => <tr key={name}>
        <td><button type="button" class="plain mono" title="Break the graph down by this label" onClick={() => onBy(name)}>{name}</button></td>
        <td class="value" data-head="Values">{count(values)}</td>
        <td class="value" data-head="Series">{count(series)}</td>
        <td>{largest.map(({ value }) => <button type="button" key={value} class="label" title="Filter by this value" onClick={() => onValue(name, value)}>{value}</button>)}</td>
      </tr>)}</tbody>
    </table>}
  </>;
}

function Users({ name }: { name: string }) {
  const read = usePolled(async () => (canRead("tenant") ? (await get<Rules>("status/metric_rules", { metric: name })).data : undefined), EVERY_MS);
  const clients = usePolled(async () => (canRead("tenant") ? get<Client[]>("status/metric_usage", { metric: name }) : undefined), EVERY_MS);
  const { rules = [], otherRules = 0 } = read.data ?? {};
  return <>
    {read.error && <Note kind="error">The rules cannot be loaded: {read.error}</Note>}
    {read.data && <h3>{rules.length + otherRules ? `Used by ${many(rules.length + otherRules, "rule")}` : "Not used by any rule"}</h3>}
    <ul class="plain-list">
      {rules.map((rule, index) => <li key={index}><b>{rule.name}</b> <ExpressionLink expr={rule.query} /></li>)}
      {otherRules > 0 && <li class="soft">{many(otherRules, "rule")} of other tenants</li>}
    </ul>
    {clients.error && <Note kind="error">The clients cannot be loaded: {clients.error}</Note>}
    {clients.data && <Clients clients={clients.data.data} warnings={clients.data.warnings} />}
    {canRead("tenant") && <p><a href={`usage?${new URLSearchParams({ filter: name })}`}>Show the usage and cost of this metric</a></p>}
  </>;
}
