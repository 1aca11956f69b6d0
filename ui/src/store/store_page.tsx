/** The object store: a tenant's data files, how far they are compacted, and what each tenant costs. */
import { usePolled } from "../api/polled";
import { tenant } from "../lib/tenant";
import { Empty, Note, Warnings } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Fields } from "../state/fields";
import { blocks } from "./files";
import { Levels, Newest, Summary } from "./file_tables";
import { ownMetrics } from "./own_metrics";
import { Tenants } from "./tenants";
import { compactionFields, readingFields, warnings } from "./work";

const EVERY_MS = 10_000;

export function StorePage() {
  const files = usePolled(blocks, EVERY_MS);
  // Asked apart: while the store is away there is no list of files, and the node's figures tell the most.
  const own = usePolled(ownMetrics, EVERY_MS);
  const all = files.data ?? [];
  return <>
    <PageHead title="Store" polled={files}>{tenant() && <span class="soft grow">files of the tenant <span class="mono">{tenant()}</span></span>}</PageHead>
    {own.error && !files.error && <Note kind="error">The node's metrics: {own.error}</Note>}
    <Warnings warnings={own.data && warnings(own.data)} />
    {all.length > 0 && <><Summary blocks={all} /><Levels blocks={all} /></>}
    {files.data?.length === 0 && <div class="card"><Empty title="No data files yet">The newest two to three hours are in memory and in the write-ahead log.</Empty></div>}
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
    <div class="card-head"><h2>{title}</h2> <span class="soft">of this node, since its start</span></div>
    <Fields data={data} mono={false} />
  </section>;
}
