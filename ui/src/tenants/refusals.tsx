/** The newest refused pushes: those of the selected tenant, and for an operator those of all tenants. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { fits } from "../lib/filter";
import { many } from "../lib/numbers";
import { ago } from "../lib/time";
import { useFirst } from "../parts/more";
import { Note, Warnings } from "../parts/notes";

interface Refusal {
  tenant: string;
  reason: string;
  time: string;
  node: string;
  /** Null if the request was refused as a whole. */
  samples: number | null;
  series: string;
  message: string;
  clientIP: string;
  forwardedFor: string;
  userAgent: string;
  identity: string;
}

const EVERY_MS = 15_000;
const ROWS = 20;

export function Refusals({ filter = "", hidesWarnings = false }: { filter?: string; hidesWarnings?: boolean }) {
  const { data, error } = usePolled(() => get<Refusal[]>("status/refusals"), EVERY_MS);
  const found = data?.data.filter((refusal) => fits(filter, refusal.tenant)) ?? [];
  const [shown, more] = useFirst(found, ROWS);
  const warnings = hidesWarnings ? [] : (data?.warnings ?? []);
  if (!error && !found.length && !warnings.length) return null;
  return <section class="card">
    <div class="card-head"><h2>Refused pushes</h2> <span class="soft">the newest for each node and reason</span></div>
    {error && <Note kind="error">{error}</Note>}
    <Warnings warnings={warnings} />
    {found.length > 0 && <table class="stacked">
      <thead><tr><th>Tenant</th><th>Reason</th><th>Client</th><th>Example</th></tr></thead>
      <tbody>{shown.map((refusal) => <Row key={`${refusal.node} ${refusal.tenant} ${refusal.reason}`} refusal={refusal} />)}</tbody>
    </table>}
    {more}
  </section>;
}

function Row({ refusal }: { refusal: Refusal }) {
  const { forwardedFor, identity, userAgent, samples, series, message } = refusal;
  const details = [forwardedFor && `forwarded for ${forwardedFor}`, identity && `identity ${identity}`, userAgent];
  return <tr>
    <td>{refusal.tenant}</td>
    <td data-head="Reason"><code>{refusal.reason}</code><div class="soft">{samples === null ? "a whole request" : many(samples, "sample")}, {ago(refusal.time)}</div></td>
    <td data-head="Client">{refusal.clientIP}<div class="soft">{details.filter(Boolean).join(", ")}</div></td>
    <td data-head="Example">{message}{!message.includes(series) && <div><code>{series}</code></div>}</td>
  </tr>;
}
