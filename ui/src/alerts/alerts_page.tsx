/** The alerts page: one line for each alert, grouped by a label, most urgent first. */
import { useContext, useMemo } from "preact/hooks";
import { parseFilter } from "../lib/filter";
import { atLeast, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { Empty, Note, Unknown } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { AlertList } from "./alert_list";
import { STATES, summaryOf, type Listed, type State } from "./listed";
import { NoRules } from "./no_rules";
import { AlertOverview, isCurrent, type Overview } from "./overview";
import { silenceScope } from "./silence_scope";

const labelNames = (alerts: Listed[]) => new Set(alerts.flatMap(({ labels }) => Object.keys(labels)));

export function AlertsPage() {
  const overview = useContext(AlertOverview);
  const { alerts, rules, alertmanager, isComplete } = overview;
  const [filter, setFilter] = useSetting("filter");
  const [hidden, setHidden] = useSetting("hide");
  const [by, setBy] = useSetting("group", "alertname");
  // The link in a notification names its receiver.
  const [receiver, setReceiver] = useSetting("receiver");
  const names = useMemo(() => [...labelNames(alerts).add("alertname").add(by)].filter(Boolean).sort(), [alerts, by]);
  const wanted = parseFilter(filter);
  // While the Alertmanager cannot be read, any alert may be one of that receiver.
  const isOfReceiver = ({ received }: Listed) => !receiver || !isCurrent(alertmanager) || received?.receivers.some(({ name }) => name === receiver);
  const found = alerts.filter((alert) => isOfReceiver(alert) && wanted.accepts(alert.labels, summaryOf(alert)));
  const isHidden = (state: State) => hidden.split(",").includes(state);
  const toggle = (state: State) => setHidden(STATES.filter((one) => (one === state) !== isHidden(one)).join(","));
  const shown = found.filter(({ state }) => !isHidden(state));
  const isKnown = { firing: isComplete, pending: isCurrent(rules), muted: isCurrent(alertmanager) };
  // Only an external Alertmanager knows what it mutes.
  const offered = STATES.filter((state) => state !== "muted" || alertmanager.data?.isConfigured !== false);
  const showAll = () => [setFilter, setHidden, setReceiver].forEach((set) => set(""));
  return <>
    <PageHead title="Alerts">
      <div class="choice several" role="group" aria-label="States">{offered.map((state) =>
        <button type="button" key={state} aria-pressed={!isHidden(state)} onClick={() => toggle(state)}>
          {state} {atLeast(found.filter((alert) => alert.state === state).length, isKnown[state])}
        </button>)}</div>
      <select aria-label="Group by" value={by} onChange={(event) => setBy(event.currentTarget.value)}>
        <option value="">No groups</option>
        {names.map((name) => <option key={name} value={name}>By {name}</option>)}
      </select>
      <Filter value={filter} onChange={setFilter} placeholder="severity=page, or text" />
    </PageHead>
    <Problems {...overview} />
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {shown.length < alerts.length && <p class="soft">
      {receiver && <>Showing the alerts of the receiver <b>{receiver}</b>. </>}
      {many(alerts.length - shown.length, "other alert is", "other alerts are")} hidden. <button type="button" onClick={showAll}>Show all</button>
    </p>}
    {shown.length > 0
      ? <AlertList alerts={shown} by={by} isLinked={receiver !== ""} scope={silenceScope(alerts, shown, { filter, by })}
        onFilter={(matcher) => setFilter(`${filter} ${matcher}`.trim())} />
      : <Nothing {...overview} />}
  </>;
}

function Problems({ rules, alertmanager }: Overview) {
  if (rules.error && alertmanager.error) return <Note kind="error">The alerts cannot be loaded, so any that are listed may be out of date: {rules.error}</Note>;
  const all = rules.data?.flatMap((group) => group.rules) ?? [];
  const failing = all.filter(({ health }) => health === "err").length;
  const held = all.filter(({ inputHealth }) => inputHealth === "held").length;
  return <>
    {rules.error && <Note kind="error">The rules cannot be loaded, and may not be running. {alertmanager.data?.isConfigured && "These are the alerts that the Alertmanager still has. "}
      <a href="rules">View the error</a></Note>}
    {alertmanager.error && <Note kind="error">Posted alerts, silences and notifications cannot be loaded: {alertmanager.error}</Note>}
    {!rules.error && failing > 0 && <Note kind="warning">{many(failing, "alerting rule")} cannot be evaluated. <a href="rules?failing=1">View the errors</a></Note>}
    {!rules.error && held > 0 && <Note kind="warning">
      Samples are missing, so some alerts of {many(held, "rule")} neither start nor end yet. <a href="rules?held=1">View the reasons</a>
    </Note>}
  </>;
}

function Nothing({ rules, alertmanager, alerts, isComplete }: Overview) {
  if (rules.error || alertmanager.error) return <Unknown what="alerts" />;
  if (!isComplete) return <p class="soft">Loading…</p>;
  if (alerts.length) return <Empty title="No matching alerts">An alert that has been resolved is in the <a href="alert-history">history</a>.</Empty>;
  const all = rules.data?.flatMap((group) => group.rules) ?? [];
  if (!all.length) return <NoRules title="No alerting rules" />;
  return <Empty title="No alerts">
    {all.filter(({ health }) => health === "ok").length} of <a href="rules">{many(all.length, "alerting rule")}</a> evaluated successfully. Past alerts are in the <a href="alert-history">history</a>.
  </Empty>;
}
