/** What is wrong with a cluster, the worst first, in the words of `pharos cluster status`. */
import { many } from "../lib/numbers";
import { shortNames, type Cluster, type Config, type PartitionState } from "./api";

export interface Problem {
  kind: "error" | "warning";
  text: string;
}

const CLOCK_OFF_MS = 5000;

export function configText(config: Config | null | undefined): string {
  if (!config) return "–";
  return config.source === "document" ? `document v${config.version}` : "own file";
}

export function problems(status: Cluster): Problem[] {
  const short = shortNames(status.nodes);
  const partitions = (state: PartitionState) => status.partitions.filter((partition) => partition.state === state).length;
  const silent = status.nodes.filter((node) => !node.alive).length;
  const all = (kind: Problem["kind"], counts: [number, string, string][]): Problem[] => {
    const found = counts.filter(([count]) => count).map(([count, what, how]) => `${many(count, what)} ${how}`);
    return found.length ? [{ kind, text: found.join(", ") }] : [];
  };
  const warning = (text: string): Problem => ({ kind: "warning", text });
  return [
    ...all("error", [[partitions("lost"), "partition", "lost"], [partitions("no_leader"), "partition", "without a leader"]]),
    ...(status.metadata.leader ? [] : [{ kind: "error", text: "The metadata group has no leader: members and configuration cannot be changed." } as const]),
    ...all("warning", [[partitions("degraded"), "partition", "degraded"], [silent, "node", "silent"]]),
    ...silentNodes(status, short).map(warning),
    ...differences(status, short).map(warning),
    ...status.nodes.filter((node) => node.gossip?.refused).map((node) => warning(`Gossip of ${short(node.id)} is refused: ${node.gossip?.refused}`)),
    ...wrongClocks(status, short).map(warning),
  ];
}

/** What is said where nothing is wrong. A partition is well by the replicas that it has so far, and a cluster that grows adds more. */
export function allWell({ left }: Cluster): string {
  return left.replicas ? "All partitions have a leader. Replicas are still being added or moved." : "All partitions have a leader and all of their replicas.";
}

/** One that was never heard of is still starting. */
function silentNodes({ nodes }: Cluster, short: (id: string) => string): string[] {
  return nodes.filter((node) => !node.alive && node.silence_ms).map(({ id, http, zone }) =>
    `${short(id)}${http && ` at ${http}`}${zone && ` in ${zone}`} does not answer. Start it again. If its disk is lost, start an empty node at the same address, or remove it: pharos cluster remove ${short(id)}`);
}

/** Nodes that go by another configuration than most, or could not take the newest. */
function differences({ config_differences: groups = [] }: Cluster, short: (id: string) => string): string[] {
  if (!groups.length) return [];
  const lines = groups.map((group) =>
    `${configText(group)} ${group.hash.slice(0, 8)}${group.applied ? "" : ", could not take a newer one"}: ${group.nodes.map(short).join(" ")}`);
  return [["Configuration differs between nodes:", ...lines].join("\n")];
}

/** Nodes whose own clock is so far off that they go by the time of the others. */
function wrongClocks(status: Cluster, short: (id: string) => string): string[] {
  return status.nodes.flatMap(({ id, clock_ahead_ms: ahead }) => (ahead === null || Math.abs(ahead) <= CLOCK_OFF_MS ? []
    : [`The clock of ${short(id)} is ${Math.round(Math.abs(ahead) / 1000)} s ${ahead > 0 ? "ahead" : "behind"}: it goes by the others. Put it right.`]));
}
