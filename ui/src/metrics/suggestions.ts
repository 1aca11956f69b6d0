/** Suggests common queries for a metric, based on its type. */
import type { Panel } from "../query/panel";

export interface Suggestion {
  about: string;
  panel: Partial<Panel>;
}

export function suggestions(name: string, type: string): Suggestion[] {
  const graph = (about: string, expr: string, display: Panel["display"] = "lines"): Suggestion => ({ about, panel: { expr, tab: "graph", display } });
  if (name.endsWith("_bucket")) {
    return [
      graph("heatmap", `sum by (le) (rate(${name}[5m]))`, "heatmap"),
      graph("99th percentile", `histogram_quantile(0.99, sum by (le) (rate(${name}[5m])))`),
      graph("median by job", `histogram_quantile(0.5, sum by (job, le) (rate(${name}[5m])))`),
    ];
  }
  if (type === "histogram" && !/_(count|sum)$/.test(name)) {
    return [graph("heatmap", `sum(rate(${name}[5m]))`, "heatmap"), graph("99th percentile", `histogram_quantile(0.99, sum(rate(${name}[5m])))`)];
  }
  if (type === "counter" || /_(total|count|sum)$/.test(name)) {
    return [graph("per second", `rate(${name}[5m])`), graph("per second, by job", `sum by (job) (rate(${name}[5m]))`), graph("increase per hour", `increase(${name}[1h])`)];
  }
  return [graph("raw values", name), graph("average by job", `avg by (job) (${name})`), { about: "current values", panel: { expr: name } }];
}
