/** The line of one alert: severity, summary, age, delivery and actions. It expands to the details and the graph. */
import { useContext, useState } from "preact/hooks";
import { KnownNodes, withNodeNames } from "../cluster/names";
import type { Labels } from "../lib/series";
import { age } from "../lib/time";
import { Pill } from "../parts/pill";
import { AlertDetails } from "./alert_details";
import { linkTarget } from "./annotations";
import type { Delivery } from "./delivery";
import { summaryOf, type Listed } from "./listed";
import { AlertOverview, isCurrent } from "./overview";
import { holdEnd } from "./rule_notes";
import { severityTone } from "./severity";
import { SilenceLink } from "./silence_link";

const OUTSIDE = { target: "_blank", rel: "noreferrer" };

/** Lists the labels that the rest of the line does not show, because they may be all that tells two alerts apart. */
function unmentioned({ alertname: _name, severity: _severity, ...labels }: Labels, summary: string): string {
  const words = new Set(summary.split(/\s+/).map((word) => word.replace(/[.,:;]$/, "")));
  return Object.entries(labels).filter(([, value]) => !words.has(value)).map(([name, value]) => `${name}=${value}`).join(" ");
}

interface Properties {
  alert: Listed;
  isLinked: boolean;
  /** Whether the heading of the group has the alert's name, which leaves more room for the summary. */
  isNamedAbove: boolean;
  onFilter: (matcher: string) => void;
}

export function AlertRow({ alert, isLinked, isNamedAbove, onFilter }: Properties) {
  const [chosen, setChosen] = useState<boolean>();
  const isOpen = chosen ?? isLinked;
  const { labels: { alertname = "(no name)", severity }, annotations, state, source, received } = alert;
  const nodes = useContext(KnownNodes);
  const summary = summaryOf(alert);
  const runbook = linkTarget(annotations.runbook_url ?? annotations.runbook ?? "");
  const generator = linkTarget(received?.generatorURL ?? "");
  return <div class={`alert ${state}`}>
    <div class="alert-line">
      <Pill tone={state === "firing" ? severityTone(alert.labels) : "quiet"}>{severity ?? "alert"}</Pill>
      <button type="button" class="plain alert-text" aria-expanded={isOpen} title={summary} onClick={() => setChosen(!isOpen)}>
        {source?.alert.held && <><span title={holdEnd(source.rule)}><Pill tone="warn">held</Pill></span>{" "}</>}
        {!(isNamedAbove && summary) && <b>{alertname}</b>} <span>{withNodeNames(summary, nodes)} <span class="soft">{unmentioned(source?.alert.labels ?? alert.labels, summary)}</span></span>
      </button>
      <span class="age soft" title={`Active since ${alert.since}`}>{age(alert.since)}</span>
      <span class="delivery"><DeliveryState alert={alert} /></span>
      <span class="alert-actions">
        {runbook && <a class="button" href={runbook} {...OUTSIDE}>Runbook</a>}
        {source ? <button type="button" aria-expanded={isOpen} onClick={() => setChosen(!isOpen)}>Graph</button> : generator && <a class="button" href={generator} {...OUTSIDE}>Graph</a>}
        {!received?.status.silencedBy.length && <SilenceLink labels={alert.labels} />}
      </span>
    </div>
    {isOpen && <AlertDetails alert={alert} onFilter={onFilter} />}
  </div>;
}

/** Shows the worst state among the alert's receivers, or why none is notified. */
function DeliveryState({ alert: { state, received } }: { alert: Listed }) {
  const { alertmanager } = useContext(AlertOverview);
  if (state === "pending") return <span class="soft">pending</span>;
  if (!received) return <span class="soft">{isCurrent(alertmanager) && alertmanager.data?.isConfigured ? "not yet sent" : "delivery unknown"}</span>;
  const { status: { silencedBy: [silence], inhibitedBy }, deliveries, notifiesNobody } = received;
  if (silence) return <a href={`silences#${silence}`}>silenced</a>;
  if (state === "muted") return <a href="notifications">{inhibitedBy.length ? "inhibited" : "muted"}</a>;
  const receivers = (wanted: Delivery["state"]) => [...new Set(deliveries.filter((one) => one.state === wanted).map(({ receiver }) => receiver))].join(", ");
  if (receivers("failed")) return <span class="failed">✖ failed: {receivers("failed")}</span>;
  if (receivers("not yet sent")) return <span class="waiting">▲ not yet sent: {receivers("not yet sent")}</span>;
  if (receivers("sent")) return <span class="delivered">✓ sent: {receivers("sent")}</span>;
  return <span class="soft">{notifiesNobody ? "notifies nobody" : "not yet sent"}</span>;
}
