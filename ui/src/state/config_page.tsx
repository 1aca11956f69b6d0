/** The configuration page: the configuration in effect, without secrets, and the cluster-wide documents. */
import { useState } from "preact/hooks";
import { hasOwnAlerting } from "../access/grants";
import { canRead, session } from "../access/session";
import { alertmanager, get } from "../api/client";
import { usePolled } from "../api/polled";
import { bytes } from "../lib/numbers";
import { ago } from "../lib/time";
import { Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Wide } from "../parts/wide";
import { WithoutEffect } from "./without_effect";

interface Document {
  name: string;
  version: number;
  versions: { version: number; at_ms: number; rolled_back_to: number | null; bytes: number }[];
}

const EVERY_MS = 30_000;

async function configurations() {
  const [own, ofAlerts] = await Promise.all([
    get<{ yaml: string }>("status/config"),
    // The Alertmanager is optional, and that of a tenant is not part of the cluster's configuration.
    !canRead("alerting") || hasOwnAlerting(session()) ? undefined : alertmanager<{ config: { original: string } }>("status").catch(() => undefined),
  ]);
  return { own: own.data.yaml, ofAlerts: ofAlerts?.config.original };
}

export function ConfigPage() {
  const polled = usePolled(configurations, EVERY_MS);
  // A separate request, because it needs a quorum and the node's own configuration does not.
  const shared = usePolled(() => get<{ documents: Document[] }>("config/documents"), EVERY_MS);
  const { own, ofAlerts } = polled.data ?? {};
  const documents = shared.data?.data.documents ?? [];
  return <>
    <PageHead title="Configuration" polled={polled} />
    <WithoutEffect of="config" />
    {shared.error && !polled.error && <Note kind="error">Cannot load the cluster-wide configuration: {shared.error}</Note>}
    {documents.length > 0 && <Documents documents={documents} />}
    {own !== undefined && <Text title="prometheus.yml" text={own} />}
    {ofAlerts !== undefined && <Text title="alertmanager.yml" text={ofAlerts} />}
  </>;
}

function Text({ title, text }: { title: string; text: string }) {
  const [isCopied, setCopied] = useState(false);
  return <details class="card fold" open>
    <summary><h2>{title}</h2></summary>
    <div class="text">
      {/* Browsers provide the clipboard only over TLS or on localhost. */}
      {navigator.clipboard && <button type="button" onClick={() => navigator.clipboard.writeText(text).then(() => setCopied(true))}>{isCopied ? "Copied" : "Copy"}</button>}
      <Wide label={title}><pre>{text}</pre></Wide>
    </div>
  </details>;
}

function Documents({ documents }: { documents: Document[] }) {
  return <section class="card">
    <h2>Cluster-wide configuration</h2>
    <table class="stacked">
      <thead><tr><th>Document</th><th>Version</th><th>Updated</th><th class="value">Size</th></tr></thead>
      <tbody>{documents.map(({ name, version, versions }) => {
        const newest = versions.find((one) => one.version === version);
        return <tr key={name}>
          <td class="mono">{name}</td>
          <td>{version}{newest?.rolled_back_to && <span class="soft"> (rolled back to {newest.rolled_back_to})</span>}</td>
          <td>{newest && ago(new Date(newest.at_ms).toISOString())}</td>
          <td class="value">{newest && bytes(newest.bytes)}</td>
        </tr>;
      })}</tbody>
    </table>
  </section>;
}
