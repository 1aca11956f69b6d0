/** The store page: a tenant's data files, compaction progress, and object store usage by tenant. */
import { canRead, tenant } from "../access/session";
import { usePolled } from "../api/polled";
import { Empty, Note, Warnings } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Fields } from "../state/fields";
import { blocks } from "./files";
import { Levels, Newest, Summary } from "./file_tables";
import { ownMetrics } from "./own_metrics";
import { shipping, shippingFields, shippingWarnings } from "./shipping";
import { Tenants } from "./tenants";
import { compactionFields, readingFields, warnings } from "./work";

const EVERY_MS = 10_000;

export function StorePage() {
  const files = usePolled(async () => (canRead("tenant") ? blocks() : undefined), EVERY_MS);
  // A separate request: while the object store is unreachable, listing files fails, but the node's metrics still help to diagnose it.
  const own = usePolled(async () => (canRead("cluster") ? ownMetrics() : undefined), EVERY_MS);
  const shipped = usePolled(async () => (canRead("cluster") ? shipping() : undefined), EVERY_MS);
  const all = files.data ?? [];
  const listing = { data: files.data, error: files.error && `Cannot list the data files: ${files.error}` };
  return <>
    <PageHead title="Store" polled={canRead("tenant") ? listing : shipped}>{canRead("tenant") && tenant() && <span class="soft grow">data files of tenant <span class="mono">{tenant()}</span></span>}</PageHead>
    {own.error && !files.error && <Note kind="error">Cannot load the node's metrics: {own.error}</Note>}
    {shipped.error && canRead("tenant") && !files.error && <Note kind="error">Cannot load the state of WAL shipping: {shipped.error}</Note>}
    <Warnings warnings={own.data && warnings(own.data)} />
    {all.length > 0 && <><Summary blocks={all} /><Levels blocks={all} /></>}
    {files.data?.length === 0 && !files.error && <div class="card"><Empty title="No data files yet">The most recent one to three hours of samples are held in memory and in the WAL.</Empty></div>}
    {shipped.data && !shipped.error && <section class="card">
      <div class="card-head"><h2>Newest samples</h2> <span class="soft">of all tenants, on all nodes</span></div>
      <Fields data={shippingFields(shipped.data)} mono={false} />
      <Warnings warnings={shippingWarnings(shipped.data)} />
    </section>}
    {own.data && <>
      <div class="columns">
        <NodeCard title="Compaction" data={compactionFields(own.data)} />
        <NodeCard title="Requests and caches" data={readingFields(own.data)} />
      </div>
      <Tenants samples={own.data} />
    </>}
    {all.length > 0 && <Newest blocks={all} />}
  </>;
}

function NodeCard({ title, data }: { title: string; data: Record<string, string> }) {
  return <section class="card">
    <div class="card-head"><h2>{title}</h2> <span class="soft">on this node, since startup</span></div>
    <Fields data={data} mono={false} />
  </section>;
}
