/** The tenants page: the usage, limits and refused pushes of the selected tenant, and for an operator those of all tenants. */
import { ANONYMOUS, hasRole } from "../access/grants";
import { canRead, chooseTenant, session, tenant } from "../access/session";
import { get, getPlain } from "../api/client";
import { usePolled } from "../api/polled";
import { fits } from "../lib/filter";
import { atLeast, count, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { useFirst } from "../parts/more";
import { Empty, Note, Unknown, Warnings } from "../parts/notes";
import { Filter, PageHead } from "../parts/page";
import { Pill } from "../parts/pill";
import { Fields } from "../state/fields";
import { Refusals } from "./refusals";
import { byUrgency, pressure, share, toneOf, type Usage } from "./usage";

const EVERY_MS = 15_000;
const ROWS = 100;

export function TenantsPage() {
  return canRead("cluster") ? <AllTenants /> : <><PageHead title="Tenants" /><SelectedTenant /><Refusals /></>;
}

const ownUsage = () => Promise.all([getPlain<{ numSeries: number; ingestionRate: number }>("user_stats"), getPlain<Record<string, unknown>>("user_limits")]);

const limitFields = (limits: Record<string, unknown>) =>
  Object.fromEntries(Object.entries(limits).map(([name, value]) => [name, value === 0 ? "none" : [value].flat().join(", ")]));

function SelectedTenant() {
  const { data, error } = usePolled(ownUsage, EVERY_MS);
  const [stats, limits] = data ?? [];
  return <section class="card">
    <div class="card-head"><h2>{tenant() || ANONYMOUS}</h2> <span class="soft">the selected tenant</span></div>
    {error && <Note kind="error">{error}</Note>}
    {stats && limits && <>
      <dl class="figures-row">
        <div><dt>Series</dt><dd><Used used={stats.numSeries} limit={Number(limits.max_global_series_per_user)} /></dd></div>
        <div><dt>Samples per second</dt><dd><Used used={stats.ingestionRate} limit={Number(limits.ingestion_rate)} /></dd></div>
      </dl>
      <details class="job-config" open={!canRead("cluster")}><summary class="soft">All limits</summary><Fields data={limitFields(limits)} /></details>
    </>}
  </section>;
}

function AllTenants() {
  const polled = usePolled(() => get<Usage[]>("status/tenants").then((answer) => ({ ...answer, data: byUrgency(answer.data) })), EVERY_MS);
  const [filter, setFilter] = useSetting("filter");
  const found = polled.data?.data.filter((usage) => fits(filter, usage.tenant)) ?? [];
  const [shown, more] = useFirst(found, ROWS);
  const isComplete = !polled.data?.warnings?.length;
  return <>
    <PageHead title="Tenants" polled={polled}><Filter value={filter} onChange={setFilter} placeholder="tenant" /></PageHead>
    <Warnings warnings={polled.data?.warnings} />
    {canRead("tenant") && <SelectedTenant />}
    <Refusals filter={filter} hidesWarnings={!isComplete} />
    {found.length > 0 && <section class="card">
      <h2>{many(found.length, "tenant")}</h2>
      <table class="stacked usage">
        <thead><tr><th>Tenant</th><th>Series</th><th>Samples per second</th><th>Rule groups</th></tr></thead>
        <tbody>{shown.map((usage) => <Row key={usage.tenant} usage={usage} isComplete={isComplete} />)}</tbody>
      </table>
      {more}
    </section>}
    {polled.data && !found.length && (isComplete ? <Empty title={filter ? "No matching tenants" : "No tenant has series yet"} /> : <Unknown what="tenants" />)}
  </>;
}

function Row({ usage, isComplete }: { usage: Usage; isComplete: boolean }) {
  const tone = toneOf(pressure(usage));
  const isSelectable = usage.state === "active" && hasRole({ ...session(), tenant: usage.tenant }, "read");
  return <tr>
    <td>
      {isSelectable ? <button type="button" class="plain" title="Select this tenant" onClick={() => chooseTenant(usage.tenant)}>{usage.tenant}</button> : usage.tenant}{" "}
      {usage.state === "deleting" ? <Pill tone="quiet">being deleted</Pill> : tone && <Pill tone={tone}>{tone === "bad" ? "at a limit" : "near a limit"}</Pill>}
      {usage.largestMetric && <div class="soft"><code>{usage.largestMetric}</code> has {count(usage.largestMetricSeries)} of {count(usage.seriesPerMetricLimit)} series</div>}
    </td>
    <td data-head="Series"><Used used={usage.series} limit={usage.seriesLimit} isComplete={isComplete} /></td>
    <td data-head="Samples/s"><Used used={usage.ingestionRate} limit={usage.ingestionRateLimit} isComplete={isComplete} /></td>
    <td data-head="Rule groups"><Used used={usage.ruleGroups} limit={usage.ruleGroupsLimit} /></td>
  </tr>;
}

function Used({ used, limit, isComplete = true }: { used: number; limit: number; isComplete?: boolean }) {
  return <span class="used">
    {atLeast(Number(used.toFixed(used < 100 ? 1 : 0)), isComplete)}
    {limit > 0 && <> <span class="soft">of {count(limit)}</span> <meter class={toneOf(share(used, limit))} min={0} max={limit} value={used} aria-hidden="true" /></>}
  </span>;
}
