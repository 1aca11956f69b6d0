/** The rules page: every rule group, with the time and outcome of each rule's last evaluation. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { usePolled } from "../api/polled";
import { Backfills } from "../backfill/backfills";
import { BacktestLink } from "../backtest/backtest_link";
import { formatDuration, formatElapsed } from "../lib/duration";
import { parseFilter } from "../lib/filter";
import { atLeast, many } from "../lib/numbers";
import { selector } from "../lib/series";
import { useSetting, useStep } from "../lib/setting";
import { ago } from "../lib/time";
import { Choice } from "../parts/choice";
import { ExpressionLink, queryAddress } from "../parts/expression_link";
import { useFirst } from "../parts/more";
import { Empty, Note, Warnings } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { Annotations } from "./annotations";
import { ruleGroups, type Group, type Rule } from "./api";
import { NoRules } from "./no_rules";
import { RuleNotes } from "./rule_notes";
import { useUnmatched } from "./unmatched";
import { waits } from "./waits";

const HEALTH: Record<Rule["health"], [Tone, string]> = { ok: ["good", "ok"], err: ["bad", "error"], unknown: ["quiet", "unknown"] };
const INPUT_HEALTH: Record<NonNullable<Rule["inputHealth"]>, [Tone, string]> = {
  held: ["warn", "held"],
  incomplete: ["warn", "incomplete"],
  estimated: ["quiet", "estimated"],
};

const VIEWS = ["rules", "backfills"] as const;
const GROUPS = 100;
/** With more rules than this on the page, the groups start collapsed unless a rule is failing. */
const OPEN_MAX = 15;

export function RulesPage() {
  const [view, setView] = useStep("view", "rules");
  const views = <Choice label="View" all={VIEWS} value={view === "backfills" ? view : "rules"} onChoose={setView} />;
  return view === "backfills" ? <Backfills views={views} /> : <Rules views={views} />;
}

function Rules({ views }: { views: ComponentChildren }) {
  const polled = usePolled(() => ruleGroups({ exclude_alerts: "true", partial_response: "true" }));
  const all = polled.data?.data.groups;
  const isComplete = all !== undefined && !polled.error && !polled.data?.warnings?.length;
  const [filter, setFilter] = useSetting("filter");
  const [failing, setFailing] = useSetting("failing");
  const [held, setHeld] = useSetting("held");
  const parsed = parseFilter(filter);
  const wanted = (group: Group) => (rule: Rule) =>
    (!failing || rule.health === "err") && (!held || rule.inputHealth === "held")
    && parsed.accepts({ ...rule.labels, [rule.type === "alerting" ? "alertname" : "__name__"]: rule.name }, rule.query, group.name, group.file);
  const groups = all?.map((group) => ({ ...group, rules: group.rules.filter(wanted(group)) })).filter((group) => group.rules.length);
  const broken = all?.flatMap((group) => group.rules).filter((rule) => rule.health === "err").length ?? 0;
  const holding = all?.flatMap((group) => group.rules).filter((rule) => rule.inputHealth === "held").length ?? 0;
  const [shown, more] = useFirst(groups ?? [], GROUPS);
  const isShort = shown.flatMap((group) => group.rules).length <= OPEN_MAX;
  return <>
    <PageHead title="Rules" polled={polled}>
      {views}
      <Toggle label={`failing only (${atLeast(broken, isComplete)})`} isOn={failing === "1"} onChange={(isOn) => setFailing(isOn ? "1" : "")} />
      {(held || holding > 0) && <Toggle label={`held only (${atLeast(holding, isComplete)})`} isOn={held === "1"} onChange={(isOn) => setHeld(isOn ? "1" : "")} />}
      <Filter value={filter} onChange={setFilter} placeholder="severity=critical, or any text" />
    </PageHead>
    {parsed.error && <Note kind="warning">{parsed.error}</Note>}
    <Warnings warnings={polled.data?.warnings} />
    {shown.map((group) => <GroupCard key={`${group.file};${group.name}`} group={group} isShort={isShort} />)}
    {more}
    {isComplete && !groups?.length && (all.length
      ? <Empty title="No matching rules" />
      : <NoRules title="No rules" />)}
  </>;
}

