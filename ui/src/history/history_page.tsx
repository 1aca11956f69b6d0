/** The alert history page: a timeline of alerts, notifications and silences, and the noisiest and the flapping alerts. */
import { useMemo } from "preact/hooks";
import { get } from "../api/client";
import { useRequested } from "../api/requested";
import { formatDuration, parseDuration } from "../lib/duration";
import { count } from "../lib/numbers";
import { selector } from "../lib/series";
import { useSetting } from "../lib/setting";
import { formatUtc, parseUtc } from "../lib/time";
import { Choice } from "../parts/choice";
import { Empty, Note, Warnings } from "../parts/notes";
import { PageHead } from "../parts/page";
import { LabelBoxes } from "../parts/series";
import { EndControl } from "../query/time_controls";
import { alertLanes, matchOf, silenceLanes, type History } from "./api";
import { Timeline } from "./timeline";

const RANGES = ["1h", "6h", "1d", "7d", "30d"];
const DAY = 86_400;

async function load({ range, end = Date.now() / 1000, filter }: { range: number; end: number | undefined; filter: string }, signal: AbortSignal) {
  return get<History>("alert_history", { start: end - range, end, match: matchOf(filter) }, signal);
}

export function HistoryPage() {
  const [range, setRange] = useSetting("range", "1d");
  const [end, setEnd] = useSetting("end");
  const [filter, setFilter] = useSetting("filter");
  const view = useMemo(() => ({ range: parseDuration(range) || DAY, end: parseUtc(end), filter }), [range, end, filter]);
  const { data: answer, error } = useRequested(load, view);
  return <>
    <PageHead title="Alert history" polled={{ data: answer, error }}>
      <Choice label="Range" all={RANGES} value={range} onChoose={setRange} />
      <EndControl panel={{ ...view, tab: "graph" }} onChange={(change) => setEnd(change.end === undefined ? "" : formatUtc(change.end))} />
      <input type="search" class="filter" aria-label="Filter" placeholder="name or severity=page" value={filter}
        onChange={(event) => setFilter(event.currentTarget.value)} onInput={(event) => event.currentTarget.value || setFilter("")} />
    </PageHead>
    <Warnings warnings={answer?.warnings} />
    {answer && <Shown history={answer.data} onFilter={setFilter} />}
  </>;
}

interface Properties {
  history: History;
  onFilter: (filter: string) => void;
}

function Shown({ history, onFilter }: Properties) {
  return <>
    {!history.recording && <Note kind="info">Notifications and silences are not being recorded. Start the nodes with <code class="nowrap">--alerts.history</code> to record them.</Note>}
    {history.truncated && <Note kind="warning">Only the most recent alerts are shown. Use the filter or a shorter range to see others.</Note>}
    {!history.alerts.length && <Empty title="No matching alerts in this range" />}
    <Timeline title="Alerts" lanes={alertLanes(history.alerts)} span={history} />
    <Timeline title="Silences" lanes={silenceLanes(history.silences)} span={history} />
    {history.noisiest.length > 0 && <div class="columns"><Noisiest {...{ history, onFilter }} /><Flapping {...{ history, onFilter }} /></div>}
  </>;
}

function Noisiest({ history: { noisiest, recording }, onFilter }: Properties) {
  return <section class="card">
    <div class="card-head"><h2>Noisiest alerts</h2></div>
    <table class="stacked">
      <thead><tr><th>Alert</th><th class="value">Notifications</th><th class="value">Firings</th><th class="value">Time firing</th></tr></thead>
      <tbody>{noisiest.map(({ alertname, notifications, firings, firingSeconds }) => <tr key={alertname}>
        <td><button type="button" class="plain" onClick={() => onFilter(selector({ alertname }))}>{alertname || "(no name)"}</button></td>
        <td class="value" data-head="Notifications">{recording || notifications ? count(notifications) : "–"}</td>
        <td class="value" data-head="Firings">{count(firings)}</td>
        <td class="value" data-head="Time">{formatDuration(Math.round(firingSeconds))}</td>
      </tr>)}</tbody>
    </table>
  </section>;
}

function Flapping({ history: { flapping }, onFilter }: Properties) {
  return <section class="card">
    <div class="card-head"><h2>Flapping alerts</h2> <span class="soft">fired again within 30 minutes of resolving</span></div>
    {flapping.length ? <table class="stacked">
      <thead><tr><th>Alert</th><th class="value">Flaps</th><th class="value">Firings</th></tr></thead>
      <tbody>{flapping.map(({ labels, labels: { alertname, ...others }, flaps, firings }) => <tr key={selector(labels)}>
        <td><button type="button" class="plain" onClick={() => onFilter(selector(labels))}>{alertname}</button> <LabelBoxes labels={others} /></td>
        <td class="value" data-head="Flaps">{count(flaps)}</td>
        <td class="value" data-head="Firings">{count(firings)}</td>
      </tr>)}</tbody>
    </table> : <Empty title="No alert flapped" />}
  </section>;
}
