/** Shows object store usage by tenant. Stored bytes are measured on request, because that reads all indexes. */
import { useState } from "preact/hooks";
import { bytes, count, many } from "../lib/numbers";
import { Note } from "../parts/notes";
import { costs, usage, type RuleUsage } from "./costs";
import type { Sample } from "./own_metrics";

const ROWS = 20;

export function Tenants({ samples }: { samples: Sample[] }) {
  const [rows, setRows] = useState(ROWS);
  const [measured, setMeasured] = useState<{ rules?: RuleUsage[]; error?: string; isRunning?: boolean }>({});
  const measure = () => {
    setMeasured({ isRunning: true });
    usage().then((rules) => setMeasured({ rules }), (error: Error) => setMeasured({ error: error.message }));
  };
  const { rules, error, isRunning = false } = measured;
  const all = costs(samples, rules ?? []);
  return <section class="card">
    <div class="card-head">
      <h2>Tenants</h2> <span class="soft grow">Object store requests and traffic of this node since startup.</span>
      <button type="button" disabled={isRunning} title="Covers the whole cluster. Reads the indexes of all data files." onClick={measure}>{isRunning ? "Measuring…" : "Measure storage per tenant"}</button>
    </div>
    {error && <Note kind="error">{error}</Note>}
    <table class="stacked">
      <thead><tr><th>Tenant</th>{[...(rules ? ["Stored"] : []), "Reads", "Bytes read", "Other requests", "Bytes written"].map((head) => <th key={head} class="value">{head}</th>)}</tr></thead>
      <tbody>{all.slice(0, rows).map((cost) => <tr key={cost.tenant}>
        <td class={cost.tenant ? "mono" : "soft"}>{cost.tenant || "cluster-wide objects"}</td>
        {rules && <td class="value" data-head="Stored">{cost.storedBytes ? bytes(cost.storedBytes) : "–"}</td>}
        <td class="value" data-head="Reads">{count(cost.reads)}</td>
        <td class="value" data-head="Bytes read">{bytes(cost.readBytes)}</td>
        <td class="value" data-head="Other requests">{count(cost.writes)}</td>
        <td class="value" data-head="Bytes written">{bytes(cost.writtenBytes)}</td>
      </tr>)}</tbody>
    </table>
    {all.length > rows && <p class="soft">Showing the first {rows} of {many(all.length, "tenant")}. <button type="button" onClick={() => setRows(rows * 5)}>Show more</button></p>}
  </section>;
}
