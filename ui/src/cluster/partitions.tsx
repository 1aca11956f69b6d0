import type { Partition, PartitionState } from "./api";

const STATES: Record<PartitionState, [shape: string, meaning: string]> = {
  ok: ["●", "all replicas are up and in sync"],
  degraded: ["▲", "available, but a replica is down or lagging"],
  no_leader: ["✖", "rejects writes until a leader is elected"],
  lost: ["■", "a quorum of its replicas was removed by force: run pharos cluster restart-partitions"],
};

const stateName = (state: PartitionState) => state.replace("_", " ");

interface Properties {
  /** The IDs of nodes that are down. */
  silent: string[];
  nameOf: (id: string) => string;
}

export function Partitions({ partitions, ...of }: Properties & { partitions: Partition[] }) {
  const states = Object.entries(STATES) as [PartitionState, [string, string]][];
  return <>
    <ul class="partition-legend soft">{states.map(([state, [shape, meaning]]) =>
      <li key={state}><span class={`state-${state}`} aria-hidden="true">{shape}</span> {stateName(state)}: {meaning}</li>)}
      <li>★ leader, −8 lags by 8 entries, ✖ down</li></ul>
    <ul class="partitions">{partitions.map((partition) => <PartitionBox key={partition.partition} partition={partition} {...of} />)}</ul>
  </>;
}

function PartitionBox({ partition, silent, nameOf }: Properties & { partition: Partition }) {
  const [shape, meaning] = STATES[partition.state];
  const { add } = partition.move ?? {};
  return <li class={`partition state-${partition.state}`} title={`partition ${partition.partition}: ${meaning}`}>
    <b>{partition.partition}</b> <span class="shape" aria-hidden="true">{shape}</span><span class="hidden">{stateName(partition.state)}</span>
    {partition.replicas.map(({ node, lag }) => {
      const leads = node === partition.leader;
      const isSilent = silent.includes(node);
      const role = isSilent ? "is down" : leads ? "is the leader" : lag === null ? "has an unknown lag" : lag ? `lags by ${lag}` : "is in sync";
      return <div key={node} class={leads ? "leader" : ""} title={`${node} ${role}`}>
        {nameOf(node)}{isSilent ? " ✖" : leads ? " ★" : lag === null ? " ?" : lag ? ` −${lag}` : ""}<span class="hidden"> {role}</span>
      </div>;
    })}
    {add && <div>+ {nameOf(add.node)}</div>}
  </li>;
}
