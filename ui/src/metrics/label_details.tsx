/** The metrics that have a label or a label pair, and what dropping their series or removing the label would save. */
import { useMemo } from "preact/hooks";
import { tenantsOf } from "../access/grants";
import { tenant } from "../access/session";
import { matcherText, type Matcher } from "../alerts/matchers";
import { post } from "../api/client";
import { useRequested } from "../api/requested";
import { count, many } from "../lib/numbers";
import { quotedName, type Labels } from "../lib/series";
import { Note, Warnings } from "../parts/notes";
import { labelCounts } from "./label_counts";
import { selectorOf, uncountedSelector } from "./overview_query";

const METRICS = 20;

/** Returns for each metric how many of its current series would merge into others without the label. */
async function savings({ label, metrics }: { label: string; metrics: string[] }, signal: AbortSignal): Promise<Map<string, number>> {
  const pattern = metrics.map((name) => name.replaceAll(/[\\^$.*+?()[\]{}|]/g, "\\$&")).join("|");
  const selected = uncountedSelector([{ name: "__name__", value: pattern, isRegex: true }, { name: label, value: "", isRegex: false, isEqual: false }]);
  // `without` drops the name of the metric, so it is copied to a label.
  const series = `label_replace(${selected}, "__metric__", "$1", "__name__", "(.*)")`;
  const query = `count by (__metric__) (${series}) - count by (__metric__) (group without (${quotedName(label)}) (${series}))`;
  const { data } = await post<{ result: { metric: Labels; value: [number, string] }[] }>("query", { query }, signal);
  return new Map(data.result.map(({ metric, value }) => [metric.__metric__ ?? "", Number(value[1])]));
}

/** An empty `value` stands for all values. */
export function LabelDetails({ label, value }: { label: string; value: string }) {
  const matcher = useMemo((): Matcher => ({ name: label, value, isRegex: false, isEqual: value !== "" }), [label, value]);
  const { data, error } = useRequested(labelCounts, useMemo(() => ({ selector: selectorOf([matcher]), names: ["__name__"], limit: METRICS }), [matcher]));
  const names = data?.labels[0];
  const saved = useRequested(savings, useMemo(() => (names && !value ? { label, metrics: names.largest.map((one) => one.value) } : undefined), [names, label, value]));
  const savingOf = (metric: string) => saved.data?.get(metric)?.toLocaleString("en-US") ?? (saved.isRunning ? "…" : "?");
  const address = (metric: string) => `explore?${new URLSearchParams({ metric, ...(value && { labels: matcherText(matcher) }) })}`;

  return <section class="card">
    <h2 class="mono expression">{value ? matcherText(matcher) : label}</h2>
    {error && <Note kind="error">{error}</Note>}
    <Warnings warnings={data?.warnings} />
    {!error && <p>{data ? `${count(names?.series ?? 0)} series of ${many(names?.values ?? 0, "metric")} in memory have this label.` : "Loading…"}</p>}
    {names && <>
      <table class="stacked">
        <thead><tr><th>Metric</th><th class="value">Series</th>{!value && <th class="value">Fewer without the label</th>}</tr></thead>
        <tbody>{names.largest.map(({ value: metric, series }) => <tr key={metric}>
          <td><a class="mono" href={address(metric)}>{metric}</a></td>
          <td class="value" data-head="Series">{count(series)}</td>
          {!value && <td class="value" data-head="Fewer without the label">{savingOf(metric)}</td>}
        </tr>)}</tbody>
      </table>
      {names.values > METRICS && <p class="soft">These are the {METRICS} largest.</p>}
      {saved.error && <Note kind="warning">The savings cannot be computed: {saved.error}</Note>}
      {!value && <p class="soft">“Fewer without the label” counts the current series that would be saved if their source no longer set the label.</p>}
      <Note kind="info">To stop storing up to {count(names.series)} series, add this rule to <a href="docs?page=usage">drop.yml</a>. `pharos usage preview` shows what it would break.
        <pre>{`drop:\n  - {tenant: ${JSON.stringify(tenantsOf(tenant())[0])}, match: '${selectorOf([matcher]).replaceAll("'", "''")}'}`}</pre>
      </Note>
    </>}
  </section>;
}
