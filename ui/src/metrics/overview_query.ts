/** Composes the queries of the metrics page, so that its users need no PromQL. */
import { matcherText, type Matcher } from "../alerts/matchers";
import { formatDuration } from "../lib/duration";
import { bareName, quotedName } from "../lib/series";
import { unitOf } from "../lib/units";

export interface Metric {
  name: string;
  type: string;
}

export interface View {
  matchers: Matcher[];
  /** In seconds. */
  range: number;
  /** The label to break the metric down by. */
  by?: string;
}

const WINDOW_MIN = 300;
/** A rate covers at least one step of a small graph, so that no increase is skipped. */
const STEPS = 100;

export const selectorOf = (matchers: Matcher[]) => `{${matchers.map(matcherText).join(", ")}}`;

/** A selector that the usage report does not count, so that browsing leaves unused metrics unused. */
export const uncountedSelector = (matchers: Matcher[]) => selectorOf([...matchers, { name: "__ignore_usage__", value: "", isRegex: false }]);

/** Selects the metric by a regular expression, so that the browser is not listed among its clients. */
const browsing = (name: string): Matcher => ({ name: "__name__", value: `(?:${name.replaceAll(/[^\w:]/g, "\\$&")})`, isRegex: true });

function compose({ name, type }: Metric, { range, by }: View, series: string): { about: string; expr: string } {
  const labels = by ? [quotedName(by)] : [];
  const aggregate = (operator: string, names: string[], inner: string) => `${operator}${names.length ? ` by (${names.join(", ")}) ` : ""}(${inner})`;
  const rate = `rate(${series}[${formatDuration(Math.max(WINDOW_MIN, 60 * Math.ceil(range / STEPS / 60)))}])`;
  const isBucket = name.endsWith("_bucket");
  if (isBucket && by === "le") return { about: "rate", expr: aggregate("sum", labels, rate) };
  if (isBucket || (type === "histogram" && !/_(count|sum)$/.test(name))) {
    return { about: "99th percentile", expr: `histogram_quantile(0.99, ${aggregate("sum", isBucket ? [...labels, "le"] : labels, rate)})` };
  }
  if (type === "counter" || (type !== "gauge" && /_(total|count|sum)$/.test(name))) return { about: "rate", expr: aggregate("sum", labels, rate) };
  return name.endsWith("_info") ? { about: "series", expr: aggregate("count", labels, series) } : { about: "average", expr: aggregate("avg", labels, series) };
}

/** `expr` is for the user to read and edit, and `query` is what the page runs. */
export function overviewQuery(metric: Metric, view: View) {
  const { name } = metric;
  const named = bareName({ __name__: name }) ? name + (view.matchers.length ? selectorOf(view.matchers) : "") : selectorOf([{ name: "__name__", value: name, isRegex: false }, ...view.matchers]);
  const { about, expr } = compose(metric, view, named);
  return { about, expr, unit: unitOf(expr), query: compose(metric, view, uncountedSelector([browsing(name), ...view.matchers])).expr };
}
