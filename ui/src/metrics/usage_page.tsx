/** The usage page: which metrics are read and by whom, and how many series the others cost. */
import { useMemo } from "preact/hooks";
import { get } from "../api/client";
import { useRequested } from "../api/requested";
import { formatElapsed } from "../lib/duration";
import { bytes, count, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { ago } from "../lib/time";
import { useFirst } from "../parts/more";
import { Empty, Note, Warnings } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { Pill } from "../parts/pill";
import { matching, type MetricUsage, type Report, type State } from "./usage";

const ROWS = 100;
const SELECTORS = 5;
/** In a shorter time, even a dashboard that is used every day may not have been opened. */
const OBSERVED_MS_MIN = 23 * 3_600_000;
const PERIODS = ["1d", "7d", "30d", "90d"];
const MEANINGS: Record<State, string> = {
  unused: "Nothing has read it in the observed period.",
  new: "Nothing has read it, but it is younger than the observed period.",
  unknown: "No read of it is known, but reads were not recorded, or some are missing.",
  used: "It was read, or the configuration reads it.",
  exempt: "Nothing has read it, but it cannot be dropped.",
  dropped: "drop.yml drops its new samples.",
};

const load = (parameters: { since: string; by: string }, signal: AbortSignal) => get<Report>("status/usage", parameters, signal).then(({ data }) => data);

export function UsagePage() {
  const [since, setSince] = useSetting("since", "30d");
  const [by, setBy] = useSetting("by");
  const { data, error } = useRequested(load, useMemo(() => ({ since, by }), [since, by]));
  return <>
    <PageHead title="Usage" polled={{ data, error }}>
      <label>Reads of the last <select value={since} onChange={(event) => setSince(event.currentTarget.value)}>{[...new Set([...PERIODS, since])].map((one) => <option key={one}>{one}</option>)}</select></label>
      <label>Group by <input defaultValue={by} placeholder="label, then Enter" onChange={(event) => setBy(event.currentTarget.value.trim())} /></label>
    </PageHead>
    {data && <>
      <Summary report={data} />
      {by && <Values label={by} report={data} />}
      <Metrics report={data} />
    </>}
  </>;
}

function Summary({ report: { fromMs, toMs, series, unusedSeries, problems, selectors, droppedSelectors } }: { report: Report }) {
  const isObserved = fromMs !== null && toMs !== null;
  const isConclusive = isObserved && toMs - fromMs >= OBSERVED_MS_MIN;
  return <>
    <Warnings warnings={problems.map((problem) => `The report is incomplete: ${problem}.`)} />
    <dl class="figures-row card">
      <div><dt>Active series</dt><dd>{count(series)}</dd></div>
      <div><dt>Unused series</dt><dd>{isObserved ? `${count(unusedSeries)} (${Math.round((100 * unusedSeries) / (series || 1))}%)` : "?"}</dd></div>
      <div><dt>Reads observed for</dt><dd>{isObserved ? formatElapsed((toMs - fromMs) / 1000) : "no time"}</dd></div>
    </dl>
    {isConclusive && unusedSeries > 0 && <Note kind="info">To <a href="docs?page=usage">drop unused metrics</a>, start with <code class="nowrap">pharos usage suggest</code>.</Note>}
    {selectors.slice(0, SELECTORS).map(({ selector, metrics }) => <p key={selector} class="soft"><code>{selector}</code> counts as a read of {many(metrics, "metric")}.</p>)}
    {droppedSelectors.map((selector) => <p key={selector} class="soft">drop.yml drops <code>{selector}</code>.</p>)}
  </>;
}

function Values({ label, report }: { label: string; report: Report }) {
  const [shown, more] = useFirst(report.values, 10);
  return <section class="card">
    <h2>Series by {label}</h2>
    <table class="stacked">
      <thead><tr><th>Value</th><th class="value">Series</th><th class="value">Unused</th></tr></thead>
      <tbody>{shown.map(({ value, series, unusedSeries }) => <tr key={value}>
        <td>{value ? <span class="mono">{value}</span> : <span class="soft">without this label</span>}</td>
        <td class="value" data-head="Series">{count(series)}</td>
        <td class="value" data-head="Unused">{count(unusedSeries)}</td>
      </tr>)}</tbody>
    </table>
    {more}
  </section>;
}

function Metrics({ report }: { report: Report }) {
  const [filter, setFilter] = useSetting("filter");
  const [state, setState] = useSetting("state");
  const found = useMemo(() => matching(report.metrics, state, filter), [report, state, filter]);
  const [shown, more] = useFirst(found, ROWS);
  return <section class="card">
    <div class="row tools">
      <h2>{many(found.length, "metric")}</h2>
      <Filter value={filter} onChange={setFilter} placeholder="name or reader" />
      <label>State <select value={state} onChange={(event) => setState(event.currentTarget.value)}>
        <option value="">any</option>
        {Object.keys(MEANINGS).map((one) => <option key={one}>{one}</option>)}
      </select></label>
    </div>
    {found.length ? <table class="stacked">
      <thead><tr><th>Metric</th><th class="value">Series</th><th class="value" title="An estimate for one replica">Memory</th><th class="value" title="What the last day's samples take in data files">Stored in 24h</th><th>State</th><th>Last read</th><th>Readers</th></tr></thead>
      <tbody>{shown.map((metric) => <Row key={metric.name} metric={metric} />)}</tbody>
    </table> : <Empty title={report.metrics.length ? "No matching metrics" : "No active series"} />}
    {more}
  </section>;
}

function Row({ metric: { name, series, memoryBytes, storedBytes, state, lastReadMs, readers } }: { metric: MetricUsage }) {
  return <tr>
    <td><a class="mono" href={`explore?${new URLSearchParams({ metric: name })}`}>{name}</a></td>
    <td class="value" data-head="Series">{count(series)}</td>
    <td class="value" data-head="Memory">{memoryBytes === null ? "–" : bytes(memoryBytes, 2)}</td>
    <td class="value" data-head="Stored in 24h">{storedBytes === null ? "–" : bytes(storedBytes, 2)}</td>
    <td data-head="State" title={MEANINGS[state]}><Pill tone={state === "unused" ? "warn" : state === "used" ? "good" : "quiet"}>{state}</Pill></td>
    <td data-head="Last read">{lastReadMs === null ? "–" : ago(new Date(lastReadMs).toISOString())}</td>
    <td data-head="Readers">{readers.join(", ") || "–"}</td>
  </tr>;
}
