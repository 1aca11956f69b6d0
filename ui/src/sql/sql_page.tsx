/** The SQL tab of the query section. The URL holds the statement that ran last. */
import { useState } from "preact/hooks";
import { post } from "../api/client";
import { useRequested } from "../api/requested";
import { formatElapsed } from "../lib/duration";
import { many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { Empty, Note, Warnings } from "../parts/notes";
import { Wide } from "../parts/wide";
import { errorLine } from "./position";

interface Rows {
  columns: { name: string; type: string }[];
  rows: (string | number | boolean | null)[][];
}

const ROWS_MAX = 1000;
const EXAMPLES = {
  "all metrics": "SHOW TABLES",
  "the columns of a metric": "DESCRIBE up",
  "availability by job": "SELECT job, avg(value) FROM up WHERE ts > now() - INTERVAL '1 hour' GROUP BY job",
  "a PromQL result as a table": "SELECT * FROM promql('sum by (job) (up)', now() - INTERVAL '1 hour', now(), '1m')",
};

const run = ({ query }: { query: string }, signal: AbortSignal) => post<Rows>("sql", { query, limit: ROWS_MAX }, signal, keepDigits);

/** Keeps the digits of a 64-bit integer, which a JavaScript number would round. */
const keepDigits = (_: string, value: unknown, context?: { source?: string }) =>
  (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER ? context?.source ?? value : value);

export function SqlPage() {
  const [linked, setLinked] = useSetting("query");
  const [text, setText] = useState(linked);
  const [sent, setSent] = useState(linked ? { query: linked } : undefined);
  const { isRunning, data: answer, error, seconds = 0 } = useRequested(run, sent);
  const execute = (query: string) => {
    setText(query);
    setLinked(query);
    setSent(query.trim() ? { query } : undefined);
  };
  return <section class="card query sql">
    <h1 class="hidden">SQL</h1>
    <div class="query-line">
      <div class="expression-field">
        <textarea class="mono" aria-label="SQL statement" rows={4} spellcheck={false} autocapitalize="none" placeholder="SELECT …" value={text}
          onInput={(event) => setText(event.currentTarget.value)}
          onKeyDown={(event) => event.key === "Enter" && (event.ctrlKey || event.metaKey) && execute(event.currentTarget.value)} />
        <div class="under-expression soft">
          <span>Ctrl-Enter executes.</span>
          <span class="figures">{answer && `${many(answer.data.rows.length, "row")}, ${formatElapsed(seconds)}`}</span>
        </div>
      </div>
      <button type="button" class="main" onClick={() => execute(text)}>Execute</button>
    </div>
    <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
      {isRunning && <p class="soft">Running… <button type="button" onClick={() => setSent(undefined)}>Cancel</button></p>}
      {error && <Failure statement={linked} error={error} />}
      {answer && <><Warnings warnings={answer.warnings} /><Table {...answer.data} /></>}
      {!sent && <Empty title="Each metric is a table with ts, value and a column for each label. Try one:">
        <ul class="examples">{Object.entries(EXAMPLES).map(([about, query]) =>
          <li key={about}><button type="button" class="plain mono" onClick={() => execute(query)}>{query}</button> <span class="soft">{about}</span></li>)}</ul>
      </Empty>}
    </div>
  </section>;
}

function Failure({ statement, error }: { statement: string; error: string }) {
  const line = errorLine(statement, error);
  return <Note kind="error">{error}{line && <pre>{line[0]}<mark>{line[1]}</mark>{line[2]}</pre>}</Note>;
}

function Table({ columns, rows }: Rows) {
  const classes = columns.map(({ type }) => (type === "double" || type === "integer" ? "value" : ""));
  return <>
    <Wide label="Rows"><table>
      <thead><tr>{columns.map(({ name, type }, at) => <th key={at} class={classes[at]} title={type}>{name}</th>)}</tr></thead>
      <tbody class="mono">{rows.map((row, index) => <tr key={index}>
        {row.map((cell, at) => <td key={at} class={classes[at]}>{cell === null ? <i class="soft">NULL</i> : String(cell)}</td>)}
      </tr>)}</tbody>
    </table></Wide>
    {!rows.length && <Empty title="No rows" />}
    {rows.length === ROWS_MAX && <p class="soft">This page shows at most {many(ROWS_MAX, "row")}. <code>pharos sql</code> exports all of them.</p>}
  </>;
}
