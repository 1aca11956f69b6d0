/** Everything about one alert: its labels, annotations, notifications, rule and graph. */
import { canRead } from "../access/session";
import { readable } from "../lib/numbers";
import { parseValue, selector } from "../lib/series";
import { ago, shownTime } from "../lib/time";
import { ExpressionLink } from "../parts/expression_link";
import { Pill } from "../parts/pill";
import { AlertGraph } from "./alert_graph";
import { AlertTarget } from "./alert_target";
import { Annotations } from "./annotations";
import { DELIVERY_TONES } from "./delivery";
import type { Listed } from "./listed";
import { matcherText } from "./matchers";
import { RuleNotes } from "./rule_notes";
import { waits } from "./waits";

export function AlertDetails({ alert: { labels, annotations, since, state, source, received }, onFilter }: { alert: Listed; onFilter: (matcher: string) => void }) {
  // This annotation describes the moment at which the alert began, and outlives the outage.
  const { pharos_outage: outage = received?.annotations.pharos_outage, ...others } = annotations;
  return <div class="alert-details">
    <div>{Object.entries(labels).map(([name, value]) =>
      <button type="button" key={name} class="label mono" title="Show only alerts with this label" onClick={() => onFilter(matcherText({ name, value, isRegex: false }))}>
        <span class="label-name">{name}</span>="{value}"
      </button>)}</div>
    <div><Annotations annotations={others} /></div>
    {labels.instance && canRead("tenant") && <AlertTarget job={labels.job} instance={labels.instance} />}
    {outage && <div class="soft annotation">When it began, the alert said: “{outage}”</div>}
    <div class="soft">
      Active since {shownTime(Date.parse(since) / 1000)}
      {source && `, with the value ${readable(parseValue(source.alert.value))}`}
      {source?.alert.keepFiringSince && `. The condition cleared ${ago(source.alert.keepFiringSince)}`}.{" "}
      <a href={`alert-history?${new URLSearchParams({ filter: selector(source?.alert.labels ?? labels) })}`}>History</a>
    </div>
    {received?.deliveries.filter((one) => state !== "muted" || one.state === "sent").map(({ receiver, integration, state: delivery, error }) => <div key={`${receiver} ${integration}`}>
      <Pill tone={DELIVERY_TONES[delivery]}>{delivery}</Pill> <b>{receiver}</b> <span class="soft">{integration}</span> {error && <span class="failed annotation">{error}</span>}
    </div>)}
    {source && <>
      <div><ExpressionLink expr={source.rule.query} /> <span class="soft">{waits(source.rule)}, in the group {source.group.name} of {source.group.file}</span></div>
      <RuleNotes rule={source.rule} />
      <AlertGraph {...source} />
    </>}
  </div>;
}
