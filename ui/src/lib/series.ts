/** Series and values as PromQL writes them. */

export type Labels = Record<string, string>;

const quoted = (name: string) => (/^[a-zA-Z_]\w*$/.test(name) ? name : JSON.stringify(name));

/** The name where it can stand before the braces: `a.b` cannot. */
export const bareName = ({ __name__: name = "" }: Labels) => (/^[a-zA-Z_:][\w:]*$/.test(name) ? name : "");

/** `a="b"` of each label but a bare name. */
export function labelPairs(metric: Labels): [name: string, value: string][] {
  return Object.entries(metric).filter(([name]) => name !== "__name__" || !bareName(metric)).map(([name, value]) => [quoted(name), JSON.stringify(value)]);
}

/** `name{a="b"}`. */
export function seriesName(metric: Labels): string {
  const pairs = labelPairs(metric).map(([name, value]) => `${name}=${value}`);
  const name = bareName(metric);
  return pairs.length || !name ? `${name}{${pairs.join(", ")}}` : name;
}

/** `{a="b"}`: a selector of these very labels. */
export function selector(labels: Labels): string {
  return `{${Object.entries(labels).map(([name, value]) => `${quoted(name)}=${JSON.stringify(value)}`).join(", ")}}`;
}

export type Bucket = [rule: number, lower: string, upper: string, count: string];

export interface Histogram {
  count: string;
  sum: string;
  buckets?: Bucket[];
}

/** `(1,2]`: which bounds are in a bucket. */
export function bucketText([rule, lower, upper]: Bucket): string {
  const [open, close] = ["(]", "[)", "()", "[]"][rule] ?? "()";
  return `${open}${lower},${upper}${close}`;
}

/** `{count:3, sum:4.5, (1,2]:3}`. */
export function histogramText({ count, sum, buckets = [] }: Histogram): string {
  const parts = buckets.map((bucket) => `${bucketText(bucket)}:${bucket[3]}`);
  return `{${[`count:${count}`, `sum:${sum}`, ...parts].join(", ")}}`;
}

/** As the API writes floats, infinities too. */
export function parseValue(text: string): number {
  const value = Number(text);
  // Few are none to JavaScript, and a graph may have a million.
  return Number.isNaN(value) ? Number(text.replace("Inf", "Infinity")) : value;
}
