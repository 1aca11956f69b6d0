/** Completes SQL: the tables after FROM, and elsewhere the columns of the statement's tables, keywords and common functions. */
import type { Completion, CompletionContext, CompletionResult } from "@codemirror/autocomplete";
import { bestNames } from "../lib/best_names";
import { seriesName } from "../lib/series";
import type { Names } from "./names";

const KEYWORDS = "SELECT,FROM,WHERE,GROUP BY,ORDER BY,HAVING,LIMIT,DISTINCT,AS,AND,OR,NOT,IN,LIKE,BETWEEN,IS NULL,IS NOT NULL,INTERVAL,JOIN,LEFT JOIN,ON,USING,WITH,UNION ALL,CASE,WHEN,THEN,ELSE,END,OVER,PARTITION BY,ASC,DESC,SHOW TABLES,DESCRIBE,EXPLAIN".split(",");
const FUNCTIONS = "avg count max min sum median stddev approx_percentile_cont lag lead date_bin date_trunc date_part now coalesce isnan round abs".split(" ");
/** The tables that are not metrics, with their columns. */
const BUILT_IN = new Map(Object.entries({
  alert_changes: "ts alertname labels state",
  alert_notifications: "ts alertname labels status receiver integration group_key node delivered",
  alert_silences: "ts id matchers created_by comment starts_at ends_at",
}));

const named = (label: string, detail: string): Completion => ({ label, detail, boost: 1, apply: /^[a-zA-Z_]\w*$/.test(label) ? label : `"${label.replaceAll('"', '""')}"` });

async function columnsOf(table: string, names: Pick<Names, "labelNames">): Promise<string[]> {
  const known = BUILT_IN.get(table)?.split(" ");
  if (known) return known;
  const labels = (await names.labelNames(seriesName({ __name__: table }))).filter((name) => name !== "__name__");
  return ["ts", "value", ...labels.map((name) => (name === "ts" || name === "value" ? `label_${name}` : name))];
}

export const sqlCompletion = (names: Pick<Names, "metricNames" | "labelNames">) => async (context: CompletionContext): Promise<CompletionResult | null> => {
  const { from = context.pos, text = "" } = context.matchBefore(/(?<=\b(?:from|join|describe)\s+)[a-z_][\w:.]*/i) ?? context.matchBefore(/[a-zA-Z_][\w:]*/) ?? {};
  const statement = context.state.doc.toString();
  const before = statement.slice(0, from);
  if (/['"]|--/.test(before.replaceAll(/'[^']*'|"[^"]*"|--.*\n/g, ""))) return null;
  if (/\b(from|join|describe)\s+$/i.test(before)) {
    const tables = [...await names.metricNames(text), ...bestNames([...BUILT_IN.keys()], text)];
    return { from, options: [...tables.map((name) => named(name, "table")), { label: "promql", detail: "function" }] };
  }
  if (!text && !context.explicit) return null;
  const tables = [...statement.matchAll(/\b(?:from|join)\s+(?:"([^"]+)"|(\w+))/gi)].map(([, quoted, bare]) => quoted ?? bare ?? "");
  const columns = new Set((await Promise.all(tables.map((table) => columnsOf(table, names)))).flat());
  return {
    from,
    options: [...[...columns].map((name) => named(name, "column")), ...KEYWORDS.map((label) => ({ label })), ...FUNCTIONS.map((label) => ({ label, detail: "function" }))],
  };
};
