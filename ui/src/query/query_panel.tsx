/** One query panel: the expression, and its result as a table, graph or plan. */
import { useEffect, useRef, useState } from "preact/hooks";
import { post } from "../api/client";
import { isAboutPartialResponse } from "../api/partial";
import { backtestAddress } from "../backtest/api";
import { many } from "../lib/numbers";
import { usePreferences } from "../lib/preferences";
import { formatElapsed } from "../lib/duration";
import { Choice } from "../parts/choice";
import { Empty, Note, Warnings } from "../parts/notes";
import { hasSeries, useAsked, type Asked, type Result } from "./ask";
import { Expression } from "./expression";
import { Graph } from "./graph";
import { DISPLAYS, TABS, type Panel } from "./panel";
import { Parts } from "./explain/parts";
import { Plan } from "./plan";
import { recent, remember } from "./recent";
import { InstantTable } from "./table";
import { EndControl, RangeControls, StepControl } from "./time_controls";
import { useTicks } from "./time_range";

interface Properties {
  panel: Panel;
  /** The seconds between refreshes, or 0. */
  refresh: number;
  onChange: (change: Partial<Panel>) => void;
  /** Undefined if this is the only panel. */
  onRemove?: (() => void) | undefined;
  /** Adds a copy of this panel below it, with the given changes. */
  onAdd: (change: Partial<Panel>) => void;
}

const EXAMPLES: { about: string; panel: Partial<Panel> }[] = [
  { about: "which targets are up", panel: { expr: "up" } },
  { about: "metrics with the most series", panel: { expr: 'topk(10, count by (__name__) ({__name__=~".+"}))' } },
  { about: "requests per second, by handler", panel: { expr: "sum by (handler) (rate(prometheus_http_requests_total[5m]))", tab: "graph" } },
];

export function QueryPanel({ panel, refresh, onChange, onRemove, onAdd }: Properties) {
  const [given, setGiven] = useState({ text: panel.expr });
  const draft = useRef(panel.expr);
  const [run, setRun] = useState(0);
  const [wrong, setWrong] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  // The wait begins when the response arrives, so that a refresh never cancels a slow query.
  const ticks = useTicks(isBusy || panel.end !== undefined || panel.tab === "plan" ? 0 : refresh);
  const asked = useAsked(panel, run + ticks);
  useEffect(() => setBusy(asked.isRunning), [asked.isRunning]);
  const write = (text: string) => {
    draft.current = text;
    setGiven({ text });
  };
  // Navigating through the browser history can change the expression.
  useEffect(() => write(panel.expr), [panel.expr]);

  const execute = (expr = draft.current.trim()) => {
    setWrong(undefined);
    if (expr) remember(expr);
    if (expr === panel.expr) setRun(run + 1);
    else onChange({ expr });
  };
  // An expression that was typed but not run is what the user wants to see in the other tab.
  const showAs = (tab: Panel["tab"]) => {
    const expr = draft.current.trim();
    if (expr && expr !== panel.expr) remember(expr);
    onChange({ tab, expr });
  };
  const format = () => post<string>("format_query", { query: draft.current }).then(({ data }) => write(data), (error: Error) => setWrong(error.message));
  const past = recent();

  return <section class="card query" aria-label={panel.expr || "New query"}>
    <div class="query-line">
      <Expression given={given} onChange={(text) => { draft.current = text; }} onRun={() => execute()} figures={figures(asked, panel)} />
      <button type="button" class="main" onClick={() => execute()}>Execute</button>
    </div>
    <div class="row tools">
      <Choice label="Show as" all={TABS} texts={{ plan: "Explain" }} value={panel.tab} onChoose={showAs} />
      {panel.tab === "graph" && <Choice label="Graph" all={DISPLAYS} value={panel.display} onChoose={(display) => onChange({ display })} />}
      {panel.tab === "table" ? <EndControl label="Time" {...{ panel, onChange }} /> : <><RangeControls {...{ panel, onChange }} /><StepControl {...{ panel, onChange }} /></>}
      <div class="row actions">
        {past.length > 0 && <select class="recent" aria-label="Recent expressions" value="" onChange={(event) => execute(event.currentTarget.value)}>
          <option value="">Recent</option>
          {past.map((expr) => <option key={expr} value={expr}>{expr}</option>)}
        </select>}
        <button type="button" onClick={format}>Format</button>
        <button type="button" title="Show when this expression would have fired as an alert" onClick={() => location.assign(backtestAddress({ expr: draft.current }))}>Backtest</button>
        <button type="button" onClick={() => onAdd({ expr: draft.current })}>Duplicate</button>
        {onRemove && <button type="button" onClick={onRemove}>Remove</button>}
      </div>
    </div>
    {wrong && <Note kind="error">{wrong}</Note>}
    <div class={`answer ${asked.isRunning ? "running" : ""}`} aria-busy={asked.isRunning}>
      {panel.expr ? <Shown {...{ panel, asked, onChange, onAdd }} /> : <Empty title="No expression yet. Try one:">
        <ul class="examples">{EXAMPLES.map(({ about, panel: example }) =>
          <li key={about}><button type="button" class="plain mono" onClick={() => onChange(example)}>{example.expr}</button> <span class="soft">{about}</span></li>)}</ul>
      </Empty>}
    </div>
  </section>;
}

