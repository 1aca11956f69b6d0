/** The notifications page: for each alert group, which receivers were notified of which alerts, and why alerts are muted. */
import { hasOwnAlerting } from "../access/grants";
import { session } from "../access/session";
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { useSetting } from "../lib/setting";
import { ago, until } from "../lib/time";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead, fits } from "../parts/page";
import { Pill } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { OtherAlertmanagers } from "./other_alertmanagers";
import { SilenceLink } from "./silence_link";

interface Receiver {
  receiver: string;
  integration: string;
  state: "idle" | "waiting" | "sending";
  lastChange: string | null;
  told: { labels: Labels; startsAt: string }[];
  lastError: string | null;
}

interface Muted {
  labels: Labels;
  silencedBy: string[];
  inhibitedBy?: Labels | null;
}

interface Group {
  key: string;
  labels: Labels;
  nextFlush: string | null;
  quietBy: string[];
  receivers: Receiver[];
  muted: Muted[];
}

const GROUPS_MAX = 200;
const NEVER = 0;

export function NotificationsPage() {
  const polled = usePolled(() => get<{ configured: boolean; groups: Group[] }>("status/notifications").then(({ data }) => data));
  const [filter, setFilter] = useSetting("filter");
  const { configured = true, groups = [] } = polled.data ?? {};
  const isOfTenant = hasOwnAlerting(session());
  const found = groups.filter((group) => fits(filter, JSON.stringify(group)));
  return <>
    <PageHead title="Notifications" polled={polled}><Filter value={filter} onChange={setFilter} placeholder="receiver or label" /></PageHead>
    {found.slice(0, GROUPS_MAX).map((group) => <GroupCard key={group.key} group={group} />)}
    {found.length > GROUPS_MAX && <p class="soft">Showing the first {GROUPS_MAX} of {many(found.length, "group")}.</p>}
    {polled.data && !configured && <Empty title="Notifications are not configured">{isOfTenant
      ? "Upload this tenant's Alertmanager configuration with mimirtool or Grafana."
      : "Start the nodes with --alertmanager.config.file=alertmanager.yml, or list external Alertmanagers under alerting in prometheus.yml."}</Empty>}
    {polled.data && configured && !found.length && <Empty title={groups.length ? "No matching groups" : "No alerts to send"} />}
    {!isOfTenant && <OtherAlertmanagers />}
  </>;
}

function GroupCard({ group }: { group: Group }) {
  return <section class="card">
    <div class="card-head">
      <h2>{Object.keys(group.labels).length ? <LabelBoxes labels={group.labels} /> : "All alerts of the route"}</h2>
      <span class="grow" />
      {group.nextFlush && <span class="soft">Next check {until(group.nextFlush)}</span>}
    </div>
    {group.quietBy.length > 0 && <Note kind="info">Muted by time interval: {group.quietBy.join(", ")}.</Note>}
    {group.receivers.length > 0
      ? <table class="stacked receivers">
        <thead><tr><th>Receiver</th><th>Notified of</th><th>Last notified</th></tr></thead>
        <tbody>{group.receivers.map((receiver) => <ReceiverRow key={`${receiver.receiver} ${receiver.integration}`} receiver={receiver} />)}</tbody>
      </table>
      : <p class="soft">The receiver of this group has no integrations, so no notifications are sent.</p>}
    {group.muted.length > 0 && <details open={group.muted.length < 6}>
      <summary>{many(group.muted.length, "alert")} firing and muted</summary>
      {group.muted.map((alert, index) => <MutedAlert key={index} alert={alert} />)}
    </details>}
  </section>;
}

function ReceiverRow({ receiver }: { receiver: Receiver }) {
  const { lastChange, lastError, told, state } = receiver;
  const wasTold = lastChange && Date.parse(lastChange) > NEVER;
  return <tr>
    <td>
      <b>{receiver.receiver}</b> <span class="soft">{receiver.integration}</span>{" "}
      {lastError ? <Pill tone="bad">failing</Pill> : state !== "idle" && <Pill tone="warn">{state}</Pill>}
      {lastError && <Note kind="error">{lastError}</Note>}
    </td>
    <td data-head="Notified of">{told.length ? told.map((alert, index) => <div key={index} class="told">
      <span><LabelBoxes labels={alert.labels} /> <span class="soft" title={alert.startsAt}>since {ago(alert.startsAt)}</span></span> <SilenceLink labels={alert.labels} />
    </div>) : <span class="soft">nothing</span>}</td>
    <td class="nowrap" data-head="Last notified" title={lastChange ?? ""}>{wasTold ? ago(lastChange) : "never"}</td>
  </tr>;
}

function MutedAlert({ alert }: { alert: Muted }) {
  return <div class="muted">
    <LabelBoxes labels={alert.labels} />{" "}
    {alert.silencedBy.map((id) => <a key={id} href={`silences#${id}`}>silence {id.slice(0, 8)} </a>)}
    {alert.inhibitedBy && <span>inhibited by <LabelBoxes labels={alert.inhibitedBy} /></span>}
  </div>;
}
