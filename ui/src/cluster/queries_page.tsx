/** The queries page: running queries on all nodes, each with a Cancel button, and recent slow queries. */
import { useState } from "preact/hooks";
import { may } from "../access/session";
import { matcherText } from "../alerts/matchers";
import { get, post } from "../api/client";
import { usePolled } from "../api/polled";
import { formatDuration, formatElapsed } from "../lib/duration";
import { parseFilter } from "../lib/filter";
import { count } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { ago, shownTime } from "../lib/time";
import { Choice } from "../parts/choice";
import { ExpressionLink } from "../parts/expression_link";
import { useFirst } from "../parts/more";
import { Empty, Note, Warnings } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { Pill } from "../parts/pill";
import { Dashboards } from "./dashboards";
import { useNodeNames } from "./names";
import { ORDERS, labelsOf, sorted, type ActiveQuery } from "./queries";

const EVERY_MS = 1000;
const SLOW_EVERY_MS = 5000;
const SLOW_ROWS = 10;
const CALLER = ["identity", "user", "dashboard", "panel"] as const;
const TONES = { running: "good", queued: "warn", done: "good", failed: "bad" } as const;

const scope = (warnings: string[] = []) => (warnings.length ? " on the nodes that responded" : "");

/** The filter of the page applies to both lists. */
interface Filtered {
  accepts: (query: ActiveQuery) => boolean;
  onDashboard: (dashboard: string) => void;
}

export function QueriesPage() {
  const polled = usePolled(() => get<ActiveQuery[]>("status/active_queries"), EVERY_MS);
  const [filter, setFilter] = useSetting("filter");
  const nameOf = useNodeNames();
  const wanted = parseFilter(filter);
  const accepts = (query: ActiveQuery) => wanted.accepts(labelsOf(query, nameOf(query.node)), query.query, query.error);
  const onDashboard = (value: string) => setFilter(matcherText({ name: "dashboard", value, isRegex: false }));
  const queries = polled.data && sorted(polled.data.data.filter(accepts), "duration");
  return <>
    <PageHead title="Running queries" polled={polled}><Filter value={filter} onChange={setFilter} placeholder="user=ann, or any text" /></PageHead>
    <Warnings warnings={polled.data?.warnings} />
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    <Dashboards queries={queries ?? []} onChoose={onDashboard} />
    {queries?.map((query) => <QueryCard key={query.id} query={query} onEnded={polled.refresh} />)}
    {queries?.length === 0 && !polled.error && <Empty title={`No ${polled.data?.data.length ? "matching" : "running"} queries${scope(polled.data?.warnings)}`}>
      Queries from dashboards and rules appear here while they run.
    </Empty>}
    <SlowQueries {...{ accepts, onDashboard }} />
  </>;
}

function SlowQueries({ accepts, onDashboard }: Filtered) {
  const { data, error } = usePolled(() => get<ActiveQuery[]>("status/slow_queries"), SLOW_EVERY_MS);
  const [sort, setSort] = useSetting("sort", "newest");
  const order = ORDERS.find((one) => one === sort) ?? "newest";
  const found = data?.data.filter(accepts) ?? [];
  const [shown, more] = useFirst(sorted(found, order), SLOW_ROWS);
  return <>
    <div class="page-head">
      <h2>Slow queries</h2><span class="soft grow">the last 100 queries on each node that took at least one second</span>
      <Choice label="Sort by" all={ORDERS} texts={{ duration: "Slowest", samples: "Most samples" }} value={order} onChoose={setSort} />
    </div>
    {error && <Note kind="error">{error}</Note>}
    <Warnings warnings={data?.warnings} />
    <Dashboards queries={found} onChoose={onDashboard} />
    {shown.map((query) => <QueryCard key={query.id} query={query} />)}
    {more}
    {data && !error && !found.length && <Empty title={`No ${data.data.length ? "matching queries" : "slow queries since startup"}${scope(data.warnings)}`} />}
  </>;
}

function QueryCard({ query, onEnded }: { query: ActiveQuery; onEnded?: () => void }) {
  const nameOf = useNodeNames();
  const [error, setError] = useState<string>();
  const end = () => post("status/active_queries/cancel", { id: query.id }).then(onEnded, (reason: Error) => setError(reason.message));
  return <section class="card" aria-label={`${query.id}: ${query.query}`}>
    <div class="card-head">
      <Pill tone={TONES[query.state]}>{query.state}</Pill>
      <b>{formatElapsed(Number.parseFloat(query.duration))}</b>
      {query.ended !== undefined && <span class="soft">finished {ago(new Date(query.ended).toISOString())}</span>}
      <span class="grow" />
      {onEnded && (may("admin") || may("operator")) && <button type="button" onClick={end}>Cancel</button>}
    </div>
    {/\/sql$|FlightService/.test(query.httpRequest?.path ?? "")
      ? <a class="mono expression" href={`sql?${new URLSearchParams({ query: query.query })}`}>{query.query}</a>
      : <ExpressionLink expr={query.query} />}
    <div class="soft">
      <Times query={query} />, {query.samples !== undefined && `${count(query.samples)} samples read, `}node <span class="mono" title={query.node}>{nameOf(query.node)}</span>
      {query.httpRequest && <>, client {query.httpRequest.clientIP}</>}
      {CALLER.map((name) => query.httpRequest?.[name] && `, ${name} ${query.httpRequest[name]}`)}
      {query.httpRequest?.fromAlert && ", an alert rule of Grafana"}
      {query.ruleGroup && <>, rule group <span title={query.ruleGroup.file}>{query.ruleGroup.name}</span></>}
      {query.tenant !== "anonymous" && <>, tenant {query.tenant}</>}
    </div>
    {error && <Note kind="error">{error}</Note>}
    {query.error && <Note kind="warning">{query.error}</Note>}
  </section>;
}

function Times({ query: { start, end, step } }: { query: ActiveQuery }) {
  const last = <span class="nowrap">{shownTime(end / 1000)}</span>;
  return step ? <>Range of {formatDuration((end - start) / 1000)} until {last}, step {formatDuration(step / 1000)}</> : <>At {last}</>;
}
