/** The cluster page: problems, nodes, replica moves and partitions. */
import { usePolled } from "../api/polled";
import { many } from "../lib/numbers";
import { linkTo } from "../manual/names";
import { Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { cluster, type Cluster } from "./api";
import { Growth } from "./growth";
import { nodeNames } from "./names";
import { Nodes } from "./nodes";
import { Partitions } from "./partitions";
import { allWell, problems } from "./problems";
import { UnderWay } from "./under_way";

const EVERY_MS = 2000;

export function ClusterPage() {
  const polled = usePolled(cluster, EVERY_MS);
  return <>
    <PageHead title="Cluster" polled={polled}>{polled.data && <Headline status={polled.data} />}</PageHead>
    {polled.data && <Shown status={polled.data} />}
  </>;
}

function Headline({ status }: { status: Cluster }) {
  const { cluster: about, metadata } = status;
  const nameOf = nodeNames(status.nodes);
  return <span class="soft grow">
    {about ? <>{about.name} <span class="mono">{about.id}</span>, revision {status.revision}</> : "not bootstrapped yet"}
    , metadata {metadata.leader ? `leader ${nameOf(metadata.leader)}` : "has no leader"}
    {metadata.voters.length > 1 && <>, voters {metadata.voters.map(nameOf).join(", ")}</>}
  </span>;
}

function Shown({ status }: { status: Cluster }) {
  const found = problems(status);
  const nameOf = nodeNames(status.nodes);
  return <>
    {found.map(({ kind, text }) => <Note key={text} kind={kind}>{text}</Note>)}
    {found.length > 0 && <p>
      The manual explains <a href={linkTo("troubleshooting")}>what to do</a>, and how to <a href={`${linkTo("backup")}#disaster-recovery`}>recover if disks are lost</a>.
    </p>}
    {!found.length && <Note kind="info">{allWell(status)}</Note>}
    <section class="card">
      <h2>{many(status.nodes.length, "node")}</h2>
      <Nodes status={status} />
      {status.nodes_removed > 0 && <p class="soft">{many(status.nodes_removed, "node")} removed.</p>}
    </section>
    <Growth status={status} />
    <section class="card"><h2>Replica moves</h2><UnderWay status={status} nameOf={nameOf} /></section>
    <section class="card"><h2>{many(status.partitions.length, "partition")}</h2><Partitions partitions={status.partitions} silent={status.nodes.filter((node) => !node.alive).map((node) => node.id)} nameOf={nameOf} /></section>
  </>;
}
