/** Formats series and values in PromQL syntax. */

export type Labels = Record<string, string>;

/** Returns a label name as PromQL and matchers take it. Quotes are valid wherever a name can stand. */
export const quotedName = (name: string) => (/^[a-zA-Z_]\w*$/.test(name) ? name : JSON.stringify(name));

/** Returns the metric name if it is valid in front of the braces. Returns "" for a name such as `a.b`. */
export const bareName = ({ __name__: name = "" }: Labels) => (/^[a-zA-Z_:][\w:]*$/.test(name) ? name : "");

/** Returns the labels as quoted pairs, omitting a metric name that can go in front of the braces. */
export function labelPairs(metric: Labels): [name: string, value: string][] {
  return Object.entries(metric).filter(([name]) => name !== "__name__" || !bareName(metric)).map(([name, value]) => [quotedName(name), JSON.stringify(value)]);
}

/** Formats a series as `name{a="b"}`. */
export function seriesName(metric: Labels): string {
  const pairs = labelPairs(metric).map(([name, value]) => `${name}=${value}`);
  const name = bareName(metric);
  return pairs.length || !name ? `${name}{${pairs.join(", ")}}` : name;
}

/** Formats labels as a selector with equality matchers: `{a="b"}`. */
export function selector(labels: Labels): string {
  return `{${Object.entries(labels).map(([name, value]) => `${quotedName(name)}=${JSON.stringify(value)}`).join(", ")}}`;
}

export type Bucket = [rule: number, lower: string, upper: string, count: string];

export interface Histogram {
  count: string;
  sum: string;
  buckets?: Bucket[];
}

/** Formats a bucket as an interval, such as `(1,2]`. */
export function bucketText([rule, lower, upper]: Bucket): string {
  const [open, close] = ["(]", "[)", "()", "[]"][rule] ?? "()";
  return `${open}${lower},${upper}${close}`;
}

/** Formats a histogram as `{count:3, sum:4.5, (1,2]:3}`. */
export function histogramText({ count, sum, buckets = [] }: Histogram): string {
  const parts = buckets.map((bucket) => `${bucketText(bucket)}:${bucket[3]}`);
  return `{${[`count:${count}`, `sum:${sum}`, ...parts].join(", ")}}`;
}

/** Parses a float in the API's format, including infinities. */
export function parseValue(text: string): number {
  const value = Number(text);
  // Try the fast path first: a graph may have a million values, and JavaScript parses almost all of them directly.
  return Number.isNaN(value) ? Number(text.replace("Inf", "Infinity")) : value;
}
