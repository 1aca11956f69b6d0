/** Decides what the health banner shows. `problems.ts` has the detailed messages of the cluster page. */
import { RequestError } from "../api/client";
import { many } from "../lib/numbers";
import type { Cluster, Node, PartitionState } from "./api";
import type { Problem } from "./problems";

/** A full disk also delays writes, but it is reported as full. */
export const hasSlowDisk = (node: Node) => Boolean(node.disk_slow) && !node.disk_error;

export const ofOutage = (problem: Problem): Problem => ({ ...problem, isOfOutage: true });

/** Returns one sentence per condition that affects availability or stored data, most severe first. The list is empty if the cluster is healthy. */
export function healthProblems({ cluster, metadata, nodes, partitions, retention_problems = [], input_problems = [] }: Cluster): Problem[] {
  if (!cluster) return [{ kind: "warning", text: "The cluster has not been bootstrapped yet." }];
  const inState = (state: PartitionState) => partitions.filter((partition) => partition.state === state).length;
  const nodesWhere = (test: (node: Node) => unknown) => nodes.filter(test).length;
  const liveNodesWhere = (test: (node: Node) => unknown) => nodesWhere((node) => node.alive && test(node));
  const sentence = (kind: Problem["kind"], count: number, noun: string, singular: string, plural = singular): Problem[] =>
    (count ? [{ kind, text: `${many(count, noun)} ${count === 1 ? singular : plural}.` }] : []);
  return [
    ...sentence("error", inState("lost"), "partition", "has permanently lost its quorum", "have permanently lost their quorum"),
    ...sentence("error", inState("no_leader"), "partition", "has no quorum and cannot accept writes", "have no quorum and cannot accept writes").map(ofOutage),
    ...(metadata.leader ? [] : [ofOutage({ kind: "error", text: "The metadata group has no quorum." })]),
    ...sentence("error", nodesWhere((node) => node.disk_error), "node", "has a full or unwritable disk", "have a full or unwritable disk"),
    ...retention_problems.map((text): Problem => ({ kind: "warning", text })),
    ...(input_problems.length ? [{ kind: "warning", text: "Nodes have different settings, rules or targets." } as const] : []),
    ...sentence("warning", nodesWhere((node) => !node.alive), "node", "is down", "are down").map(ofOutage),
    ...sentence("warning", liveNodesWhere((node) => node.unresponsive), "node", "does not report its status", "do not report their status"),
    ...sentence("warning", nodesWhere(hasSlowDisk), "node", "has a slow disk", "have a slow disk"),
    ...sentence("warning", liveNodesWhere((node) => node.network_slow), "node", "has a slow or lossy network", "have a slow or lossy network"),
    ...sentence("warning", nodesWhere((node) => node.replicas_damaged), "node", "has damaged replicas", "have damaged replicas"),
    ...sentence("warning", liveNodesWhere((node) => node.replicas_stalled), "node", "has replicas that make no progress", "have replicas that make no progress"),
    ...sentence("warning", liveNodesWhere((node) => node.replicas_catching_up), "node", "is catching up", "are catching up"),
    ...sentence("warning", nodesWhere((node) => node.object_store_error), "node", "cannot reach the object store"),
    ...sentence("warning", nodesWhere((node) => node.certificate_error), "node", "has unusable certificate files", "have unusable certificate files"),
    ...sentence("warning", liveNodesWhere((node) => node.problems?.overload), "node", "is overloaded", "are overloaded"),
    ...sentence("warning", liveNodesWhere((node) => node.problems?.scrapes), "node", "causes failed scrapes", "cause failed scrapes"),
    ...sentence("warning", liveNodesWhere((node) => node.problems?.senders), "node", "is too small for its senders", "are too small for their senders"),
    ...sentence("warning", inState("degraded"), "partition", "is degraded", "are degraded").map(ofOutage),
  ];
}

/** Returns the banner for the result of a status request, or `undefined` if there is nothing to show. */
export function healthBanner(result: Cluster | Error): Problem | undefined {
  if (result instanceof Error) {
    // A proxy may allow a user to query but not to read the cluster status.
    const isForbidden = result instanceof RequestError && [401, 403].includes(result.status);
    return isForbidden ? undefined : { kind: "warning", text: "The cluster status cannot be loaded." };
  }
  const problems = healthProblems(result);
  return problems[0] && { kind: problems[0].kind, text: problems.map(({ text }) => text).join(" ") };
}
