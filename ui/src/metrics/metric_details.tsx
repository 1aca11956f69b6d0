/** Details of one metric: its type, help text, labels, suggested queries, and the rules and clients that use it. */
import { canRead } from "../access/session";
import { rules, type Rule } from "../alerts/api";
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { count, many } from "../lib/numbers";
import { selector, type Labels } from "../lib/series";
import { ExpressionLink, queryAddress } from "../parts/expression_link";
import { Note } from "../parts/notes";
import { labelUses, type Metadata } from "./api";
import { Clients, type Client } from "./clients";
import { suggestions } from "./suggestions";

const EVERY_MS = 60_000;
const SERIES_MAX = 10_000;

/** Returns whether an expression contains the metric name as a whole word. */
export function uses(expr: string, metric: string): boolean {
  return expr.split(/[^\w:.]+/).includes(metric);
}

async function details(name: string) {
  const [series, groups, clients] = await Promise.all([
    get<Labels[]>("series", { "match[]": `{__name__=${JSON.stringify(name)}}`, limit: SERIES_MAX }),
    canRead("alerting") ? rules({ exclude_alerts: "true" }) : undefined,
    canRead("tenant") ? get<Client[]>("status/metric_usage", { metric: name }) : undefined,
  ]);
  return { series: series.data, clients, needed: groups?.flatMap((group) => group.rules).filter((rule) => uses(rule.query, name)) };
}

export function MetricDetails({ name, about }: { name: string; about: Metadata | undefined }) {
  const { data, error } = usePolled(() => details(name), EVERY_MS);
  return <section class="card" aria-label={name}>
    <h2 class="mono">{name}</h2>
    <p>{about ? <><b>{about.type}</b>{about.unit && ` in ${about.unit}`}. {about.help}</> : <span class="soft">No metadata is available for this metric.</span>}</p>
    <h3>Suggested queries</h3>
    <ul class="plain-list suggested">{suggestions(name, about?.type ?? "").map(({ about: text, panel }) =>
      <li key={text}><span class="soft">{text}</span> <a class="mono expression" href={queryAddress(panel)}>{panel.expr}</a></li>)}</ul>
    {error && <Note kind="error">{error}</Note>}
    {data && <Uses name={name} series={data.series} needed={data.needed} />}
    {data?.clients && <Clients clients={data.clients.data} warnings={data.clients.warnings} />}
  </section>;
}

function Uses({ name, series, needed }: { name: string; series: Labels[]; needed: Rule[] | undefined }) {
  const isCut = series.length === SERIES_MAX;
  return <>
    <h3>{isCut ? `More than ${count(SERIES_MAX)} series` : many(series.length, "series", "series")}</h3>
    {series.length > 0 && <table class="stacked label-uses">
      <thead><tr><th>Label</th><th class="value">Values</th><th>Most frequent</th></tr></thead>
      <tbody>{labelUses(series).map((label) => <tr key={label.name}>
        <td class="mono label-name">{label.name}</td>
        <td class="value" data-head="Values">{count(label.values)}</td>
        <td>{label.examples.map((value) =>
          <a key={value} class="label mono" href={queryAddress({ expr: selector({ __name__: name, [label.name]: value }), tab: "table" })}>{value}</a>)}</td>
      </tr>)}</tbody>
    </table>}
    {needed && <h3>{needed.length ? `Used by ${many(needed.length, "rule")}` : "Not used by any rule"}</h3>}
    <ul class="plain-list">{needed?.map((rule, index) => <li key={index}><b>{rule.name}</b> <ExpressionLink expr={rule.query} /></li>)}</ul>
  </>;
}
