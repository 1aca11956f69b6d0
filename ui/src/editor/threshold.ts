/** Finds the threshold in the expression of an alerting rule. */
import type { SyntaxNode } from "@lezer/common";
import { parser } from "@prometheus-io/lezer-promql";
import { parseDuration } from "../lib/duration";

export interface Threshold {
  /** The expression that is compared. */
  series: string;
  /** As if the series were on the left. */
  operator: string;
  value: number;
  /** The position of the threshold in the text. */
  from: number;
  to: number;
}

const MIRRORED: Record<string, string> = { ">": "<", ">=": "<=", "<": ">", "<=": ">=", "==": "==", "!=": "!=" };
const ARITHMETIC: Record<string, (a: number, b: number) => number> = { "+": (a, b) => a + b, "-": (a, b) => a - b, "*": (a, b) => a * b, "/": (a, b) => a / b, "^": (a, b) => a ** b };

const childrenOf = (node: SyntaxNode) => node.getChildren("Expr");

/** Returns the operands and the operator of a binary expression. */
function split(node: SyntaxNode, text: string) {
  const [left, right] = childrenOf(node);
  let operator = left?.nextSibling;
  while (operator?.name === "LineComment") operator = operator.nextSibling;
  return node.name === "BinaryExpr" && left && right && operator ? { left, right, operator: text.slice(operator.from, operator.to).toLowerCase() } : undefined;
}

/** Evaluates arithmetic on numbers, such as `10 * 1024`. Returns NaN for anything else. */
function constant(node: SyntaxNode | undefined, text: string): number {
  if (!node) return Number.NaN;
  const own = text.slice(node.from, node.to);
  if (node.name === "NumberDurationLiteral") return parseDuration(own) ?? Number(own);
  if (node.name === "ParenExpr" || node.name === "UnaryExpr") return (own.startsWith("-") ? -1 : 1) * constant(childrenOf(node)[0], text);
  const parts = split(node, text);
  return (parts && ARITHMETIC[parts.operator]?.(constant(parts.left, text), constant(parts.right, text))) ?? Number.NaN;
}

function thresholdIn(node: SyntaxNode | undefined, text: string): Threshold | undefined {
  if (node?.name === "ParenExpr") return thresholdIn(childrenOf(node)[0], text);
  const parts = node && split(node, text);
  if (!parts || node.getChild("BoolModifier")) return undefined;
  const { left, right, operator } = parts;
  // These operators only filter their left side, which has the alert's labels and value.
  if (operator === "and" || operator === "unless") return thresholdIn(left, text);
  const mirrored = MIRRORED[operator];
  if (!mirrored) return undefined;
  const between = (series: SyntaxNode, limit: SyntaxNode, comparison: string): Threshold | undefined => {
    const value = constant(limit, text);
    return Number.isFinite(value) ? { series: text.slice(series.from, series.to), operator: comparison, value, from: limit.from, to: limit.to } : undefined;
  };
  return between(left, right, operator) ?? between(right, left, mirrored);
}

/** Returns undefined unless the expression compares series with a constant. */
export const thresholdOf = (text: string) => thresholdIn(childrenOf(parser.parse(text).topNode)[0], text);
