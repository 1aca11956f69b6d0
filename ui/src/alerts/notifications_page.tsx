/** The notifications page: for each alert group, which receivers were notified of which alerts, and why alerts are muted. */
import { useContext } from "preact/hooks";
import { hasOwnAlerting } from "../access/grants";
import { session } from "../access/session";
import { parseFilter } from "../lib/filter";
import { many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { ago, until } from "../lib/time";
import { useFirst } from "../parts/more";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { Pill } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import type { AlertGroup, Integration } from "./alertmanager";
import { DELIVERY_TONES, alertsOf } from "./delivery";
import { OtherAlertmanagers } from "./other_alertmanagers";
import { AlertOverview } from "./overview";
import { SilenceLink } from "./silence_link";

const GROUPS = 40;
const ROWS = 5;

const isFailing = ({ receivers }: AlertGroup) => receivers.some(({ lastError }) => lastError);

export function NotificationsPage() {
  const { alertmanager: polled } = useContext(AlertOverview);
  const [filter, setFilter] = useSetting("filter");
  const { isConfigured = true, groups = [] } = polled.data ?? {};
  const isOfTenant = hasOwnAlerting(session());
  const wanted = parseFilter(filter);
  const isWanted = (group: AlertGroup) => [group, ...group.muted, ...group.receivers.flatMap(alertsOf).map(({ alert }) => alert)]
    .some(({ labels }) => wanted.accepts({ receiver: group.receivers[0]?.receiver ?? "", ...labels }, group.key));
  const found = groups.filter(isWanted).sort((a, b) => Number(isFailing(b)) - Number(isFailing(a)));
  const [shown, more] = useFirst(found, GROUPS);
  return <>
    <PageHead title="Notifications" polled={polled}><Filter value={filter} onChange={setFilter} placeholder="receiver=pager, or any text" /></PageHead>
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {shown.map((group) => <GroupCard key={`${group.key} ${group.receivers[0]?.receiver}`} group={group} />)}
    {more}
    {polled.data && !isConfigured && <Empty title="Notifications are not configured">{isOfTenant
      ? "Upload this tenant's Alertmanager configuration with mimirtool or Grafana."
      : "Start the nodes with --alertmanager.config.file=alertmanager.yml, or list external Alertmanagers under alerting in prometheus.yml."}</Empty>}
    {polled.data && !polled.error && isConfigured && !found.length && <Empty title={groups.length ? "No matching groups" : "No alerts to send"} />}
    {!isOfTenant && <OtherAlertmanagers />}
  </>;
}

function GroupCard({ group }: { group: AlertGroup }) {
  const [muted, more] = useFirst(group.muted, ROWS);
  return <section class="card">
    <div class="card-head">
      <h2>{Object.keys(group.labels).length ? <LabelBoxes labels={group.labels} /> : "All alerts of the route"}</h2>
      <span class="grow" />
      {group.nextFlush && <span class="soft">Next check {until(group.nextFlush)}</span>}
    </div>
    {group.quietBy.length > 0 && <Note kind="info">Muted by time interval: {group.quietBy.join(", ")}.</Note>}
    {group.receivers.length > 0
      ? <table class="stacked receivers">
        <thead><tr><th>Receiver</th><th>Alerts</th><th>Last notified</th></tr></thead>
        <tbody>{group.receivers.map((receiver) => <ReceiverRow key={`${receiver.receiver} ${receiver.integration}`} receiver={receiver} />)}</tbody>
      </table>
      : <p class="soft">The receiver of this group has no integrations, so no notifications are sent.</p>}
    {group.muted.length > 0 && <details open={group.muted.length < 6}>
      <summary>{many(group.muted.length, "alert")} firing and muted</summary>
      {muted.map((alert, index) => <MutedAlert key={index} alert={alert} />)}
      {more}
    </details>}
  </section>;
}

function ReceiverRow({ receiver }: { receiver: Integration }) {
  const { lastNotified, lastAttempt, lastError, wouldNotify, told } = receiver;
  const [shown, more] = useFirst(alertsOf(receiver), ROWS);
  // An earlier release and a previous Alertmanager have not recorded the time.
  const withoutTime = told.length ? "not known" : "never";
  return <tr>
    <td>
      <a class="name" title="Show the alerts of this receiver" href={`alerts?${new URLSearchParams({ receiver: receiver.receiver })}`}>{receiver.receiver}</a> <span class="soft">{receiver.integration}</span>{" "}
      {lastError && <><Pill tone="bad">failing</Pill><Note kind="error">{lastError} {lastAttempt && <span class="soft nowrap">({ago(lastAttempt)})</span>}</Note></>}
    </td>
    <td data-head="Alerts">{wouldNotify && <Pill tone="warn">not sent, but would be</Pill>}{shown.length ? shown.map(({ alert, state }, index) => <div key={index} class="told">
      <span>
        <Pill tone={DELIVERY_TONES[state]}>{state}</Pill> <LabelBoxes labels={alert.labels} /> <span class="soft nowrap" title={alert.startsAt}>began {ago(alert.startsAt)}</span>
      </span> <SilenceLink labels={alert.labels} />
    </div>) : <span class="soft">none</span>}{more}</td>
    <td class="nowrap" data-head="Last notified" title={lastNotified ?? ""}>{lastNotified ? ago(lastNotified) : withoutTime}</td>
  </tr>;
}

function MutedAlert({ alert }: { alert: AlertGroup["muted"][number] }) {
  return <div class="label-set">
    <LabelBoxes labels={alert.labels} />{" "}
    {alert.silencedBy.map((id) => <a key={id} href={`silences#${id}`}>silence {id.slice(0, 8)} </a>)}
    {alert.inhibitedBy && <span>inhibited by <LabelBoxes labels={alert.inhibitedBy} /></span>}
  </div>;
}
