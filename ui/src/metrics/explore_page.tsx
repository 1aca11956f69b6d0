/** The metrics page: a small graph for each metric, and the details of the selected one. It needs no PromQL. */
import { useMemo } from "preact/hooks";
import { matcherText, type Matcher } from "../alerts/matchers";
import { useRequested } from "../api/requested";
import { parseFilter } from "../lib/filter";
import { count, many } from "../lib/numbers";
import { useSetting, useStep } from "../lib/setting";
import { useSettled } from "../lib/settled";
import { useFirst } from "../parts/more";
import { Empty, Warnings } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { RangeControls, useRefresh } from "../query/time_controls";
import { rangeOf, useRangeSetting, useSpan } from "../query/time_range";
import { allMetrics, metadataOf } from "./api";
import { LabelFilter } from "./label_filter";
import { MetricDetails } from "./metric_details";
import { MetricTile } from "./metric_tile";
import { uncountedSelector } from "./overview_query";
import { byPrefix } from "./prefixes";
import { searchMetrics } from "./search";

const TILES = 12;
const PREFIXES = 16;

export function ExplorePage() {
  const [filter, setFilter] = useSetting("filter");
  const [metric, setMetric] = useStep("metric");
  const [prefix, setPrefix] = useStep("prefix");
  const [labels, setLabels] = useStep("labels");
  const [range, setRange] = useRangeSetting("1h");
  const [refresh, refreshMenu] = useRefresh();
  const span = useSpan(range, refresh);
  const { matchers } = parseFilter(labels);
  const setMatchers = (next: Matcher[]) => setLabels(next.map(matcherText).join(", "));
  const match = matchers.length ? uncountedSelector([{ name: "__name__", value: ".+", isRegex: true }, ...matchers]) : "";
  const loaded = useRequested(allMetrics, match, { keepsData: true });
  const { names = [], metadata = {}, warnings } = loaded.data ?? {};
  // Each tile runs a query, so the tiles wait for a pause in the typing.
  const text = useSettled(filter.trim());
  const groups = useMemo(() => byPrefix(names), [names]);
  const [prefixes, morePrefixes] = useFirst(groups, PREFIXES);
  const browsed = useMemo(() => groups.find(([one]) => one === prefix)?.[1] ?? groups.flatMap(([, members]) => members), [groups, prefix]);
  const [shown, more] = useFirst(useMemo(() => (text ? searchMetrics(names, metadata, text) : browsed), [names, metadata, text, browsed]), TILES, 2);
  const select = (name: string) => {
    setMetric(name);
    scrollTo(0, 0);
  };
  const view = { matchers, range: range.range };
  return <>
    <PageHead title="Metrics" polled={{ data: loaded.data, error: loaded.error }}>
      <span class="soft">{loaded.data && many(names.length, "metric")}</span>
      <Filter value={filter} placeholder="name or help text" onChange={(next) => {
        setMetric("");
        setFilter(next);
      }} />
    </PageHead>
    <div class="row tools explore-tools">
      {metric && <button type="button" onClick={() => setMetric("")}>‹ All metrics</button>}
      <LabelFilter matchers={matchers} match={metric ? uncountedSelector([{ name: "__name__", value: metric, isRegex: false }, ...matchers]) : match} onChange={setMatchers} />
      <RangeControls panel={range} onChange={setRange} />
      {refreshMenu}
    </div>
    <Warnings warnings={warnings} />
    {loaded.data && metric && <MetricDetails key={metric} name={metric} about={metadataOf(metric, metadata)} {...{ view, span }} end={range.end} onSpan={(next) => setRange(rangeOf(next))} onMatchers={setMatchers} />}
    {!metric && <>
      {!text && groups.length > 1 && <div class="row explore-tools prefixes" role="group" aria-label="Prefixes">
        {prefixes.map(([one, members]) =>
          <button key={one} type="button" class={one === prefix ? "main" : ""} aria-pressed={one === prefix} onClick={() => setPrefix(one === prefix ? "" : one)}>
            {one} ({count(members.length)})
          </button>)}
        {morePrefixes}
      </div>}
      <div class="metric-tiles">{shown.map((name) => <MetricTile key={name} about={metadataOf(name, metadata)} {...{ name, view, span }} onSelect={() => select(name)} />)}</div>
      {more}
      {loaded.data && !shown.length && (text || match ? <Empty title="No matching metrics" /> : <Empty title="No metrics yet">Metrics appear after the first scrape or write.</Empty>)}
    </>}
  </>;
}
