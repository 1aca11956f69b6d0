/** Suggests common queries for a metric, based on its type. */
import { seriesName } from "../lib/series";
import type { Panel } from "../query/panel";

export interface Suggestion {
  about: string;
  panel: Partial<Panel>;
}

export function suggestions(name: string, type: string): Suggestion[] {
  const series = seriesName({ __name__: name });
  const graph = (about: string, expr: string, display: Panel["display"] = "lines"): Suggestion => ({ about, panel: { expr, tab: "graph", display } });
  if (name.endsWith("_bucket")) {
    return [
      graph("heatmap", `sum by (le) (rate(${series}[5m]))`, "heatmap"),
      graph("99th percentile", `histogram_quantile(0.99, sum by (le) (rate(${series}[5m])))`),
      graph("median by job", `histogram_quantile(0.5, sum by (job, le) (rate(${series}[5m])))`),
    ];
  }
  if (type === "histogram" && !/_(count|sum)$/.test(name)) {
    return [graph("heatmap", `sum(rate(${series}[5m]))`, "heatmap"), graph("99th percentile", `histogram_quantile(0.99, sum(rate(${series}[5m])))`)];
  }
  if (type === "counter" || /_(total|count|sum)$/.test(name)) {
    return [graph("per second", `rate(${series}[5m])`), graph("per second, by job", `sum by (job) (rate(${series}[5m]))`), graph("increase per hour", `increase(${series}[1h])`)];
  }
  return [graph("raw values", series), graph("average by job", `avg by (job) (${series})`), { about: "current values", panel: { expr: series } }];
}
