/** The alerts page: alerting rules sorted by state, firing rules first. */
import { useState } from "preact/hooks";
import { usePolled } from "../api/polled";
import { count, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { ago } from "../lib/time";
import { Annotations } from "./annotations";
import { ExpressionLink } from "../parts/expression_link";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead, fits } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { rules, type Alert, type AlertState, type Rule } from "./api";
import { mutedAlerts, mutedOf, type Muted } from "./muted";
import { SilenceLink } from "./silence_link";
import { waits } from "./waits";

const STATES: AlertState[] = ["firing", "pending", "inactive", "unknown"];
const TONES: Record<AlertState, Tone> = { firing: "bad", pending: "warn", inactive: "good", unknown: "quiet" };
const ALERTS_MAX = 200;
const DIGITS = 6;

interface Placed extends Rule {
  place: string;
  key: string;
}

async function alertingRules(): Promise<{ rules: Placed[]; muted: Muted[] }> {
  const [groups, muted] = await Promise.all([rules({ type: "alert" }), mutedAlerts()]);
  const all = groups.flatMap((group) => group.rules.map((rule, index) =>
    ({ ...rule, place: `${group.name}, ${group.file}`, key: `${group.file};${group.name};${index}` })));
  const sorted = all.sort((a, b) => STATES.indexOf(a.state ?? "unknown") - STATES.indexOf(b.state ?? "unknown"));
  return { rules: sorted, muted };
}

const matches = (rule: Placed, filter: string) =>
  fits(filter, rule.name, rule.query, rule.place, JSON.stringify(rule.labels), ...(rule.alerts ?? []).map((alert) => Object.values(alert.labels).join(" ")));

export function AlertsPage() {
  const polled = usePolled(alertingRules);
  const [filter, setFilter] = useSetting("filter");
  const [hidden, setHidden] = useSetting("hide");
  const found = polled.data?.rules.filter((rule) => matches(rule, filter)) ?? [];
  const isHidden = (state: AlertState = "unknown") => hidden.split(",").includes(state);
  const toggle = (state: AlertState) => setHidden(STATES.filter((one) => (one === state) !== isHidden(one)).join(","));
  const shown = found.filter((rule) => !isHidden(rule.state));
  return <>
    <PageHead title="Alerts" polled={polled}>
      <div class="choice several" role="group" aria-label="States">{STATES.map((state) =>
        <button type="button" key={state} aria-pressed={!isHidden(state)} onClick={() => toggle(state)}>
          {state} {count(found.filter((rule) => rule.state === state).length)}
        </button>)}</div>
      <Filter value={filter} onChange={setFilter} placeholder="name, expression or label" />
    </PageHead>
    {shown.map((rule) => <RuleCard key={rule.key} rule={rule} muted={polled.data?.muted ?? []} />)}
    {polled.data && !shown.length && (polled.data.rules.length
      ? <Empty title="No matching alerts" />
      : <Empty title="No alerting rules">Add rule files to rule_files in the configuration.</Empty>)}
  </>;
}

/** Allows line breaks between the words of a CamelCase name. */
const breakable = (name: string) => name.split(/(?<=[a-z])(?=[A-Z])/).flatMap((word, index) => [word, <wbr key={index} />]);

function RuleCard({ rule, muted }: { rule: Placed; muted: Muted[] }) {
  const { state = "unknown", alerts = [] } = rule;
  // A firing rule is expanded until the user collapses it.
  const [chosen, setChosen] = useState<boolean>();
  const isOpen = chosen ?? state === "firing";
  return <details class="card fold" open={isOpen}>
    <summary onClick={(event) => {
      event.preventDefault();
      setChosen(!isOpen);
    }}>
      <Pill tone={TONES[state]}>{state}</Pill> <b>{breakable(rule.name)}</b>
      {alerts.length > 0 && <span> {many(alerts.length, "alert")}</span>} <span class="soft place">{rule.place}</span>
    </summary>
    {rule.lastError && <Note kind="error">{rule.lastError}</Note>}
    <div class="rule-line"><ExpressionLink expr={rule.query} /> <span class="soft">{waits(rule)}</span></div>
    {!alerts.length && <><LabelBoxes labels={rule.labels} /><Annotations annotations={rule.annotations} /></>}
    {alerts.length > 0 && <table class="stacked alerts">
      <thead><tr><th>Alert</th><th>State</th><th>Active since</th><th class="value">Value</th><th><span class="hidden">Actions</span></th></tr></thead>
      <tbody>{alerts.slice(0, ALERTS_MAX).map((alert) => <AlertRow key={JSON.stringify(alert.labels)} alert={alert} muted={mutedOf(alert.labels, muted)} />)}</tbody>
    </table>}
    {alerts.length > ALERTS_MAX && <p class="soft">Showing the first {ALERTS_MAX} of {many(alerts.length, "alert")}.</p>}
  </details>;
}

function AlertRow({ alert, muted }: { alert: Alert; muted: Muted | undefined }) {
  return <tr>
    <td><LabelBoxes labels={alert.labels} /><Annotations annotations={alert.annotations} /></td>
    <td><Pill tone={TONES[alert.state]}>{alert.state}</Pill>{alert.keepFiringSince && <div class="soft">condition cleared {ago(alert.keepFiringSince)}</div>}</td>
    <td class="nowrap" data-head="Since" title={alert.activeAt}>{ago(alert.activeAt)}</td>
    <td class="value mono" data-head="Value" title={alert.value}>{Number(Number(alert.value).toPrecision(DIGITS))}</td>
    <td>{muted ? <MutedBy muted={muted} /> : <SilenceLink labels={alert.labels} />}</td>
  </tr>;
}

/** Shows why an alert is muted, in place of the Silence button. */
function MutedBy({ muted: { status } }: { muted: Muted }) {
  const [silence] = status.silencedBy;
  if (silence) return <a href={`silences#${silence}`}>silenced</a>;
  return <a href="notifications">{status.inhibitedBy.length ? "inhibited" : "muted"}</a>;
}
