/** The Kubernetes page: what became of each of the Prometheus Operator's objects, and where its targets are lost. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { parseFilter } from "../lib/filter";
import { count, many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { useFirst } from "../parts/more";
import { Empty, Note, Unknown, Warnings } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";

/** The steps at which a job can lose targets. */
const STEPS = ["namespace", "labels", "port", "relabeling"] as const;

interface Job {
  name: string;
  /** How many targets are left after each step, or null if that is unknown. */
  targets: Record<(typeof STEPS)[number], number> | null;
  explanation: string | null;
}

interface KubernetesObject {
  kind: string;
  namespace: string;
  name: string;
  tenant: string;
  state: "accepted" | "rejected" | "not_selected";
  reason: string;
  appliedGeneration: number | null;
  problems: string[];
  ignoredFields: string[];
  jobs: Job[];
}

const EVERY_MS = 10_000;
const ROWS = 100;
const TONES: Tone[] = ["bad", "warn", "quiet", "good"];

function badge({ state, problems, jobs }: KubernetesObject): [Tone, string] {
  if (state === "rejected") return ["bad", "rejected"];
  if (state === "not_selected") return ["quiet", "not selected"];
  if (problems.length) return ["bad", "accepted, failing"];
  return jobs.some((job) => job.targets?.relabeling === 0) ? ["warn", "accepted, no targets"] : ["good", "accepted"];
}

const urgency = (object: KubernetesObject) => TONES.indexOf(badge(object)[0]);

export function KubernetesPage() {
  const [namespace, setNamespace] = useSetting("namespace");
  return <Objects key={namespace} namespace={namespace} setNamespace={setNamespace} />;
}

function Objects({ namespace, setNamespace }: { namespace: string; setNamespace: (name: string) => void }) {
  const request = () => get<{ enabled: boolean; listed: boolean; objects: KubernetesObject[] }>("status/kubernetes", { namespace });
  const polled = usePolled(request, EVERY_MS, { pauseWhileHidden: true });
  const [filter, setFilter] = useSetting("filter");
  const wanted = parseFilter(filter);
  const status = polled.data?.data;
  const found = (status?.objects ?? []).filter((one) => wanted.accepts({ kind: one.kind, namespace: one.namespace, name: one.name, tenant: one.tenant, state: one.state }, one.reason));
  const [shown, more] = useFirst(found.toSorted((a, b) => urgency(a) - urgency(b)), ROWS);
  const isComplete = status?.listed && !polled.error;
  return <>
    <PageHead title="Kubernetes" polled={polled}>
      {namespace && <Toggle label={`only ${namespace}`} isOn onChange={() => setNamespace("")} />}
      <Filter value={filter} onChange={setFilter} placeholder="kind=Probe, or any text" />
    </PageHead>
    <Warnings warnings={polled.data?.warnings} />
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {found.length > 0 && <section class="card">
      <h2>{isComplete ? "" : "At least "}{many(found.length, "object")}</h2>
      <table class="stacked">
        <thead><tr><th>Object</th><th>State</th><th>Details</th></tr></thead>
        <tbody>{shown.map((one) => <Row key={`${one.kind}/${one.namespace}/${one.name}`} object={one} setNamespace={setNamespace} />)}</tbody>
      </table>
      {more}
    </section>}
    {status && !status.enabled && <Empty title="This node reads no Kubernetes objects">Set monitors.enabled in the chart, or pass --kubernetes.read-objects.</Empty>}
    {status?.enabled && !found.length && (isComplete ? <Empty title={filter || namespace ? "No matching objects" : "No objects"} /> : <Unknown what="objects" />)}
  </>;
}

function Row({ object, setNamespace }: { object: KubernetesObject; setNamespace: (name: string) => void }) {
  const [tone, state] = badge(object);
  return <tr>
    <td>
      <button type="button" class="plain" title="Show only this namespace" onClick={() => setNamespace(object.namespace)}>{object.namespace}</button>/{object.name}
      <div class="soft">{object.kind}{object.tenant && object.tenant !== "anonymous" && `, tenant ${object.tenant}`}</div>
    </td>
    <td data-head="State"><Pill tone={tone}>{state}</Pill></td>
    <td>
      {[object.reason, ...object.problems].filter(Boolean).map((text) => <div key={text}>{text}</div>)}
      {object.state === "rejected" && object.appliedGeneration !== null && <div class="soft">Generation {object.appliedGeneration} stays in effect.</div>}
      {object.jobs.map(({ name, targets, explanation }) => <div key={name}>
        <span class="soft">Targets of {name}:</span> {targets ? STEPS.map((step) => `${step}\u00A0${count(targets[step])}`).join(" → ") : "unknown"}
        {explanation && <div>{explanation}</div>}
      </div>)}
      {object.ignoredFields.length > 0 && <div class="soft">Ignored: {object.ignoredFields.join(", ")}</div>}
    </td>
  </tr>;
}
