/** The syntax tree that `/api/v1/parse_query` returns. */

interface When {
  /** In milliseconds. */
  offset: number;
  timestamp: number | null;
  startOrEnd: "start" | "end" | null;
}

export interface Matcher {
  type: "=" | "!=" | "=~" | "!~";
  name: string;
  value: string;
}

interface Selector extends When {
  name: string;
  matchers: Matcher[];
  anchored: boolean;
  smoothed: boolean;
}

export interface Matching {
  card: "one-to-one" | "many-to-one" | "one-to-many" | "many-to-many";
  on: boolean;
  labels: string[];
  include: string[];
  fillValues: { lhs: number | null; rhs: number | null };
}

export interface Binary {
  type: "binaryExpr";
  op: string;
  lhs: Node;
  rhs: Node;
  bool: boolean;
  /** Null if either operand is a scalar. */
  matching: Matching | null;
}

export interface Aggregation {
  type: "aggregation";
  op: string;
  param: Node | null;
  grouping: string[];
  without: boolean;
}

export type Node =
  | Aggregation
  | Binary
  | { type: "call"; func: { name: string } }
  | ({ type: "vectorSelector" } & Selector)
  | ({ type: "matrixSelector"; range: number } & Selector)
  | ({ type: "subquery"; range: number; step: number } & When)
  | { type: "numberLiteral" | "stringLiteral"; val: string }
  | { type: "parenExpr"; expr: Node }
  | { type: "unaryExpr"; op: "+" | "-" };
