/** Shows the operators of a query plan with the output and duration of each. */
import { bytes, count } from "../lib/numbers";
import { formatElapsed } from "../lib/duration";
import { Wide } from "../parts/wide";
import type { Operator } from "./ask";

interface Row {
  operator: Operator;
  depth: number;
}

const rowsOf = (operator: Operator, depth = 0): Row[] =>
  [{ operator, depth }, ...operator.children.flatMap((child) => rowsOf(child, depth + 1))];

function Share({ seconds, all }: { seconds: number; all: number }) {
  return <td class="value share" data-head="Time"><meter min={0} max={all || 1} value={seconds} aria-hidden="true" /> <span>{formatElapsed(seconds)}</span></td>;
}

const HEADS = { series: "Series", samples: "Samples", bytes: "Size" };

function Figure({ operator, name }: { operator: Operator; name: keyof typeof HEADS }) {
  const text = name === "bytes" ? bytes : count;
  return <td class="value" data-head={HEADS[name]} title={`estimated ${text(operator.estimated[name])}`}>{text((operator.measured ?? operator.estimated)[name])}</td>;
}

export function Plan({ plan }: { plan: Operator }) {
  const rows = rowsOf(plan);
  const all = rows.reduce((sum, { operator }) => sum + (operator.measured?.seconds ?? 0), 0);
  return <Wide label="Plan"><table class="stacked plan">
    <thead><tr><th>Plan</th><th class="value">Series</th><th class="value">Samples</th><th class="value">Size</th><th class="value">Time</th><th class="value">Nodes</th></tr></thead>
    <tbody>{rows.map(({ operator, depth }, index) => <tr key={index}>
      <td><div class="part" style={{ paddingLeft: `${depth * 18}px` }}>{depth > 0 && <span class="soft" aria-hidden="true">└ </span>}<b>{operator.operator}</b> <span class="mono">{operator.detail}</span></div></td>
      <Figure operator={operator} name="series" />
      <Figure operator={operator} name="samples" />
      <Figure operator={operator} name="bytes" />
      <Share seconds={operator.measured?.seconds ?? 0} all={all} />
      <td class="value" data-head={operator.measured?.nodes && "Nodes"} title={operator.measured?.nodes?.map((one) => `${one.node}: ${formatElapsed(one.seconds ?? 0)}`).join("\n")}>{operator.measured?.nodes?.length ?? ""}</td>
    </tr>)}</tbody>
  </table></Wide>;
}
