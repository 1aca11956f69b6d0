import type { ComponentChildren } from "preact";
import { usePolled } from "../api/polled";
import { bytes, count } from "../lib/numbers";
import { Pill } from "../parts/pill";
import { Wide } from "../parts/wide";
import { ownMetrics, sumOf } from "../store/own_metrics";
import type { Cluster, Node } from "./api";
import { hasSlowDisk } from "./health";
import { ownMemory, scrapedMemory, withGossip, type Memory } from "./memory";
import { nodeNames, shortId } from "./names";
import { configText } from "./problems";

const OWN_EVERY_MS = 10_000;
const SCRAPED_EVERY_MS = 30_000;

function heard(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return "never";
  if (ms < 1000) return "now";
  if (ms < 120_000) return `${Math.floor(ms / 1000)} s ago`;
  return ms < 7_200_000 ? `${Math.floor(ms / 60_000)} min ago` : `${Math.floor(ms / 3_600_000)} h ago`;
}

/** Shows the gossip state of a node, as seen by the node that served the request. */
function Gossip({ of }: { of: NonNullable<Node["gossip"]> }) {
  const title = [of.refused, of.version && `version ${of.version}`, of.config && `configuration ${of.config}`].filter(Boolean).join("\n");
  return <span title={title}>{of.refused ? "rejected" : heard(of.heard_ms)}</span>;
}

/** A single node does not gossip, so its free disk space comes from its own metrics. */
function OwnFreeDisk() {
  const { data } = usePolled(ownMetrics, OWN_EVERY_MS);
  return <>{data ? bytes(sumOf(data, "pharos_storage_disk_free_bytes")) : "–"}</>;
}

function State({ node }: { node: Node }) {
  const isWell = ["active", "query"].includes(node.state) && !node.disk_error && !node.object_store_error && !node.disk_slow && !node.network_slow && !node.replicas_stalled;
  return <div class="row">
    {node.alive ? <Pill tone={isWell ? "good" : "warn"}>{node.state}</Pill> : <Pill tone="bad">down</Pill>}
    {node.disk_error && <span title={node.disk_error}><Pill tone="bad">disk error</Pill></span>}
    {hasSlowDisk(node) && <Pill tone="warn">slow disk</Pill>}
    {node.alive && node.network_slow && <Pill tone="warn">slow network</Pill>}
    {node.alive && Boolean(node.replicas_stalled) && <Pill tone="warn">no progress</Pill>}
    {node.object_store_error && <span title={node.object_store_error}><Pill tone="warn">object store error</Pill></span>}
  </div>;
}

/** A node, with what is known of its load. The last figures of a node that is down are left out. */
interface Row extends Node {
  load: NonNullable<Node["gossip"]>["load"];
  memory: Memory | undefined;
}

interface Column {
  head: string;
  isNumber?: boolean;
  /** Returns a falsy value if the column does not apply to the node, or if its value is not known. */
  cell: (node: Row, isAlone: boolean) => ComponentChildren;
}

/** The least urgent columns come last, because a small window scrolls them out of view. */
const COLUMNS: Column[] = [
  { head: "Zone", cell: (node) => node.zone },
  { head: "Last contact", cell: (node) => heard(node.silence_ms) },
  { head: "Leaders", isNumber: true, cell: (node) => String(node.leaders) },
  { head: "Replicas", isNumber: true, cell: (node) => String(node.replicas) },
  { head: "Moving in", isNumber: true, cell: (node) => node.coming > 0 && String(node.coming) },
  { head: "CPU", isNumber: true, cell: ({ load }) => load?.cpu.toFixed(2) },
  { head: "Samples/s", isNumber: true, cell: ({ load }) => load && count(Math.round(load.samples)) },
  { head: "Series", isNumber: true, cell: ({ load }) => load && count(load.series) },
  { head: "Memory", isNumber: true, cell: ({ memory }) => memory && <MemoryUse {...memory} /> },
  { head: "Free disk", isNumber: true, cell: ({ load }, isAlone) => (load?.free_bytes !== undefined ? bytes(load.free_bytes) : isAlone && <OwnFreeDisk />) },
  { head: "Configuration", cell: (node) => configText(node.config) },
  { head: "Gossip", cell: ({ gossip }) => gossip && <Gossip of={gossip} /> },
  { head: "Peer address", cell: (node) => node.peer },
];

function MemoryUse({ residentBytes, limitBytes, headShare }: Memory) {
  return <>{bytes(residentBytes)} of {bytes(limitBytes)}{headShare !== undefined && <div class="soft">{Math.round(100 * headShare)}% of series budget</div>}</>;
}

export function Nodes({ status: { nodes, node: serving } }: { status: Cluster }) {
  const own = usePolled(ownMemory, OWN_EVERY_MS);
  const scraped = usePolled(scrapedMemory, SCRAPED_EVERY_MS);
  const memoryOf = ({ id, http }: Node) => (id === serving ? own.data : scraped.error ? undefined : scraped.data?.get(http));
  const rows = nodes.map((node): Row => ({ ...node, load: node.alive ? node.gossip?.load : undefined, memory: node.alive ? withGossip(node, memoryOf(node)) : undefined }));
  const isAlone = nodes.length === 1;
  const columns = COLUMNS.filter(({ cell }) => rows.some((row) => cell(row, isAlone)));
  const nameOf = nodeNames(nodes);
  return <Wide label="Nodes"><table class="stacked">
    <thead><tr><th>Node</th><th>State</th>{columns.map(({ head, isNumber }) => <th key={head} class={isNumber ? "value" : ""}>{head}</th>)}</tr></thead>
    <tbody>{rows.map((row) => <tr key={row.id} class="nowrap">
      <td>
        <b title={row.http}>{nameOf(row.id)}</b>
        <div class="soft mono" title={row.id}>ID {shortId(nodes, row.id)}</div>
        {row.id === serving && <span class="label">serves this page</span>}
      </td>
      <td><State node={row} /></td>
      {columns.map(({ head, isNumber, cell }) => <td key={head} class={isNumber ? "value" : ""} data-head={head}>{cell(row, isAlone) || "–"}</td>)}
    </tr>)}</tbody>
  </table></Wide>;
}
