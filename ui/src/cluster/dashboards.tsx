/** The totals of a list of queries for each Grafana dashboard. */
import { formatElapsed } from "../lib/duration";
import { count } from "../lib/numbers";
import { useFirst } from "../parts/more";
import { byDashboard, type ActiveQuery } from "./queries";

const ROWS = 5;

/** Shows nothing unless a query comes from a dashboard. */
export function Dashboards({ queries, onChoose }: { queries: ActiveQuery[]; onChoose: (dashboard: string) => void }) {
  const all = byDashboard(queries);
  const [shown, more] = useFirst(all, ROWS);
  if (!all.some(({ dashboard }) => dashboard)) return null;
  return <section class="card">
    <table class="stacked">
      <thead><tr><th>Dashboard</th><th>Users</th><th class="value">Queries</th><th class="value">Total time</th></tr></thead>
      <tbody>{shown.map((row) => <tr key={row.dashboard}>
        <td><button type="button" class="plain" title="Show only these queries" onClick={() => onChoose(row.dashboard)}>{row.dashboard || "(no dashboard)"}</button></td>
        <td data-head="Users">{row.users.join(", ") || "–"}</td>
        <td class="value" data-head="Queries">{count(row.queries)}</td>
        <td class="value" data-head="Total time">{formatElapsed(row.seconds)}</td>
      </tr>)}</tbody>
    </table>
    {more}
  </section>;
}
