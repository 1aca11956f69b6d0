import { usePolled } from "../api/polled";
import { bytes, short as shortNumber } from "../lib/numbers";
import { Pill } from "../parts/pill";
import { Wide } from "../parts/wide";
import { ownMetrics, sumOf } from "../store/own_metrics";
import type { Cluster, Node } from "./api";
import { configText } from "./problems";

const OWN_EVERY_MS = 10_000;

function heard(ms: number | null | undefined): string {
  if (ms === null || ms === undefined) return "never";
  if (ms < 1000) return "now";
  if (ms < 120_000) return `${Math.floor(ms / 1000)} s ago`;
  return ms < 7_200_000 ? `${Math.floor(ms / 60_000)} min ago` : `${Math.floor(ms / 3_600_000)} h ago`;
}

/** What the node that was asked hears of another in gossip. */
function Gossip({ of }: { of: Node["gossip"] }) {
  if (!of) return <td>–</td>;
  const title = [of.refused, of.version && `version ${of.version}`, of.config && `configuration ${of.config}`].filter(Boolean).join("\n");
  return <td title={title}>{of.refused ? "refused" : heard(of.heard_ms)}</td>;
}

/** A node that is alone does not gossip. */
function OwnFreeDisk() {
  const { data } = usePolled(ownMetrics, OWN_EVERY_MS);
  return <>{data ? bytes(sumOf(data, "pharos_storage_disk_free_bytes")) : "–"}</>;
}

export function Nodes({ status, short }: { status: Cluster; short: (id: string) => string }) {
  return <Wide label="Nodes"><table>
    <thead><tr>
      {["Node", "State", "Zone", "HTTP", "Peers", "Configuration", "Last heard", "Gossip"].map((head) => <th key={head}>{head}</th>)}
      {["Leaders", "Replicas", "Moving in", "CPU", "Samples/s", "Series", "Free disk"].map((head) => <th key={head} class="value">{head}</th>)}
    </tr></thead>
    <tbody>{status.nodes.map((node) => {
      const load = node.gossip?.load;
      return <tr key={node.id} class="nowrap">
        <td class="mono" title={node.id}>{short(node.id)}</td>
        <td><Pill tone={!node.alive ? "bad" : node.state === "active" ? "good" : "warn"}>{node.alive ? node.state : "silent"}</Pill></td>
        <td>{node.zone || "–"}</td>
        <td>{node.http || "–"}</td>
        <td>{node.peer || "–"}</td>
        <td>{configText(node.config)}</td>
        <td>{heard(node.silence_ms)}</td>
        <Gossip of={node.gossip} />
        <td class="value">{node.leaders}</td>
        <td class="value">{node.replicas}</td>
        <td class="value">{node.coming}</td>
        <td class="value">{load ? load.cpu.toFixed(2) : "–"}</td>
        <td class="value">{load ? shortNumber(Math.round(load.samples)) : "–"}</td>
        <td class="value">{load ? shortNumber(load.series) : "–"}</td>
        <td class="value">{load?.free_bytes !== undefined ? bytes(load.free_bytes) : status.nodes.length === 1 ? <OwnFreeDisk /> : "–"}</td>
      </tr>;
    })}</tbody>
  </table></Wide>;
}
