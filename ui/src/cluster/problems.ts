/** The messages at the top of the cluster page. */
import { many } from "../lib/numbers";
import type { Cluster, Config, Node } from "./api";
import { hasSlowDisk, healthProblems, ofOutage } from "./health";
import { nodeNames, shortId } from "./names";

export interface Problem {
  kind: "error" | "warning";
  text: string;
  /** Whether the problem is a symptom of nodes that are down. */
  isOfOutage?: boolean;
}

const CLOCK_OFF_MS = 5000;

export function configText(config: Config | null | undefined): string {
  if (!config) return "–";
  return config.source === "document" ? `document v${config.version}` : "local file";
}

/** Returns everything that the health banner reports, followed by details for each node. Errors come before warnings. */
export function problems(status: Cluster): Problem[] {
  const nameOf = nodeNames(status.nodes);
  const error = (text: string): Problem => ({ kind: "error", text });
  const warning = (text: string): Problem => ({ kind: "warning", text });
  const all = [
    ...healthProblems(status),
    ...(status.cluster && !status.metadata.leader ? [ofOutage(error("Members, configuration and silences cannot be changed."))] : []),
    ...(status.partitions.some(({ state }) => state === "lost") ? [error("Restart the lost partitions: pharos cluster restart-partitions")] : []),
    ...status.nodes.filter((node) => node.disk_error).map((node) => error(`Disk error on node ${nameOf(node.id)}: ${node.disk_error}`)),
    ...downNodes(status, nameOf).map(warning).map(ofOutage),
    ...(status.repairs ?? []).map(({ message }) => ofOutage(warning(`\n${message}`))),
    ...status.nodes.filter(hasSlowDisk).map((node) => warning(`Slow disk on node ${nameOf(node.id)}: recent writes took up to ${node.disk_latency_ms} ms.`)),
    ...status.nodes.filter((node) => node.alive && node.network_slow).map((node) =>
      warning(`Node ${nameOf(node.id)} has a slow or lossy network, and leads nothing until it has recovered.`)),
    ...status.nodes.filter((node) => node.alive && node.replicas_stalled).map((node) =>
      warning(`Node ${nameOf(node.id)} makes no progress in ${many(node.replicas_stalled ?? 0, "replica")}. Check its disk and its network link.`)),
    ...status.nodes.filter((node) => node.object_store_error).map((node) => warning(`Object store error on node ${nameOf(node.id)}: ${node.object_store_error}`)),
    ...status.nodes.filter((node) => node.certificate_error).map((node) => warning(`Certificate error on node ${nameOf(node.id)}: ${node.certificate_error}`)),
    ...status.nodes.filter((node) => node.alive).flatMap((node) => Object.values(node.problems ?? {}).flatMap((texts) => texts ?? []).map((text) => warning(`Node ${nameOf(node.id)} ${text}.`))),
    ...status.nodes.filter((node) => node.starting).map((node) => warning(`Node ${nameOf(node.id)} is starting.`)),
    ...status.nodes.filter((node) => node.stopping).map((node) => warning(`Node ${nameOf(node.id)} is shutting down.`)),
    ...status.nodes.filter((node) => node.stop_lease_ms).map((node) => warning(`Node ${nameOf(node.id)} has permission to stop.`)),
    ...criticalZones(status).map(warning),
    ...(status.input_problems ?? []).map(warning),
    ...differences(status, nameOf).map(warning),
    ...status.nodes.filter((node) => node.gossip?.refused).map((node) => warning(`Gossip from node ${nameOf(node.id)} is rejected: ${node.gossip?.refused}`)),
    ...wrongClocks(status, nameOf).map(warning),
  ];
  const merged = status.nodes.some((node) => !node.alive && node.silence_ms) ? withOneOutage(all) : all;
  return ["error", "warning"].flatMap((kind) => merged.filter((problem) => problem.kind === kind));
}

/** Joins the symptoms of an outage into one message, which takes the place of the most severe. */
function withOneOutage(all: Problem[]): Problem[] {
  const symptoms = all.filter(({ isOfOutage }) => isOfOutage);
  const text = symptoms.map((symptom) => symptom.text).join(" ");
  return all.flatMap((problem) => (problem === symptoms[0] ? [{ kind: problem.kind, text }] : problem.isOfOutage ? [] : [problem]));
}

/** The message for a cluster without problems. A partition's state only covers its current replicas, and a growing cluster adds more. */
export function allWell({ left }: Cluster): string {
  return left.replicas ? "All partitions have a leader. Replicas are still being added or moved." : "All partitions have a leader and all of their replicas.";
}

/** A cluster in a single zone is not meant to survive its loss. */
function criticalZones({ nodes, critical_zones = [] }: Cluster): string[] {
  const zones = new Set(nodes.filter(({ zone, state }) => zone && state !== "query").map(({ zone }) => zone));
  return zones.size > 1 ? critical_zones.map(({ zone }) => `Losing zone ${zone} would cost a quorum.`) : [];
}

/** Each text starts a line of the message about the outage. Skips nodes that have never been in contact, because they are still starting. */
function downNodes(status: Cluster, nameOf: (id: string) => string): string[] {
  const down = status.nodes.filter((node) => !node.alive && node.silence_ms);
  const silent = ({ id, zone }: Node) => `\nNode ${nameOf(id)}${zone && ` in zone ${zone}`} is not responding. Restart it.`;
  if (status.metadata.leader || !down.length) return down.map((node) => `${silent(node)} If its disk is lost, ${lostDiskAdvice(status, node.id)}`);
  return [...down.map(silent), "\nIf too many disks are lost for a quorum, stop all nodes and run this on one of them: pharos cluster recover"];
}

/** A node can only be replaced while its Raft groups have a quorum without it. */
function lostDiskAdvice({ nodes, partitions }: Cluster, id: string): string {
  const name = shortId(nodes, id);
  const isNeeded = partitions.some(({ state, replicas }) => (state === "no_leader" || state === "lost") && replicas.some(({ node }) => node === id));
  return isNeeded ? `run pharos cluster remove --force ${name}, and then pharos cluster restart-partitions`
    : `start an empty node at the same address, or remove it: pharos cluster remove ${name}`;
}

/** Groups the nodes by configuration if they differ, and marks those that failed to load the newest one. */
function differences({ config_differences: groups = [] }: Cluster, nameOf: (id: string) => string): string[] {
  if (!groups.length) return [];
  const lines = groups.map((group) =>
    `${configText(group)} ${group.hash.slice(0, 8)}${group.applied ? "" : ", failed to load a newer version"}: ${group.nodes.map(nameOf).join(", ")}`);
  return [["Configuration differs between nodes:", ...lines].join("\n")];
}

/** Reports nodes whose clock is so far off that they use the cluster's agreed time instead. */
function wrongClocks(status: Cluster, nameOf: (id: string) => string): string[] {
  return status.nodes.flatMap(({ id, clock_ahead_ms: ahead }) => (ahead === null || Math.abs(ahead) <= CLOCK_OFF_MS ? []
    : [`The clock of node ${nameOf(id)} is ${Math.round(Math.abs(ahead) / 1000)} s ${ahead > 0 ? "ahead" : "behind"}. The node uses the time of the other nodes until you correct it.`]));
}
