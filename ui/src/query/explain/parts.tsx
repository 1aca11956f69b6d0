/** Lists the subexpressions of a query with a description and a series count, so that users can find the one that misbehaves. */
import { Fragment } from "preact";
import { useEffect, useState } from "preact/hooks";
import { get } from "../../api/client";
import { postOrPartial } from "../../api/partial";
import type { Part } from "../../editor/parts";
import { count } from "../../lib/numbers";
import { labelUses, type LabelUse } from "../../metrics/api";
import { EXPLAINED_MAX, hasSeries, type InstantData } from "../ask";
import { loadEditor } from "../expression";
import { describe } from "./describe";
import { Matches } from "./matches";
import type { Node } from "./syntax";

const PARTS_MAX = 30;
const LABELS_MAX = 6;
const FAILS = "fails";

interface Size {
  /** The number of series, or the result type if the result has no series. */
  text: string;
  labels: LabelUse[];
}

async function sizeOf({ text, isRange }: Part, time: number | undefined, signal: AbortSignal): Promise<Size> {
  // `last_over_time` returns the same series without transferring all of their samples.
  const query = isRange ? `last_over_time(${text})` : text;
  const { data } = await postOrPartial<InstantData>("query", { query, time, limit: EXPLAINED_MAX }, signal);
  const isCut = hasSeries(data) && data.result.length === EXPLAINED_MAX;
  return hasSeries(data) ? { text: `${isCut ? "over " : ""}${count(data.result.length)}`, labels: labelUses(data.result.map((series) => series.metric)) } : { text: data.resultType, labels: [] };
}

export function Parts({ expr, end, onOpen }: { expr: string; end: number | undefined; onOpen: (expr: string) => void }) {
  const [parts, setParts] = useState<(Part & { size?: Size })[]>([]);
  const [clicked, setClicked] = useState<number>();
  useEffect(() => {
    const stop = new AbortController();
    const look = async () => {
      const found: (Part & { size?: Size })[] = (await loadEditor()).partsOf(expr).slice(0, PARTS_MAX);
      if (!stop.signal.aborted) setParts([...found]);
      // Evaluate the parts sequentially, because the whole query is running at the same time.
      for (const [at, part] of found.entries()) {
        if (stop.signal.aborted) return;
        found[at] = { ...part, size: await sizeOf(part, end, stop.signal).catch(() => ({ text: FAILS, labels: [] })) };
        if (!stop.signal.aborted) setParts([...found]);
      }
    };
    setClicked(undefined);
    look().catch(() => setParts([]));
    return () => stop.abort();
  }, [expr, end]);
  if (!parts.length) return null;
  // Expand the innermost failing part by default, because it causes the other failures.
  const chosen = clicked ?? Math.max(0, parts.findLastIndex((part) => part.size?.text === FAILS));
  return <table class="parts">
    <thead><tr><th>Expression</th><th class="value">Result series</th></tr></thead>
    <tbody>{parts.map((part, at) => <Fragment key={at}>
      <tr>
        <td style={{ paddingLeft: `${8 + part.depth * 18}px` }}>
          <button type="button" class="plain mono" aria-expanded={at === chosen} onClick={() => setClicked(at === chosen ? -1 : at)}>{part.text}</button>
        </td>
        <td class="value">{part.size?.text ?? "…"}</td>
      </tr>
      {at === chosen && <tr class="explained"><td colspan={2}>
        <Explanation part={part} end={end} />
        {part.size && part.size.labels.length > 0 && <p class="soft">Labels: {part.size.labels.slice(0, LABELS_MAX).map(({ name, values, examples }) =>
          <span key={name} class="label mono" title={examples.join("\n")}>{name}: {count(values)}</span>)}</p>}
        {parts.length > 1 && at > 0 && <button type="button" onClick={() => onOpen(part.text)}>Open as a new query</button>}
      </td></tr>}
    </Fragment>)}</tbody>
  </table>;
}

function Explanation({ part, end }: { part: Part; end: number | undefined }) {
  const [found, setFound] = useState<{ node: Node; sentences: string[] }>();
  const { text } = part;
  useEffect(() => {
    let isOld = false;
    const look = async () => {
      const [{ data: node }, { names, about }] = await Promise.all([get<Node>("parse_query", { query: text }), loadEditor()]);
      const lookback = (await names.flags())["query.lookback-delta"] ?? "5m";
      const help = "matchers" in node ? await names.metricHelp(node.name) : undefined;
      const sentences = describe(node, { functions: about, lookback });
      if (help && "matchers" in node) sentences.push(`${node.name}: ${help}`);
      if (!isOld) setFound({ node, sentences });
    };
    // The panel already shows the error above the table.
    look().catch(() => {});
    return () => {
      isOld = true;
    };
  }, [text]);
  if (!found) return null;
  const { node, sentences } = found;
  const whole = node.type === "parenExpr" ? node.expr : node;
  return <>
    {sentences.map((sentence) => <p key={sentence}>{sentence}</p>)}
    {whole.type === "call" && <p><a href={`https://prometheus.io/docs/prometheus/latest/querying/functions/#${whole.func.name}`}>{whole.func.name} in the Prometheus documentation</a></p>}
    {whole.type === "binaryExpr" && whole.matching && part.sides && <Matches matching={whole.matching} sides={part.sides} end={end} />}
  </>;
}
