/** Shows the progress of drains and replica moves. */
import { many } from "../lib/numbers";
import type { Cluster, Drain, Partition } from "./api";

interface Properties {
  status: Cluster;
  nameOf: (id: string) => string;
}

export function UnderWay({ status, nameOf }: Properties) {
  const moving = status.partitions.filter((partition) => partition.move);
  const { replicas, leaders } = status.left;
  return <>
    {status.drains.map((drain) => <DrainLine key={drain.node} drain={drain} held={status.partitions.length} nameOf={nameOf} />)}
    {moving.length > 0 && <Moves moving={moving} nameOf={nameOf} />}
    <p class="soft">{!status.metadata.leader ? "Nothing can move until the metadata group has a leader." : replicas || leaders
      ? `${many(replicas, "replica")} and ${many(leaders, "leader")} still have to move. The cluster rebalances automatically.`
      : "No replicas or leaders need to move."}</p>
  </>;
}

function DrainLine({ drain, held, nameOf }: { drain: Drain; held: number; nameOf: (id: string) => string }) {
  const text = drain.done ? "complete: the node can be stopped and removed"
    : `${many(drain.leaders_left, "leader")} and ${many(drain.replicas_left, "replica")} left, ${drain.moving} moving${drain.votes_in_metadata ? ", still a voter in the metadata group" : ""}`;
  return <div class="row drain">
    <span>Drain of <span class="mono">{nameOf(drain.node)}</span></span>
    <progress max={held} value={held - drain.replicas_left} aria-label={`Drain of ${nameOf(drain.node)}`} />
    <span>{text}</span>
  </div>;
}

function Moves({ moving, nameOf }: { moving: Partition[]; nameOf: (id: string) => string }) {
  const lagText = (lag: number | null) => (lag === null ? "unknown" : many(lag, "entry", "entries"));
  return <table>
    <thead><tr><th>Partition</th><th>Adding</th><th>Lag</th><th>Removing</th></tr></thead>
    <tbody>{moving.map(({ partition, move }) => <tr key={partition}>
      <td>{partition}</td>
      <td class="mono">{move?.add ? nameOf(move.add.node) : "–"}</td>
      <td>{move?.add ? lagText(move.add.lag) : "–"}</td>
      <td class="mono">{move?.remove ? nameOf(move.remove) : "–"}</td>
    </tr>)}</tbody>
  </table>;
}
