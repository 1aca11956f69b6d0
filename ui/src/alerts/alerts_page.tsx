/** The alerts page: alerting rules and posted alerts, sorted by state and severity. */
import { useState } from "preact/hooks";
import { usePolled } from "../api/polled";
import { BacktestLink } from "../backtest/backtest_link";
import { count, many, readable } from "../lib/numbers";
import { parseValue } from "../lib/series";
import { useSetting } from "../lib/setting";
import { ago } from "../lib/time";
import { Annotations } from "./annotations";
import { ExpressionLink } from "../parts/expression_link";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead, fits } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { rules, type AlertState } from "./api";
import { STATES, entriesOf, type Entry, type ListedAlert } from "./entries";
import { isMuted, mutedOf, receivedAlerts, type Muted } from "./muted";
import { SilenceLink } from "./silence_link";
import { NoRules } from "./no_rules";
import { waits } from "./waits";

const TONES: Record<AlertState, Tone> = { firing: "bad", pending: "warn", inactive: "good", unknown: "quiet" };
const ALERTS_MAX = 200;

async function allAlerts() {
  const [groups, { alerts, error }] = await Promise.all([rules({ type: "alert" }), receivedAlerts()]);
  return { entries: entriesOf(groups, alerts), muted: alerts.filter(isMuted), error };
}

const matches = ({ name, place, source, alerts }: Entry, filter: string) =>
  fits(filter, name, place, source?.rule.query, JSON.stringify(source?.rule.labels), ...alerts.map((alert) => Object.values(alert.labels).join(" ")));

export function AlertsPage() {
  const polled = usePolled(allAlerts);
  const [filter, setFilter] = useSetting("filter");
  const [hidden, setHidden] = useSetting("hide");
  const found = polled.data?.entries.filter((entry) => matches(entry, filter)) ?? [];
  const isHidden = (state: AlertState) => hidden.split(",").includes(state);
  const toggle = (state: AlertState) => setHidden(STATES.filter((one) => (one === state) !== isHidden(one)).join(","));
  const shown = found.filter((entry) => !isHidden(entry.state));
  return <>
    <PageHead title="Alerts" polled={polled}>
      <div class="choice several" role="group" aria-label="States">{STATES.map((state) =>
        <button type="button" key={state} aria-pressed={!isHidden(state)} onClick={() => toggle(state)}>
          {state} {count(found.filter((entry) => entry.state === state).length)}
        </button>)}</div>
      <Filter value={filter} onChange={setFilter} placeholder="name, expression or label" />
    </PageHead>
    {polled.data?.error && <Note kind="warning">Posted alerts and silences are missing: {polled.data.error}</Note>}
    {shown.map((entry) => <EntryCard key={entry.key} entry={entry} muted={polled.data?.muted ?? []} />)}
    {polled.data && !shown.length && (polled.data.entries.length
      ? <Empty title="No matching alerts" />
      : <NoRules title="No alerting rules" />)}
  </>;
}

/** Allows line breaks between the words of a CamelCase name. */
const breakable = (name: string) => name.split(/(?<=[a-z])(?=[A-Z])/).flatMap((word, index) => [word, <wbr key={index} />]);

function EntryCard({ entry: { name, place, state, alerts, source }, muted }: { entry: Entry; muted: Muted[] }) {
  const rule = source?.rule;
  // A firing rule is expanded until the user collapses it.
  const [chosen, setChosen] = useState<boolean>();
  const isOpen = chosen ?? state === "firing";
  return <details class="card fold" open={isOpen}>
    <summary onClick={(event) => {
      event.preventDefault();
      setChosen(!isOpen);
    }}>
      <Pill tone={TONES[state]}>{state}</Pill> <b>{breakable(name)}</b>
      {alerts.length > 0 && <span> {many(alerts.length, "alert")}</span>} <span class="soft place">{place}</span>
    </summary>
    {rule?.lastError && <Note kind="error">{rule.lastError}</Note>}
    {source && <div class="rule-line">
      <ExpressionLink expr={source.rule.query} /> <span class="soft">{waits(source.rule)}</span>
      <span class="row actions"><a class="button" href={`alert-history?${new URLSearchParams({ filter: name })}`}>History</a> <BacktestLink {...source} /></span>
    </div>}
    {rule && !alerts.length && <><LabelBoxes labels={rule.labels} /><Annotations annotations={rule.annotations} /></>}
    {alerts.length > 0 && <table class="stacked alerts">
      <thead><tr><th>Alert</th><th>State</th><th>Active since</th><th class="value">Value</th><th><span class="hidden">Actions</span></th></tr></thead>
      <tbody>{alerts.slice(0, ALERTS_MAX).map((alert) => <AlertRow key={JSON.stringify(alert.labels)} alert={alert} muted={alert.received ?? mutedOf(alert.labels, muted)} />)}</tbody>
    </table>}
    {alerts.length > ALERTS_MAX && <p class="soft">Showing the first {ALERTS_MAX} of {many(alerts.length, "alert")}.</p>}
  </details>;
}

function AlertRow({ alert, muted }: { alert: ListedAlert; muted: Muted | undefined }) {
  return <tr>
    <td><LabelBoxes labels={alert.labels} /><Annotations annotations={alert.annotations} /></td>
    <td><Pill tone={TONES[alert.state]}>{alert.state}</Pill>{alert.keepFiringSince && <div class="soft">condition cleared {ago(alert.keepFiringSince)}</div>}</td>
    <td class="nowrap" data-head="Since" title={alert.activeAt}>{ago(alert.activeAt)}</td>
    <td class="value mono" data-head={alert.value && "Value"} title={alert.value}>{alert.value && readable(parseValue(alert.value))}</td>
    <td>{muted && isMuted(muted) ? <MutedBy muted={muted} /> : <SilenceLink labels={alert.labels} />}</td>
  </tr>;
}

/** Shows why an alert is muted, in place of the Silence button. */
function MutedBy({ muted: { status } }: { muted: Muted }) {
  const [silence] = status.silencedBy;
  if (silence) return <a href={`silences#${silence}`}>silenced</a>;
  return <a href="notifications">{status.inhibitedBy.length ? "inhibited" : "muted"}</a>;
}