/** A group that no node reports has no time of evaluation either. */
const lastEvaluation = (group: Group) =>
  (group.lastEvaluation.startsWith("0001") ? "no evaluation is known" : `evaluated ${ago(group.lastEvaluation)} in ${formatElapsed(group.evaluationTime)}`);

function GroupCard({ group, isShort }: { group: Group; isShort: boolean }) {
  const isSlow = group.evaluationTime > group.interval;
  const failing = group.rules.filter(({ health }) => health === "err").length;
  const incomplete = group.rules.filter(({ inputHealth }) => inputHealth === "incomplete").length;
  const held = group.rules.filter(({ inputHealth }) => inputHealth === "held").length;
  const firing = group.rules.filter(({ state }) => state === "firing").length;
  const [chosen, setChosen] = useState<boolean>();
  const isOpen = chosen ?? (isShort || failing > 0 || held > 0 || isSlow);
  const unmatched = useUnmatched(group, isOpen);
  return <details class="card fold" open={isOpen}>
    <summary onClick={(event) => {
      event.preventDefault();
      setChosen(!isOpen);
    }}>
      <h2>{group.name}</h2> <span>{many(group.rules.length, "rule")}</span>
      {failing > 0 && <Pill tone="bad">{failing} failing</Pill>} {incomplete > 0 && <Pill tone="warn">{incomplete} incomplete</Pill>}{" "}
      {held > 0 && <Pill tone="warn">{held} held</Pill>} {firing > 0 && <Pill tone="warn">{firing} firing</Pill>}
      <span class="soft grow place">{group.file}</span>
      <span class="soft place">every {formatDuration(group.interval)}, {lastEvaluation(group)}</span>
    </summary>
    {isSlow && <Note kind="warning">This group takes longer to evaluate than its interval, so evaluations are skipped. Split the group or increase the interval.</Note>}
    {isOpen && <table class="stacked rules">
      <thead><tr><th>Rule</th><th>Health</th><th class="value">Duration</th></tr></thead>
      <tbody>{group.rules.map((rule, index) => <RuleRow key={index} group={group} rule={rule} unmatched={unmatched?.get(rule.query) ?? []} />)}</tbody>
    </table>}
  </details>;
}

function RuleRow({ group, rule, unmatched }: { group: Group; rule: Rule; unmatched: string[] }) {
  const [tone, text] = rule.health === "ok" && rule.inputHealth ? INPUT_HEALTH[rule.inputHealth] : HEALTH[rule.health];
  const isAlert = rule.type === "alerting";
  return <tr>
    <td>
      <div><span class="soft">{isAlert ? "alert" : "record"}</span> {isAlert
        ? <a class="name" href={`alerts?${new URLSearchParams({ filter: selector({ alertname: rule.name }) })}`}>{rule.name}</a>
        : <b>{rule.name}</b>} <LabelBoxes labels={rule.labels} />
        {(rule.state === "firing" || rule.state === "pending") && <Pill tone="warn">{rule.state}</Pill>}</div>
      <ExpressionLink expr={rule.query} />
      {isAlert && <div class="rule-line"><span class="soft">{waits(rule)}</span> <BacktestLink group={group} rule={rule} /></div>}
      <Annotations annotations={rule.annotations} />
      <RuleNotes rule={rule}><a href={queryAddress({ expr: rule.query, tab: "plan" })}>View the query plan</a></RuleNotes>
      {unmatched.map((one) => <Note key={one} kind="info">
        <code>{one}</code> has matched no series of this tenant in the last hour. Check its spelling, unless it matches only during a fault.
      </Note>)}
    </td>
    <td><Pill tone={tone}>{text}</Pill></td>
    <td class="value" data-head="in" title={`evaluated ${ago(rule.lastEvaluation)}`}>{formatElapsed(rule.evaluationTime)}</td>
  </tr>;
}
