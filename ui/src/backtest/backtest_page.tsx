/** The backtest page: when a rule or an expression would have fired, and which receivers would have been notified. */
import { useRef, useState } from "preact/hooks";
import { post } from "../api/client";
import { useRequested } from "../api/requested";
import { Timeline } from "../history/timeline";
import { formatDuration, formatElapsed } from "../lib/duration";
import { count, many } from "../lib/numbers";
import { Empty, Note, Warnings } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Expression } from "../query/expression";
import { alertLanes, backtestAddress, parametersOf, receiverLanes, type Backtest, type Fields } from "./api";

const run = async (fields: Fields, signal: AbortSignal) => (await post<Backtest>("rules/backtest", parametersOf(fields), signal)).data;
const ifComplete = (fields: Fields) => (fields.expr || fields.group ? fields : undefined);

export function BacktestPage() {
  const [fields, setFields] = useState((): Fields => Object.fromEntries(new URLSearchParams(location.search)));
  const [given] = useState({ text: fields.expr ?? "" });
  const expr = useRef(given.text);
  const [sent, setSent] = useState(ifComplete(fields));
  const { isRunning, data, error, seconds = 0 } = useRequested(run, sent);
  const start = () => {
    const next = { ...fields, expr: expr.current.trim() };
    history.replaceState(null, "", backtestAddress(next));
    setSent(ifComplete(next));
  };
  const field = (name: keyof Fields, label: string, placeholder: string, size = 6) => <label class="field">{label}
    <input type="text" {...{ placeholder, size }} spellcheck={false} value={fields[name] ?? ""} onInput={(event) => setFields({ ...fields, [name]: event.currentTarget.value })} />
  </label>;
  return <>
    <PageHead title="Backtest"><span class="soft grow">Evaluates an alerting rule on stored samples, and sends nothing.</span></PageHead>
    <form class="card" onSubmit={(event) => {
      event.preventDefault();
      start();
    }}>
      {fields.group
        ? <div class="card-head"><h2>{fields.rule}</h2> <span class="soft annotation">{fields.group}, {fields.file}</span></div>
        : <Expression given={given} onChange={(text) => { expr.current = text; }} onRun={start} figures={data ? formatElapsed(seconds) : ""} />}
      <div class="field-row">
        {!fields.group && <>
          {field("name", "Alert name", "Backtest", 12)}{field("labels", "Labels, for routing", "severity=page", 24)}
          {field("for", "For", "0s")}{field("keep_firing_for", "Keep firing for", "0s")}
        </>}
        {field("since", "Over the last", "1d")}
        <button type="submit" class="main">Run</button>
      </div>
    </form>
    <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
      {isRunning && <p class="soft">Running… <button type="button" onClick={() => setSent(undefined)}>Cancel</button></p>}
      {error && <Note kind="error">{error}</Note>}
      {data && <Result result={data} />}
      {!sent && !fields.group && <Empty title="No backtest yet">Enter a condition such as <code>up == 0</code>, or click Backtest beside a <a href="rules">rule</a>.</Empty>}
    </div>
  </>;
}

function Result({ result }: { result: Backtest }) {
  const rules = result.rules.filter(({ type }) => type === "alerting");
  const total = (name: "firings" | "firingSeconds" | "evaluations") => rules.reduce((sum, rule) => sum + rule[name], 0);
  const failed = result.rules.filter(({ failures }) => failures > 0);
  const figures = {
    Firings: count(total("firings")),
    "Time firing": formatDuration(Math.round(total("firingSeconds"))),
    Notifications: count(result.receivers.reduce((sum, { notifications }) => sum + notifications, 0)),
    Evaluations: count(total("evaluations")),
  };
  return <>
    <Warnings warnings={result.warnings} />
    {failed.map(({ name, failures, lastError }, index) => <Note key={index} kind="error">{many(failures, "evaluation")} of {name} failed: {lastError}</Note>)}
    {result.truncated && <Note kind="warning">The totals are complete, but the timelines show only the first alerts and notifications. Use a shorter range to see all.</Note>}
    <dl class="card figures-row">{Object.entries(figures).map(([name, value]) => <div key={name}><dt>{name}</dt><dd>{value}</dd></div>)}</dl>
    {!total("firings") && !failed.length && <Empty title="No alert would have fired" />}
    <Timeline title="Alerts" lanes={alertLanes(result)} span={result} />
    <Timeline title="Receivers" lanes={receiverLanes(result)} span={result} />
  </>;
}
