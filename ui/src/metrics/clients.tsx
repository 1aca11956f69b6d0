/** Who has sent queries that name a metric. */
import { count, many } from "../lib/numbers";
import { ago } from "../lib/time";
import { ExpressionLink } from "../parts/expression_link";
import { Warnings } from "../parts/notes";

export interface Client {
  clientIP: string;
  queries: number;
  /** Milliseconds. */
  last: number;
  /** Ends with `…` where it was cut. */
  lastQuery: string;
}

const SHOWN_MAX = 20;

export function Clients({ clients, warnings }: { clients: Client[]; warnings: string[] | undefined }) {
  return <>
    <h3>{clients.length ? `Asked for by ${many(clients.length, "client")}` : "No client has asked for it by name"}</h3>
    <p class="soft">Queries since the nodes started; a busy node forgets the oldest. Patterns of names, lists of series and labels, federation and remote read are not counted.</p>
    <Warnings warnings={warnings} />
    {clients.length > 0 && <table class="stacked">
      <thead><tr><th>Client</th><th class="value">Queries</th><th>Last</th><th>Last query</th></tr></thead>
      <tbody>{clients.slice(0, SHOWN_MAX).map((client) => <tr key={client.clientIP}>
        <td class="mono label-name">{client.clientIP}</td>
        <td class="value" data-head="Queries">{count(client.queries)}</td>
        <td data-head="Last">{ago(new Date(client.last).toISOString())}</td>
        <td>{client.lastQuery.endsWith("…") ? <span class="mono expression">{client.lastQuery}</span> : <ExpressionLink expr={client.lastQuery} />}</td>
      </tr>)}</tbody>
    </table>}
  </>;
}
