/** The queries page: running queries on all nodes, each with a Cancel button, and recent slow queries. */
import { useState } from "preact/hooks";
import { may } from "../access/session";
import { get, post } from "../api/client";
import { usePolled } from "../api/polled";
import { formatDuration, formatElapsed } from "../lib/duration";
import { count } from "../lib/numbers";
import { ago, shownTime } from "../lib/time";
import { ExpressionLink } from "../parts/expression_link";
import { Empty, Note, Warnings } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Pill } from "../parts/pill";

const EVERY_MS = 1000;
const SLOW_EVERY_MS = 5000;
const TONES = { running: "good", queued: "warn", done: "good", failed: "bad" } as const;

interface ActiveQuery {
  id: string;
  node: string;
  tenant: string;
  query: string;
  /** In milliseconds. A step of 0 indicates an instant query. */
  start: number;
  end: number;
  step: number;
  duration: string;
  state: "running" | "queued" | "done" | "failed";
  /** When the query finished, in milliseconds. */
  ended?: number;
  error?: string;
  /** Unknown for a failed query. */
  samples?: number;
  httpRequest?: { clientIP: string; path: string };
  ruleGroup?: { file: string; name: string };
}

export function QueriesPage() {
  const polled = usePolled(() => get<ActiveQuery[]>("status/active_queries"), EVERY_MS);
  // Show the longest-running query first.
  const queries = polled.data?.data.toSorted((a, b) => Number.parseFloat(b.duration) - Number.parseFloat(a.duration));
  return <>
    <PageHead title="Running queries" polled={polled} />
    <Warnings warnings={polled.data?.warnings} />
    {queries?.map((query) => <QueryCard key={query.id} query={query} onEnded={polled.refresh} />)}
    {queries?.length === 0 && <Empty title="No running queries">Queries from dashboards and rules appear here while they run.</Empty>}
    <SlowQueries />
  </>;
}

function SlowQueries() {
  const { data, error } = usePolled(() => get<ActiveQuery[]>("status/slow_queries"), SLOW_EVERY_MS);
  const slow = data?.data;
  return <>
    <div class="page-head"><h2>Slow queries</h2><span class="soft">the last 100 queries on each node that took at least one second</span></div>
    {error && <Note kind="error">{error}</Note>}
    <Warnings warnings={data?.warnings} />
    {slow?.map((query) => <QueryCard key={query.id} query={query} />)}
    {slow?.length === 0 && <Empty title="No slow queries since startup" />}
  </>;
}

function QueryCard({ query, onEnded }: { query: ActiveQuery; onEnded?: () => void }) {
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
      <Times query={query} />, {query.samples !== undefined && `${count(query.samples)} samples read, `}node <span class="mono">{query.node}</span>
      {query.httpRequest && <>, client {query.httpRequest.clientIP}</>}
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
