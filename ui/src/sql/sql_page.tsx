/** The SQL tab of the query section. The URL holds the statement that ran last. */
import { useCallback, useEffect, useMemo, useRef, useState } from "preact/hooks";
import { post } from "../api/client";
import { useRequested } from "../api/requested";
import { formatElapsed } from "../lib/duration";
import { count, many } from "../lib/numbers";
import { useStep } from "../lib/setting";
import { Choice } from "../parts/choice";
import { Empty, Note, Warnings } from "../parts/notes";
import { Wide } from "../parts/wide";
import { Expression } from "../query/expression";
import { LineGraph } from "../query/line_graph";
import { Download } from "./download";
import { errorLine } from "./position";
import { cellText, isNumber, seriesOf, type Rows } from "./rows";

const TABS = ["table", "graph"] as const;
const ROWS_MAX = { table: 1000, graph: 100_000 };
const LINES_MAX = 1000;
const EXAMPLES = {
  "all metrics": "SHOW TABLES",
  "the columns of a metric": "DESCRIBE up",
  "availability by job": "SELECT job, avg(value) FROM up WHERE ts > now() - INTERVAL '1 hour' GROUP BY job",
  "a PromQL result as a table": "SELECT * FROM promql('sum by (job) (up)', now() - INTERVAL '1 hour', now(), '1m')",
};

/** Requests one more row than is shown, which tells a result that was cut from one of exactly that length. */
async function run({ query, limit }: { query: string; limit: number }, signal: AbortSignal) {
  const { data, warnings } = await post<Rows>("sql", { query, limit: limit + 1 }, signal, keepDigits);
  return { data: { ...data, rows: data.rows.slice(0, limit) }, warnings, limit, isCut: data.rows.length > limit };
}

/** Keeps the digits of a 64-bit integer, which a JavaScript number would round. */
const keepDigits = (_: string, value: unknown, context?: { source?: string }) =>
  (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER ? context?.source ?? value : value);

export function SqlPage() {
  const [linked, setLinked] = useStep("query");
  const [shownAs, setShownAs] = useStep("tab", "table");
  const tab = shownAs === "graph" ? shownAs : "table";
  const [given, setGiven] = useState({ text: linked });
  const draft = useRef(linked);
  const [sent, setSent] = useState(linked ? { query: linked, limit: ROWS_MAX[tab] } : undefined);
  const { isRunning, data: answer, error, seconds = 0 } = useRequested(run, sent);
  const show = useCallback((query: string, next: string | null) => {
    draft.current = query;
    setGiven({ text: query });
    setSent(query.trim() ? { query, limit: next === "graph" ? ROWS_MAX.graph : ROWS_MAX.table } : undefined);
  }, []);
  useEffect(() => {
    const back = () => {
      const address = new URLSearchParams(location.search);
      show(address.get("query") ?? "", address.get("tab"));
    };
    window.addEventListener("popstate", back);
    return () => window.removeEventListener("popstate", back);
  }, [show]);
  const execute = (query = draft.current, next: typeof tab = tab) => {
    setLinked(query);
    setShownAs(next);
    show(query, next);
  };
  // A statement that was edited is also run for the page, so that the page and the file agree.
  const currentStatement = () => {
    if (draft.current !== linked) execute();
    return draft.current;
  };
  return <section class="card query sql">
    <h1 class="hidden">SQL</h1>
    <div class="query-line">
      <Expression isSql given={given} onChange={(text) => { draft.current = text; }} onRun={() => execute()}
        figures={answer ? `${many(answer.data.rows.length, "row")}, ${formatElapsed(seconds)}` : ""} />
      <button type="button" class="main" onClick={() => execute()}>Execute</button>
    </div>
    <div class="row tools">
      <Choice label="Show as" all={TABS} value={tab} onChoose={(next) => execute(draft.current, next)} />
      {sent && <Download statement={currentStatement} />}
    </div>
    <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
      {isRunning && <p class="soft">Running… <button type="button" onClick={() => setSent(undefined)}>Cancel</button></p>}
      {error && <Failure statement={linked} error={error} />}
      {answer && <Warnings warnings={answer.warnings} />}
      {answer?.isCut && <Note kind="info">Only the first {many(answer.limit, "row")} are shown. A download has all of them.</Note>}
      {answer?.limit === ROWS_MAX[tab] && (tab === "graph" ? <Graph result={answer.data} /> : <Table {...answer.data} />)}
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

function Graph({ result }: { result: Rows }) {
  const drawn = useMemo(() => seriesOf(result), [result]);
  if (!drawn) return <Empty title="Nothing to draw">A graph needs rows with a timestamp and a number. Each combination of the other columns is a line.</Empty>;
  if ("problem" in drawn) return <Empty title="Not every row can be drawn">{drawn.problem}</Empty>;
  if (drawn.series.length > LINES_MAX) return <Empty title={`Too many lines: ${count(drawn.series.length)}`}>Each combination of the text columns is a line. Select fewer columns, or aggregate the rows.</Empty>;
  return <>
    {drawn.untimed > 0 && <Note kind="info">Not shown: {many(drawn.untimed, "row")} without a time.</Note>}
    {/* The rows are not fetched again, so the chart only zooms what it has. */}
    <LineGraph series={drawn.series} grid={drawn.grid} onSpan={() => undefined} />
  </>;
}

function Table({ columns, rows }: Rows) {
  const classes = columns.map(({ type }) => (isNumber(type) ? "value" : ""));
  return <>
    <Wide label="Rows"><table>
      <thead><tr>{columns.map(({ name, type }, at) => <th key={at} class={classes[at]} title={type}>{name}</th>)}</tr></thead>
      <tbody class="mono">{rows.map((row, index) => <tr key={index}>
        {row.map((cell, at) => <td key={at} class={classes[at]}>{cell === null ? <i class="soft">NULL</i> : cellText(cell, columns[at]?.type ?? "")}</td>)}
      </tr>)}</tbody>
    </table></Wide>
    {!rows.length && <Empty title="No rows" />}
  </>;
}
