/** Describes in English what each node of an expression does. */
import { formatDuration } from "../../lib/duration";
import { shownTime } from "../../lib/time";
import type { Aggregation, Binary, Matcher, Matching, Node } from "./syntax";

export interface Known {
  /** Returns the description of a function. */
  functions: (name: string) => string | undefined;
  /** The lookback delta: the maximum age of a series' latest sample. */
  lookback: string;
}

export function describe(node: Node, known: Known): string[] {
  switch (node.type) {
    case "aggregation": return [aggregation(node)];
    case "binaryExpr": return binary(node);
    case "call": return [`${node.func.name}: ${known.functions(node.func.name) ?? "a function"}.`];
    case "vectorSelector":
      return [`Selects the latest sample of each series, no older than ${known.lookback}${when(node)}.`, ...conditions(node.matchers), ...edges(node, known.lookback)];
    case "matrixSelector":
      return [`Selects all samples of each series ${node.range ? `in the last ${span(node.range)}` : "in the range"}${when(node)}.`, ...conditions(node.matchers), ...edges(node, known.lookback)];
    case "subquery":
      return [`Evaluates the inner expression ${node.step ? `every ${span(node.step)}` : "at the rule evaluation interval"}, over ${node.range ? `the last ${span(node.range)}` : "the range"}${when(node)}.`];
    case "unaryExpr": return [node.op === "-" ? "Negates each value." : "Has no effect."];
    case "parenExpr": return describe(node.expr, known);
    default: return [`The value ${node.val}.`];
  }
}

const span = (milliseconds: number) => formatDuration(milliseconds / 1000);

const list = (labels: string[]) => labels.join(", ");

function when({ offset, timestamp, startOrEnd }: { offset: number; timestamp: number | null; startOrEnd: string | null }): string {
  const at = timestamp !== null ? `, as of ${shownTime(timestamp / 1000)}` : startOrEnd ? `, as of the ${startOrEnd} of the graph` : "";
  return offset ? `${at}, ${span(Math.abs(offset))} ${offset > 0 ? "earlier" : "later"}` : at;
}

const CONDITIONS: Record<Matcher["type"], string> = { "=": "is", "!=": "is not", "=~": "fully matches", "!~": "does not fully match" };

/** Skips the metric name, which is already visible in the expression. */
function conditions(matchers: Matcher[]): string[] {
  const others = matchers.filter(({ name, type }) => name !== "__name__" || type !== "=");
  return others.length ? [`Includes only series where ${others.map(({ name, type, value }) => `${name} ${CONDITIONS[type]} ${JSON.stringify(value)}`).join(", and ")}.`] : [];
}

function edges({ anchored, smoothed }: { anchored: boolean; smoothed: boolean }, lookback: string): string[] {
  if (anchored) return ["anchored: the last sample before the range counts as the first sample of the range."];
  return smoothed ? [`smoothed: values at the edges are interpolated from samples up to ${lookback} away.`] : [];
}

const AGGREGATIONS: Record<string, string> = {
  sum: "Sums the series", avg: "Takes the average of the series", min: "Takes the smallest value of the series", max: "Takes the largest value of the series",
  count: "Counts the series", group: "Returns 1 for the series", stddev: "Takes the standard deviation of the series", stdvar: "Takes the variance of the series",
  quantile: "Takes the PARAM-quantile of the series", count_values: "Counts how often each value occurs, stores the value in the label PARAM, and does so for the series",
  topk: "Keeps the PARAM series with the largest values", bottomk: "Keeps the PARAM series with the smallest values",
  limitk: "Keeps any PARAM of the series", limit_ratio: "Keeps a fraction PARAM of the series",
};
/** These aggregations select series and keep their labels. */
const CHOOSING = new Set(["topk", "bottomk", "limitk", "limit_ratio"]);

function aggregation({ op, param, grouping, without }: Aggregation): string {
  const given = param && "val" in param ? param.val : "given";
  const what = (AGGREGATIONS[op] ?? `Applies ${op} to the series`).replace("PARAM", given);
  const each = without
    ? grouping.length ? `that differ only in ${list(grouping)}` : "that have the same labels"
    : grouping.length ? `that have the same ${list(grouping)}` : "as a single group";
  const left = without ? grouping.length ? `All labels except ${list(grouping)} are kept.` : "" : grouping.length ? "All other labels are dropped." : "All labels are dropped.";
  return `${what} ${each}. ${CHOOSING.has(op) ? "" : left}`.trim();
}

const COMPARISONS: Record<string, string> = {
  "==": "equal to", "!=": "not equal to", ">": "greater than", "<": "less than", ">=": "at least", "<=": "at most",
};
const SETS: Record<string, string> = {
  and: "Keeps the series on the left that have a match on the right.",
  unless: "Keeps the series on the left that have no match on the right.",
  or: "Returns all series on the left, plus the series on the right that have no match on the left.",
};

function binary({ op, bool, lhs, rhs, matching }: Binary): string[] {
  const comparison = COMPARISONS[op];
  // A comparison with a scalar filters the series of the vector operand, whichever side it is on.
  const isTurned = !matching && lhs.type === "numberLiteral";
  const compared = isTurned ? `${lhs.val} is ${comparison} their value` : `their value is ${comparison} ${rhs.type === "numberLiteral" ? rhs.val : "the one on the right"}`;
  const what = SETS[op] ?? (!comparison ? `Calculates left ${op} right and drops the metric name.` : bool ? `Returns 1 for series where ${compared}, and 0 otherwise.` : `Keeps series where ${compared}, and drops the others.`);
  return matching ? [what, pairs(matching), ...extras(matching)] : [what];
}

/** Describes how series on the two sides are matched. */
export function pairs({ on, labels }: Pick<Matching, "on" | "labels">): string {
  if (on) return labels.length ? `Series match where ${list(labels)} ${labels.length === 1 ? "is" : "are"} the same on both sides.` : "All series of one side match all of the other.";
  return `Series match where all labels${labels.length ? ` except ${list(labels)}` : ""} are the same on both sides. The metric name is ignored.`;
}

function extras({ card, include, fillValues: { lhs, rhs } }: Matching): string[] {
  const said: string[] = [];
  const [many, one] = card === "one-to-many" ? ["right", "left"] : ["left", "right"];
  if (card === "one-to-one") said.push("Each series may match only one on the other side.");
  if (card === "many-to-one" || card === "one-to-many") {
    said.push(`group_${many}: several series on the ${many} may match the same one on the ${one}${include.length ? `, and the result copies ${list(include)} from it` : ""}.`);
  }
  if (lhs !== null) said.push(`If the left side has no matching series, ${lhs} is used as its value.`);
  if (rhs !== null) said.push(`If the right side has no matching series, ${rhs} is used as its value.`);
  return said;
}
