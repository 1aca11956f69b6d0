/** Shows the result of an instant query. */
import { useState } from "preact/hooks";
import { SeriesName } from "../parts/series";
import { Wide } from "../parts/wide";
import { many } from "../lib/numbers";
import { bucketText, histogramText, parseValue, seriesName, type Histogram } from "../lib/series";
import { unitOf, withUnit } from "../lib/units";
import { hasSeries, type InstantData, type InstantSeries } from "./ask";

const ROWS = 500;
const ORDERS = ["in result order", "by value", "by name"] as const;

/** Rounds long bounds to four digits, which distinguish even the finest buckets. Short, custom bounds stay unchanged. */
const rounded = (bound: string) => (bound.length > 12 ? String(Number(Number(bound).toPrecision(4))) : bound);

function Buckets({ histogram: { count, sum, buckets = [] } }: { histogram: Histogram }) {
  const most = Math.max(...buckets.map((bucket) => parseValue(bucket[3])));
  return <div class="buckets">
    <div><span class="soft">count</span> {count} <span class="soft">sum</span> {sum}</div>
    <Wide label="Buckets"><table><tbody>{buckets.map((bucket) => <tr key={bucket[1]}>
      <td title={bucketText(bucket)}>{bucketText([bucket[0], rounded(bucket[1]), rounded(bucket[2]), bucket[3]])}</td>
      <td><meter min={0} max={most || 1} value={parseValue(bucket[3])} aria-label="share" /></td>
      <td class="value">{bucket[3]}</td>
    </tr>)}</tbody></table></Wide>
  </div>;
}

function Samples({ series, expr }: { series: InstantSeries; expr: string }) {
  // A series keeps its name only while its value is unchanged.
  const unit = unitOf(series.metric.__name__ ?? expr);
  if (series.value) return unit ? <>{withUnit(parseValue(series.value[1]), unit)} <span class="soft exact">{series.value[1]}</span></> : <>{series.value[1]}</>;
  if (series.histogram) return <Buckets histogram={series.histogram[1]} />;
  return <>
    {(series.values ?? []).map(([at, value]) => <div key={at}>{value} <span class="soft">@{at}</span></div>)}
    {(series.histograms ?? []).map(([at, histogram]) => <div key={at}>{histogramText(histogram)} <span class="soft">@{at}</span></div>)}
  </>;
}

const sorted: Record<(typeof ORDERS)[number], (all: InstantSeries[]) => InstantSeries[]> = {
  "in result order": (all) => all,
  "by value": (all) => all.toSorted((a, b) => parseValue(b.value?.[1] ?? "NaN") - parseValue(a.value?.[1] ?? "NaN")),
  "by name": (all) => all.toSorted((a, b) => seriesName(a.metric).localeCompare(seriesName(b.metric))),
};

export function InstantTable({ data, expr }: { data: InstantData; expr: string }) {
  const [order, setOrder] = useState<(typeof ORDERS)[number]>("in result order");
  const [rows, setRows] = useState(ROWS);
  if (!hasSeries(data)) {
    return <table><tbody><tr><td class="soft">{data.resultType}</td><td class="value mono">{data.result[1]}</td></tr></tbody></table>;
  }
  const all = data.result;
  const next = ORDERS[(ORDERS.indexOf(order) + 1) % ORDERS.length] ?? "in result order";
  return <>
    <table class="result">
      <thead><tr>
        <th>Series</th>
        <th class="value"><button type="button" class="plain" title={`Sorted ${order}. Click to sort ${next}.`} onClick={() => setOrder(next)}>Value {order === "by value" ? "↓" : "↕"}</button></th>
      </tr></thead>
      <tbody>{sorted[order](all).slice(0, rows).map((series) => <tr key={seriesName(series.metric)}>
        <td><SeriesName metric={series.metric} /></td>
        <td class="value mono"><Samples series={series} expr={expr} /></td>
      </tr>)}</tbody>
    </table>
    {all.length > rows && <p class="soft">Showing the first {rows} of {many(all.length, "series", "series")}. <button type="button" onClick={() => setRows(rows * 4)}>Show more</button></p>}
  </>;
}
