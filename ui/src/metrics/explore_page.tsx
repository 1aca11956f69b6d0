/** The metrics page: a searchable list of metrics, and details of the selected one. */
import { useEffect, useRef } from "preact/hooks";
import { usePolled } from "../api/polled";
import { bestNames } from "../lib/best_names";
import { count, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { Empty } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { allMetrics, metadataOf } from "./api";
import { MetricDetails } from "./metric_details";

const EVERY_MS = 60_000;

export function ExplorePage() {
  const polled = usePolled(allMetrics, EVERY_MS);
  const [filter, setFilter] = useSetting("filter");
  const [metric, setMetric] = useSetting("metric");
  const { names = [], metadata = {} } = polled.data ?? {};
  const best = bestNames(names, filter.trim());
  // A link may select a metric that is beyond the truncated list.
  const found = filter || best.includes(metric) || !names.includes(metric) ? best : [metric, ...best];
  const list = useRef<HTMLUListElement>(null);
  const isThere = polled.data !== undefined;
  useEffect(() => list.current?.querySelector("[aria-pressed=true]")?.scrollIntoView({ block: "nearest" }), [isThere]);
  return <>
    <PageHead title="Metrics" polled={polled}>
      <Filter value={filter} onChange={setFilter} placeholder="name" />
      <span class="soft">{polled.data && many(names.length, "metric")}</span>
    </PageHead>
    {polled.data && <div class="explore">
      <ul ref={list} class="card metric-list" aria-label="Metrics">{found.map((name) => <li key={name}>
        <button type="button" aria-pressed={name === metric} title={metadataOf(name, metadata)?.help} onClick={() => setMetric(name)}>
          <span class="mono">{name}</span> <span class="soft">{metadataOf(name, metadata)?.type}</span>
        </button>
      </li>)}
      {!found.length && <li><Empty title={names.length ? "No matching metrics" : "No metrics yet"}>{!names.length && "Metrics appear after the first scrape or write."}</Empty></li>}
      {found.length < names.length && !filter && <li class="soft more">Showing the first {count(found.length)}. Use the filter to find the others.</li>}</ul>
      {metric ? <MetricDetails key={metric} name={metric} about={metadataOf(metric, metadata)} />
        : <section class="card"><Empty title="Select a metric">Its help text, labels and suggested queries appear here.</Empty></section>}
    </div>}
  </>;
}
