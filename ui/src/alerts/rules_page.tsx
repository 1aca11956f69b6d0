/** The rules page: every rule group, with the time and outcome of each rule's last evaluation. */
import { usePolled } from "../api/polled";
import { BacktestLink } from "../backtest/backtest_link";
import { formatDuration, formatElapsed } from "../lib/duration";
import { useSetting } from "../lib/setting";
import { ago } from "../lib/time";
import { ExpressionLink, queryAddress } from "../parts/expression_link";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead, Toggle, fits } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { Annotations } from "./annotations";
import { rules, type Group, type Rule } from "./api";
import { NoRules } from "./no_rules";
import { waits } from "./waits";

const HEALTH: Record<Rule["health"], [Tone, string]> = { ok: ["good", "ok"], err: ["bad", "error"], unknown: ["quiet", "unknown"] };

export function RulesPage() {
  const polled = usePolled(() => rules({ exclude_alerts: "true" }));
  const [filter, setFilter] = useSetting("filter");
  const [failing, setFailing] = useSetting("failing");
  const wanted = (group: Group) => (rule: Rule) =>
    (!failing || rule.health === "err") && fits(filter, rule.name, rule.query, group.name, group.file, JSON.stringify(rule.labels));
  const groups = polled.data?.map((group) => ({ ...group, rules: group.rules.filter(wanted(group)) })).filter((group) => group.rules.length);
  const broken = polled.data?.flatMap((group) => group.rules).filter((rule) => rule.health === "err").length ?? 0;
  return <>
    <PageHead title="Rules" polled={polled}>
      <Toggle label={`failing only (${broken})`} isOn={failing === "1"} onChange={(isOn) => setFailing(isOn ? "1" : "")} />
      <Filter value={filter} onChange={setFilter} placeholder="name, expression, label or file" />
    </PageHead>
    {groups?.map((group) => <GroupCard key={`${group.file};${group.name}`} group={group} />)}
    {polled.data && !groups?.length && (polled.data.length
      ? <Empty title="No matching rules" />
      : <NoRules title="No rules" />)}
  </>;
}

function GroupCard({ group }: { group: Group }) {
  const isSlow = group.evaluationTime > group.interval;
  return <section class="card">
    <div class="card-head">
      <h2>{group.name}</h2> <span class="soft">{group.file}</span>
      <span class="grow" />
      <span class="soft">every {formatDuration(group.interval)}, evaluated {ago(group.lastEvaluation)} in {formatElapsed(group.evaluationTime)}</span>
    </div>
    {isSlow && <Note kind="warning">This group takes longer to evaluate than its interval, so evaluations are skipped. Split the group or increase the interval.</Note>}
    <table class="stacked rules">
      <thead><tr><th>Rule</th><th>Health</th><th class="value">Duration</th></tr></thead>
      <tbody>{group.rules.map((rule, index) => <RuleRow key={index} group={group} rule={rule} />)}</tbody>
    </table>
  </section>;
}

function RuleRow({ group, rule }: { group: Group; rule: Rule }) {
  const [tone, text] = HEALTH[rule.health];
  const isAlert = rule.type === "alerting";
  return <tr>
    <td>
      <div><span class="soft">{isAlert ? "alert" : "record"}</span> {isAlert
        ? <a class="name" href={`alerts?${new URLSearchParams({ filter: rule.name })}`}>{rule.name}</a>
        : <b>{rule.name}</b>} <LabelBoxes labels={rule.labels} /></div>
      <ExpressionLink expr={rule.query} />
      {isAlert && <div class="rule-line"><span class="soft">{waits(rule)}</span> <BacktestLink group={group} rule={rule} /></div>}
      <Annotations annotations={rule.annotations} />
      {rule.lastError && <Note kind="error">{rule.lastError} <a href={queryAddress({ expr: rule.query, tab: "plan" })}>Explain</a></Note>}
    </td>
    <td><Pill tone={tone}>{text}</Pill></td>
    <td class="value" data-head="in" title={`evaluated ${ago(rule.lastEvaluation)}`}>{formatElapsed(rule.evaluationTime)}</td>
  </tr>;
}
