/** Splits an expression into its subexpressions. */
import { parser } from "@prometheus-io/lezer-promql";

export interface Part {
  text: string;
  /** The nesting depth. */
  depth: number;
  /** Whether the part is a range selector. */
  isRange: boolean;
  /** The left and right operands of a binary operator. */
  sides?: [string, string] | undefined;
}

const PARTS = new Set(["AggregateExpr", "BinaryExpr", "FunctionCall", "MatrixSelector", "OffsetExpr", "StepInvariantExpr", "SubqueryExpr", "UnaryExpr", "VectorSelector"]);
/** These nodes are not split further, because their children select the same series. */
const WHOLE = new Set(["MatrixSelector", "OffsetExpr", "StepInvariantExpr", "VectorSelector"]);

export function partsOf(text: string): Part[] {
  const parts: Part[] = [];
  let depth = 0;
  parser.parse(text).iterate({
    enter: ({ name, from, to, node }) => {
      if (!PARTS.has(name)) return true;
      const [left, right] = name === "BinaryExpr" ? [node.firstChild, node.lastChild] : [];
      const sides = left && right ? [left, right].map((side) => text.slice(side.from, side.to)) as [string, string] : undefined;
      parts.push({ text: text.slice(from, to), depth, isRange: name === "MatrixSelector" || (WHOLE.has(name) && node.getChild("MatrixSelector") !== null), sides });
      if (WHOLE.has(name)) return false;
      depth += 1;
      return true;
    },
    leave: ({ name }) => {
      if (PARTS.has(name) && !WHOLE.has(name)) depth -= 1;
    },
  });
  return parts;
}

/** Returns the distinct series selectors of an expression, without their ranges and modifiers. */
export function selectorsOf(text: string): string[] {
  const selectors = new Set<string>();
  parser.parse(text).iterate({
    enter: ({ name, from, to }) => {
      if (name === "VectorSelector") selectors.add(text.slice(from, to));
    },
  });
  return [...selectors];
}

/** Turns `up[5m]` into `up`, keeping `offset` and `@` modifiers. Returns undefined if the expression is not a range selector. */
export function withoutRange(text: string): string | undefined {
  const top = parser.parse(text).topNode;
  let node = top.firstChild;
  while (node?.name === "OffsetExpr" || node?.name === "StepInvariantExpr") node = node.firstChild;
  const series = node?.name === "MatrixSelector" && node.getChild("VectorSelector");
  return node && series && text[node.to - 1] === "]" ? text.slice(0, series.to) + text.slice(node.to) : undefined;
}
