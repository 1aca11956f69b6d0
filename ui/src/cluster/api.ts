/** The cluster status, as returned by `/api/v1/status/cluster`. */
import { get } from "../api/client";

export type PartitionState = "ok" | "degraded" | "no_leader" | "lost";

export interface Config {
  source: "file" | "document";
  version?: number;
  hash: string;
  applied: boolean;
}

export interface Node {
  id: string;
  state: string;
  zone: string;
  peer: string;
  http: string;
  /** Not from this API: the host name of a single node, which has no addresses. */
  host?: string | undefined;
  alive: boolean;
  silence_ms: number | null;
  leaders: number;
  replicas: number;
  coming: number;
  clock_ahead_ms: number | null;
  /** Set while the node's disk is full or cannot be written. */
  disk_error?: string | null;
  disk_slow?: boolean;
  /** The latency of the slowest recent write to the WAL. */
  disk_latency_ms?: number;
  /** Other nodes report that their links to this one are slow or lossy. */
  network_slow?: boolean;
  /** The node did not respond to the request for its status. */
  unresponsive?: boolean;
  starting?: boolean;
  stopping?: boolean;
  /** The time that is left of the node's permission to stop. */
  stop_lease_ms?: number;
  replicas_catching_up?: number;
  replicas_stalled?: number;
  replicas_damaged?: number;
  /** What the parts of the node report, by their source and each as the predicate of a sentence. */
  problems?: Record<string, string[] | undefined>;
  /** Set while the node cannot reach the object store. */
  certificate_error?: string | null;
  object_store_error?: string | null;
  config?: Config | null;
  gossip?: { heard_ms: number | null; refused?: string | null; version?: string; config?: string; load?: { cpu: number; samples: number; series: number; free_bytes?: number; memory?: { resident_bytes: number; limit_bytes: number } } };
}

export interface Partition {
  partition: number;
  state: PartitionState;
  replicas: { node: string; lag: number | null }[];
  leader: string | null;
  move: { add?: { node: string; lag: number | null } | null; remove?: string | null } | null;
}

export interface Drain {
  node: string;
  done: boolean;
  leaders_left: number;
  replicas_left: number;
  moving: number;
  votes_in_metadata: boolean;
}

/** How samples from a time on are assigned to partitions. */
export interface Era {
  from_ms: number;
  partitions: number;
  /** The targets that are spread over all partitions, by tenant. */
  spread?: Record<string, { job: string; instance?: string }[]>;
}

export interface Cluster {
  cluster: { id: string; name?: string } | null;
  /** The ID of the node that responded. */
  node?: string;
  revision: number;
  metadata: { leader: string | null; voters: string[] };
  nodes: Node[];
  nodes_removed: number;
  partitions: Partition[];
  drains: Drain[];
  left: { replicas: number; leaders: number };
  eras?: Era[];
  next_era?: { era: Era } | null;
  recommended_partitions?: number | null;
  retention_problems?: string[];
  input_problems?: string[];
  /** What happens to the replicas of the nodes that are down. */
  repairs?: { message: string }[];
  /** The zones whose loss would cost a quorum. */
  critical_zones?: { zone: string }[];
  config_differences?: (Config & { nodes: string[] })[];
}

let ownHost: string | undefined;

export async function cluster(): Promise<Cluster> {
  const { data } = await get<Cluster>("status/cluster");
  const own = data.nodes.find(({ id, peer }) => id === data.node && !peer);
  if (own) own.host = ownHost ??= await get<{ hostname: string }>("status/runtimeinfo").then((answer) => answer.data.hostname, () => undefined);
  return data;
}
