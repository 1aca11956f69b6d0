/** The backtest page: when a rule or an expression would have fired, and which receivers would have been notified. */
import { useMemo, useRef, useState } from "preact/hooks";
import { rules } from "../alerts/api";
import { useRequested } from "../api/requested";
import { formatElapsed } from "../lib/duration";
import { Empty, Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Expression } from "../query/expression";
import { backtest, backtestAddress, changedFields, fieldsOfRule, requestOf, type Fields } from "./api";
import { Result } from "./result";

/** A new object on each render would restart the backtest whenever the page around it refreshes. */
const NO_FIELDS: Fields = {};

/** Returns the fields of the loaded rule that the URL names. */
async function loadedRule({ file = "", group: name = "", rule: alert, nth }: Fields): Promise<Fields> {
  const [group] = await rules({ type: "alert", exclude_alerts: "true", "file[]": file, "rule_group[]": name, "rule_name[]": alert ?? "" });
  // Without `nth`, several rules of one name are tested together and cannot be edited.
  const rule = group?.rules.find((one) => (one.nth === undefined ? !Number(nth) : String(one.nth) === nth));
  return rule ? fieldsOfRule(rule) : {};
}

export function BacktestPage() {
  const [linked] = useState((): Fields => Object.fromEntries(new URLSearchParams(location.search)));
  const loaded = useRequested(loadedRule, linked.group ? linked : undefined);
  return <>
    <PageHead title="Backtest"><span class="soft grow">Evaluates an alerting rule on stored samples, and sends nothing.</span></PageHead>
    {loaded.error && <Note kind="warning">The rule's expression cannot be loaded: {loaded.error}</Note>}
    {loaded.isRunning ? <p class="soft">Loading…</p> : <Form linked={linked} loaded={loaded.data ?? NO_FIELDS} />}
  </>;
}

function Form({ linked, loaded }: { linked: Fields; loaded: Fields }) {
  const [fields, setFields] = useState({ ...loaded, ...linked });
  const [given, setGiven] = useState({ text: fields.expr ?? "" });
  const expr = useRef(given.text);
  const [sent, setSent] = useState<Fields | undefined>(fields);
  const request = useMemo(() => sent && requestOf(sent, loaded), [sent, loaded]);
  const { isRunning, data, error, seconds = 0 } = useRequested(backtest, request, { keepsData: true });
  const start = (text = expr.current.trim()) => {
    const next = { ...fields, expr: text || (loaded.expr ?? "") };
    history.replaceState(null, "", backtestAddress(changedFields(next, loaded)));
    setSent(next);
  };
  const startWith = (text: string) => {
    expr.current = text;
    setGiven({ text });
    start(text);
  };
  const isEditable = !fields.group || Boolean(fields.expr);
  const field = (name: keyof Fields, label: string, placeholder: string, size = 6) => <label class="field">{label}
    <input type="text" {...{ placeholder, size }} spellcheck={false} value={fields[name] ?? ""} onInput={(event) => setFields({ ...fields, [name]: event.currentTarget.value })} />
  </label>;
  return <>
    <form class="card" onSubmit={(event) => {
      event.preventDefault();
      start();
    }}>
      {fields.group && <div class="card-head">
        <h2>{fields.rule}</h2> <span class="soft annotation">{fields.group}, {fields.file}. Changes made here do not affect the loaded rule.</span>
      </div>}
      {isEditable && <Expression given={given} onChange={(text) => { expr.current = text; }} onRun={() => start()} figures={data ? formatElapsed(seconds) : ""} />}
      <div class="field-row">
        {isEditable && <>
          {!fields.group && field("name", "Alert name", "Backtest", 12)}{field("labels", "Labels, for routing", "severity=page", 24)}
          {field("for", "For", "0s")}{field("keep_firing_for", "Keep firing for", "0s")}
        </>}
        {field("since", "Over the last", "1d")}
        <button type="submit" class="main">Run</button>
      </div>
    </form>
    <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
      {isRunning && <p class="soft">Running… <button type="button" onClick={() => setSent(undefined)}>Cancel</button></p>}
      {error && <Note kind="error">{error}</Note>}
      {data && <Result key={sent?.since} result={data} expr={sent?.expr} onExpr={startWith} />}
      {!request && !fields.group && <Empty title="No backtest yet">Enter a condition such as <code>up == 0</code>, or click Backtest beside a <a href="rules">rule</a>.</Empty>}
    </div>
  </>;
}
