import { createContext } from "preact";
import type { Cluster } from "../cluster/api";

/** Why silences cannot be changed at the moment. It is also undefined for users who may not read the cluster status. */
export const SilenceObstacle = createContext<string | undefined>(undefined);

/** An election among live nodes is no obstacle, because a change waits for it. */
export function silenceObstacle({ metadata, nodes }: Cluster): string | undefined {
  return !metadata.leader && nodes.some(({ alive }) => !alive) ? "Silences cannot be changed without a quorum. Existing ones stay in effect." : undefined;
}
