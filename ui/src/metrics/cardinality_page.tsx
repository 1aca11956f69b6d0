/** The cardinality page: the metrics and labels with the most series, and how to drop them. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { bytes, count } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { shownTime } from "../lib/time";
import { Empty, Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { LabelDetails } from "./label_details";

interface Entry {
  name: string;
  value: number;
}

interface Tsdb {
  headStats: { numSeries: number; numLabelPairs: number; chunkCount: number; minTime: number; maxTime: number };
  seriesCountByMetricName: Entry[];
  labelValueCountByLabelName: Entry[];
  memoryInBytesByLabelName: Entry[];
  seriesCountByLabelValuePair: Entry[];
}

const EVERY_MS = 30_000;
const LIMITS = ["10", "25", "100", "500"];

const ofMetric = (name: string) => `explore?${new URLSearchParams({ metric: name })}`;

const ofLabel = (label: string) => (label === "__name__" ? "explore" : `tsdb-status?${new URLSearchParams({ label })}`);

/** Takes a label pair such as `job=api`. */
function ofPair(pair: string): string {
  const at = pair.indexOf("=");
  const label = pair.slice(0, at);
  const value = pair.slice(at + 1);
  return label === "__name__" ? ofMetric(value) : `tsdb-status?${new URLSearchParams({ label, value })}`;
}

/** The server merges sketches of the values in each partition. */
const estimate = (value: number) => `≈ ${count(value)}`;

export function CardinalityPage() {
  const [label] = useSetting("label");
  const [value] = useSetting("value");
  if (!label) return <Overview />;
  return <><PageHead title="Cardinality"><a class="button" href="tsdb-status">‹ All labels</a></PageHead><LabelDetails {...{ label, value }} /></>;
}

function Overview() {
  const [limit, setLimit] = useSetting("limit", "10");
  const polled = usePolled(() => get<Tsdb>("status/tsdb", { limit }).then(({ data }) => data), EVERY_MS);
  const choose = (next: string) => {
    setLimit(next);
    polled.refresh();
  };
  return <>
    <PageHead title="Cardinality" polled={polled}>
      <label>Rows: <select value={limit} onChange={(event) => choose(event.currentTarget.value)}>{LIMITS.map((one) => <option key={one}>{one}</option>)}</select></label>
    </PageHead>
    {polled.data && <Shown tsdb={polled.data} />}
  </>;
}

function Shown({ tsdb }: { tsdb: Tsdb }) {
  const { numSeries, numLabelPairs, chunkCount, minTime, maxTime } = tsdb.headStats;
  if (!numSeries) return <Empty title="No series yet">Series appear after the first scrape or write. The <a href="targets">Targets</a> page shows what is being scraped.</Empty>;
  return <>
    <dl class="figures-row card">
      <div><dt>Series</dt><dd>{count(numSeries)}</dd></div>
      <div><dt>Label pairs</dt><dd>{estimate(numLabelPairs)}</dd></div>
      <div><dt>Chunks</dt><dd>{count(chunkCount)}</dd></div>
      <div><dt>In memory</dt><dd>{maxTime > minTime ? `${shownTime(minTime / 1000).slice(0, 16)} to ${shownTime(maxTime / 1000).slice(11, 16)}` : "nothing yet"}</dd></div>
    </dl>
    <div class="columns">
      <List title="Metrics with the most series" entries={tsdb.seriesCountByMetricName} address={ofMetric} all={numSeries} />
      <List title="Label pairs with the most series" entries={tsdb.seriesCountByLabelValuePair} address={ofPair} all={numSeries} />
      <List title="Labels with the most values" entries={tsdb.labelValueCountByLabelName} address={ofLabel} text={estimate} />
      <List title="Labels that use the most memory" entries={tsdb.memoryInBytesByLabelName} address={ofLabel} text={bytes} />
    </div>
    <Note kind="info">Each combination of label values is a separate series, and ≈ marks an estimate. To stop storing scraped or pushed series, list them
      in <a href="docs?page=usage">drop.yml</a>. To drop metrics or labels of one scrape job, add this to the job:
      <pre>{DROP}</pre>
    </Note>
  </>;
}

const DROP = `metric_relabel_configs:
  - {source_labels: [__name__], regex: "a_metric|another", action: drop}
  - {regex: "a_label", action: labeldrop}   # series must stay unique without it`;

interface ListProperties {
  title: string;
  entries: Entry[];
  address: (name: string) => string;
  /** The value of a full bar. Defaults to the largest entry. */
  all?: number;
  text?: (value: number) => string;
}

function List({ title, entries, address, all, text = count }: ListProperties) {
  const most = all ?? entries[0]?.value ?? 1;
  return <section class="card">
    <h2>{title}</h2>
    <table class="bars"><tbody>{entries.map(({ name, value }) => <tr key={name}>
      <td><a class="mono" href={address(name)}>{name}</a></td>
      <td class="bar"><meter min={0} max={most || 1} value={value} aria-label={`share of ${name}`} /></td>
      <td class="value">{text(value)}</td>
    </tr>)}</tbody></table>
  </section>;
}
