/** The alert history page: a timeline of alerts, notifications and silences, and the noisiest and the flapping alerts. */
import { useMemo } from "preact/hooks";
import { getOrPartial } from "../api/partial";
import { useRequested } from "../api/requested";
import type { Span } from "../chart/gestures";
import { formatDuration } from "../lib/duration";
import { parseFilter } from "../lib/filter";
import { atLeast, count, many } from "../lib/numbers";
import { selector } from "../lib/series";
import { useSetting } from "../lib/setting";
import { useSettled } from "../lib/settled";
import { shownTime } from "../lib/time";
import { useFirst } from "../parts/more";
import { Empty, Note, Warnings } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { LabelBoxes } from "../parts/series";
import { RangeControls } from "../query/time_controls";
import { rangeOf, useRangeSetting, useSpan } from "../query/time_range";
import { alertLanes, hasFired, matchOf, silenceLanes, type History } from "./api";
import { Timeline } from "./timeline";

const ALERTS_MAX = 2000;
const RANKED = 5;

const load = ({ span, match }: { span: Span; match: string }, signal: AbortSignal) =>
  getOrPartial<History>("alert_history", { ...span, match, limit: ALERTS_MAX }, signal);

export function HistoryPage() {
  const [range, setRange] = useRangeSetting("1d");
  const [filter, setFilter] = useSetting("filter");
  const span = useSpan(range);
  const typed = useSettled(filter);
  const match = matchOf(typed);
  const { data: answer, error, isRunning } = useRequested(load, useMemo(() => ({ span, match }), [span, match]), { keepsData: true });
  return <>
    <PageHead title="Alert history" polled={{ data: answer, error }}>
      <div class="row tools"><RangeControls panel={range} onChange={setRange} /></div>
      <Filter value={filter} onChange={setFilter} placeholder="severity=critical, or a name" />
    </PageHead>
    <Warnings warnings={[...answer?.warnings ?? [], parseFilter(typed).error ?? []].flat()} />
    <div class={`answer ${isRunning ? "running" : ""}`} aria-busy={isRunning}>
      {answer && <Shown history={answer.data} onFilter={setFilter} onSpan={(next) => setRange(rangeOf(next))} />}
    </div>
  </>;
}

interface Properties {
  history: History;
  onFilter: (filter: string) => void;
}

function Shown({ history, onFilter, onSpan }: Properties & { onSpan: (span: Span) => void }) {
  const [pending, setPending] = useSetting("pending");
  const fired = history.alerts.filter(hasFired);
  const last = history.gaps.at(-1);
  const unfired = history.alerts.length - fired.length;
  return <>
    {!history.recording && <Note kind="info">Notifications and silences are not being recorded. Start the nodes with <code class="nowrap">--alerts.history</code> to record them.</Note>}
    {last && <Note kind="warning">
      The states of alerts are not known during {many(history.gaps.length, "outage")}, {history.gaps.length > 1 && "the last "}from {shownTime(last.start)} to {shownTime(last.end)}.
      {history.recording && " The notifications show what was sent meanwhile."}
    </Note>}
    {history.truncated && <Note kind="warning">The timeline has only the most recent alerts. Use the filter or a shorter range to see others.</Note>}
    {history.noisiest.length > 0 && <div class="columns"><Noisiest {...{ history, onFilter }} /><Flapping {...{ history, onFilter }} /></div>}
    {unfired > 0 && <p><Toggle label={`show ${many(unfired, "alert")} that never fired`} isOn={pending === "1"} onChange={(isOn) => setPending(isOn ? "1" : "")} /></p>}
    {!history.alerts.length && <Empty title={last ? "No alert is known in this range" : "No matching alerts in this range"} />}
    <Timeline title="Alerts" lanes={alertLanes(pending ? history.alerts : fired, history.gaps)} span={history} onSpan={onSpan} />
    <Timeline title="Silences" lanes={silenceLanes(history.silences)} span={history} onSpan={onSpan} />
  </>;
}

/** An alert without a firing was notified, but its states are not stored, because it was posted or fired during an outage. */
function Noisiest({ history: { noisiest, recording, gaps }, onFilter }: Properties) {
  const [shown, more] = useFirst(noisiest, RANKED);
  return <section class="card">
    <div class="card-head"><h2>Noisiest alerts</h2></div>
    <table class="stacked">
      <thead><tr><th>Alert</th><th class="value">Notifications</th><th class="value">Firings</th><th class="value">Time firing</th></tr></thead>
      <tbody>{shown.map(({ alertname, notifications, firings, firingSeconds }) => <tr key={alertname}>
        <td><button type="button" class="plain" onClick={() => onFilter(selector({ alertname }))}>{alertname || "(no name)"}</button></td>
        <td class="value" data-head="Notifications">{recording || notifications ? count(notifications) : "–"}</td>
        <td class="value" data-head="Firings">{atLeast(firings, firings > 0 && !gaps.length)}</td>
        <td class="value" data-head="Time">{firings ? `${gaps.length ? "≈ " : ""}${formatDuration(Math.round(firingSeconds))}` : "?"}</td>
      </tr>)}</tbody>
    </table>
    {more}
  </section>;
}

function Flapping({ history: { flapping }, onFilter }: Properties) {
  const [shown, more] = useFirst(flapping, RANKED);
  return <section class="card">
    <div class="card-head"><h2>Flapping alerts</h2> <span class="soft">fired again within 30 minutes of resolving</span></div>
    {flapping.length ? <table class="stacked">
      <thead><tr><th>Alert</th><th class="value">Flaps</th><th class="value">Firings</th></tr></thead>
      <tbody>{shown.map(({ labels, labels: { alertname, ...others }, flaps, firings }) => <tr key={selector(labels)}>
        <td><button type="button" class="plain" onClick={() => onFilter(selector(labels))}>{alertname}</button> <LabelBoxes labels={others} /></td>
        <td class="value" data-head="Flaps">{count(flaps)}</td>
        <td class="value" data-head="Firings">{count(firings)}</td>
      </tr>)}</tbody>
    </table> : <Empty title="No alert flapped" />}
    {more}
  </section>;
}
