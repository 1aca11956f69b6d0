/** Lists alerts in groups. Only the first few of each group are rendered, so that one large group cannot bury the others. */
import { groupBy } from "../lib/groups";
import { many } from "../lib/numbers";
import { useFirst } from "../parts/more";
import { AlertRow } from "./alert_row";
import type { Listed } from "./listed";
import { SilenceLink } from "./silence_link";
import type { SilenceScope } from "./silence_scope";

const GROUPS = 40;
const ROWS = 5;
const UNGROUPED_ROWS = 100;
const TOO_WIDE = "This would also silence hidden alerts. Show all states and receivers, and filter only by labels, as in job=api.";

interface Properties {
  alerts: Listed[];
  /** The name of a label, or "" for one list. */
  by: string;
  /** Whether the user came from a notification. A single alert is then expanded. */
  isLinked: boolean;
  scope: SilenceScope;
  onFilter: (matcher: string) => void;
}

export function AlertList({ alerts, by, isLinked, scope, onFilter }: Properties) {
  const [groups, more] = useFirst([...groupBy(alerts, ({ labels }) => labels[by] ?? "")], GROUPS, 3);
  return <>
    <div class="card alert-list">{groups.map(([value, members]) =>
      <AlertGroup key={`${by}=${value}`} alerts={members} isLinked={isLinked && alerts.length === 1} {...{ by, value, scope, onFilter }} />)}</div>
    {more}
  </>;
}

function AlertGroup({ alerts, by, value, isLinked, scope, onFilter }: Properties & { value: string }) {
  const [shown, more] = useFirst(alerts, by ? ROWS : UNGROUPED_ROWS);
  // The line of an alert already has its name.
  const hasHead = by !== "" && (alerts.length > 1 || by !== "alertname");
  return <div class={`alert-group ${hasHead ? "headed" : ""}`}>
    {hasHead && <div class="group-head">
      <h2>{by === "alertname" ? value || "(no name)" : value ? `${by}: ${value}` : `No ${by}`}</h2>
      <span class="soft grow">{many(alerts.length, "alert")}</span>
      {value && alerts.length > 1 && <SilenceLink labels={{ [by]: value }} matchers={scope.matchers} refusal={scope.tooWide.has(value) ? TOO_WIDE : undefined} text="Silence all" />}
    </div>}
    {shown.map((alert) => <AlertRow key={alert.key} isNamedAbove={hasHead && by === "alertname"} {...{ alert, isLinked, onFilter }} />)}
    {more}
  </div>;
}