/** Formats the number of series in the result and the query's duration. */
function figures({ result, error, took }: Asked, panel: Panel): string {
  if (!panel.expr || error || !result || took === undefined) return "";
  const size = result.tab !== "plan" && hasSeries(result.answer.data) ? `${many(result.answer.data.result.length, "series", "series")}, ` : "";
  return size + formatElapsed(took / 1000);
}

function Shown({ panel, asked, onChange, onAdd }: { asked: Asked } & Pick<Properties, "panel" | "onChange" | "onAdd">) {
  const { result, error } = asked;
  const { warns, notes } = usePreferences();
  const parts = panel.tab === "plan" && <Parts expr={panel.expr} end={panel.end} onOpen={(expr) => onAdd({ expr, tab: "table" })} />;
  // The explanation is most useful when the expression fails.
  if (error) return <><Note kind="error">{error}</Note>{parts}</>;
  // After a tab change, the result belongs to the previous tab until the new response arrives.
  if (!result || result.tab !== panel.tab) return <p class="soft">Loading…</p>;
  // Keep the graph when the user pans to a time without samples, so that they can pan back.
  const isMoved = result.tab === "graph" && panel.end !== undefined;
  return <>
    <Warnings warnings={result.answer.warnings?.filter((warning) => warns || isAboutPartialResponse(warning))} infos={notes ? result.answer.infos : []} />
    {result.tab === "graph" && result.instead && <Note kind="info">A graph needs one value per step, so it shows <code>{result.instead}</code>. The table shows all samples in the range.</Note>}
    {isEmpty(result) && !isMoved && <NoSeries onExplain={() => onChange({ tab: "plan" })} />}
    {result.tab === "table" && !isEmpty(result) && <InstantTable data={result.answer.data} expr={panel.expr} />}
    {result.tab === "graph" && (isMoved || !isEmpty(result)) && <Graph result={result.answer.data.result} grid={result.grid} panel={panel} onChange={onChange} />}
    {parts}
    {result.tab === "plan" && <Plan plan={result.answer.data} />}
  </>;
}

const isEmpty = (result: Result) => result.tab !== "plan" && hasSeries(result.answer.data) && !result.answer.data.result.length;

function NoSeries({ onExplain }: { onExplain: () => void }) {
  return <Empty title="No series match">
    The expression is valid, but it returns no series at this time.{" "}
    <button type="button" class="plain" onClick={onExplain}>Explain</button> shows which part is empty, and <a href="targets">Targets</a> shows what is being scraped.
  </Empty>;
}
