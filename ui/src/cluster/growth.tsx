/** Shows the changes of the partitions, the progress of the next one, and whether the cluster should grow. */
import { many } from "../lib/numbers";
import { shownTime } from "../lib/time";
import { Note } from "../parts/notes";
import type { Cluster, Era } from "./api";

const REPLICAS_MAX = 3;

export function Growth({ status }: { status: Cluster }) {
  const { eras = [], next_era: next, recommended_partitions: recommended } = status;
  if (!eras.length && !next && !recommended) return null;
  return <section class="card">
    <h2>Growth</h2>
    {recommended && !next && <Note kind="info">
      There are too few partitions to balance the nodes. To add more, run <code>pharos cluster grow --partitions={recommended}</code>.
    </Note>}
    {next && <Preparation status={status} />}
    {(eras.length > 0 || next) && <table>
      <thead><tr><th>Samples from</th><th>State</th><th>Partitions</th><th>Spread targets</th></tr></thead>
      <tbody>
        {next && <Row era={next.era} state="being prepared" />}
        {eras.map((era, at) => <Row key={at} era={era} state={stateOf(era, eras[at + 1])} />).toReversed()}
      </tbody>
    </table>}
  </section>;
}

function stateOf(era: Era, later: Era | undefined): string {
  if (later?.from_ms === era.from_ms) return "cancelled";
  if (era.from_ms > Date.now()) return "scheduled";
  return later && later.from_ms <= Date.now() ? "ended" : "current";
}

function Preparation({ status }: { status: Cluster }) {
  const each = Math.min(REPLICAS_MAX, status.nodes.filter(({ state }) => state === "active").length);
  const wanted = each * status.partitions.length;
  const missing = status.partitions.reduce((sum, { replicas }) => sum + Math.max(0, each - replicas.length), 0);
  return <div class="row drain">
    <span>Preparation</span>
    <progress max={wanted} value={wanted - missing} aria-label="Preparation of the change" />
    <span>{missing ? `${many(missing, "replica")} to create` : "waiting for all partitions and the state backup"}</span>
  </div>;
}

function Row({ era, state }: { era: Era; state: string }) {
  const targets = Object.entries(era.spread ?? {})
    .flatMap(([tenant, all]) => all.map(({ job, instance }) => `${tenant}: ${job}${instance ? ` at ${instance}` : ""}`));
  return <tr><td>{shownTime(era.from_ms / 1000)}</td><td>{state}</td><td>{era.partitions}</td><td>{targets.join(", ") || "–"}</td></tr>;
}
