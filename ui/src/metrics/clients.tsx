/** Lists the clients that have queried a metric by name. */
import { count, many } from "../lib/numbers";
import { ago } from "../lib/time";
import { ExpressionLink } from "../parts/expression_link";
import { Warnings } from "../parts/notes";

export interface Client {
  clientIP: string;
  queries: number;
  /** The time of the last query, in milliseconds. */
  last: number;
  /** Ends with `…` if it was truncated. */
  lastQuery: string;
}

const SHOWN_MAX = 20;

export function Clients({ clients, warnings }: { clients: Client[]; warnings: string[] | undefined }) {
  return <>
    <h3>{clients.length ? `Queried by ${many(clients.length, "client")}` : warnings?.length ? "Its clients are not known" : "Not queried by name by any client"}</h3>
    <p class="soft">Counts queries since the nodes started. A busy node discards the oldest entries. Regular expressions on the name, series and label lookups, federation and remote read are not counted.</p>
    <Warnings warnings={warnings} />
    {clients.length > 0 && <table class="stacked">
      <thead><tr><th>Client</th><th class="value">Queries</th><th>Last seen</th><th>Last query</th></tr></thead>
      <tbody>{clients.slice(0, SHOWN_MAX).map((client) => <tr key={client.clientIP}>
        <td class="mono label-name">{client.clientIP}</td>
        <td class="value" data-head="Queries">{count(client.queries)}</td>
        <td data-head="Last seen">{ago(new Date(client.last).toISOString())}</td>
        <td>{client.lastQuery.endsWith("…") ? <span class="mono expression">{client.lastQuery}</span> : <ExpressionLink expr={client.lastQuery} />}</td>
      </tr>)}</tbody>
    </table>}
  </>;
}
