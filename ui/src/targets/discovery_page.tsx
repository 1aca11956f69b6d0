/** The service discovery page: discovered targets, their labels after relabelling, and dropped targets. */
import { useState } from "preact/hooks";
import { may } from "../access/session";
import { usePolled } from "../api/polled";
import { parseFilter } from "../lib/filter";
import { atLeast, many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { useSetting } from "../lib/setting";
import { Fold } from "../parts/fold";
import { useFirst } from "../parts/more";
import { Empty, Note, Unknown, Warnings } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { Pill } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import { targets, type Targets } from "./api";
import { RelabelSteps } from "./relabel_steps";

interface Found {
  discovered: Labels;
  /** Undefined if relabelling dropped the target. */
  labels?: Labels;
}

interface Job {
  name: string;
  /** The filters of the page remove some of these, but do not change the counts. */
  found: Found[];
  active: number;
  listedDropped: number;
  /** May exceed the number of listed targets if `keep_dropped_targets` is set. */
  dropped: number;
}

const JOBS = 20;
const ROWS = 20;
/** Jobs with more targets than this start collapsed. */
const OPEN_MAX = 10;
const EVERY_MS = 10_000;

function jobsOf({ activeTargets, droppedTargets, droppedTargetCounts = {} }: Targets): Job[] {
  const jobs = new Map<string, Job>(Object.entries(droppedTargetCounts).map(([name, dropped]) => [name, { name, dropped, active: 0, listedDropped: 0, found: [] }]));
  const add = (name: string, found: Found) => {
    const job = jobs.get(name) ?? { name, dropped: 0, active: 0, listedDropped: 0, found: [] };
    jobs.set(name, job);
    job.found.push(found);
    job[found.labels ? "active" : "listedDropped"]++;
  };
  activeTargets.forEach((target) => add(target.scrapePool, { discovered: target.discoveredLabels, labels: target.labels }));
  droppedTargets.forEach((target) => add(target.scrapePool, { discovered: target.discoveredLabels }));
  return [...jobs.values()].sort((a, b) => a.name.localeCompare(b.name));
}

export function DiscoveryPage() {
  const polled = usePolled(() => targets("any"), EVERY_MS);
  const [filter, setFilter] = useSetting("filter");
  const [dropped, setDropped] = useSetting("dropped");
  const wanted = parseFilter(filter);
  const isComplete = !polled.error && polled.data?.warnings.length === 0;
  const jobs = polled.data && jobsOf(polled.data).map((job) => ({
    ...job, found: job.found.filter((one) => (!dropped || !one.labels) && wanted.accepts({ ...one.discovered, ...one.labels }, job.name, JSON.stringify(one.discovered))),
  }));
  const shown = jobs?.filter((job) => job.found.length || (isComplete && !filter && !dropped));
  const [first, more] = useFirst(shown ?? [], JOBS);
  return <>
    <PageHead title="Discovery" polled={polled}>
      <Toggle label="dropped only" isOn={dropped === "1"} onChange={(isOn) => setDropped(isOn ? "1" : "")} />
      <Filter value={filter} onChange={setFilter} placeholder="job=node, or any text" />
    </PageHead>
    <Warnings warnings={polled.data?.warnings} />
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {first.map((job) => <JobCard key={job.name} job={job} isComplete={isComplete} isWanted={filter !== "" || dropped !== ""} />)}
    {more}
    {shown?.length === 0 && !isComplete && <Unknown what="targets" />}
    {shown?.length === 0 && isComplete && <Empty title={jobs?.length ? "No matching targets" : "No jobs"}>{!jobs?.length && "Add jobs to scrape_configs in the configuration."}</Empty>}
  </>;
}

function JobCard({ job, isComplete, isWanted }: { job: Job; isComplete: boolean; isWanted: boolean }) {
  const [shown, more] = useFirst(job.found, ROWS);
  const { active, listedDropped } = job;
  const filtered = job.found.length < active + listedDropped ? `, ${job.found.length} shown` : "";
  const summary = <><h2>{job.name}</h2> <span class="soft">{isComplete ? many(active, "target") : `${atLeast(active, false)} targets`}, {atLeast(job.dropped, isComplete)} dropped{filtered}</span></>;
  return <Fold summary={summary} isOpen={isWanted || job.found.length <= OPEN_MAX}>
    {job.found.length > 0
      ? <table class="stacked discovered">
        <thead><tr><th>Discovered</th><th>Target</th></tr></thead>
        <tbody>{shown.map((found) => <FoundRow key={JSON.stringify(found)} job={job.name} found={found} />)}</tbody>
      </table>
      : <p class="soft">Service discovery found no targets for this job.</p>}
    {more}
    {job.dropped > listedDropped && <p class="soft">Not listed: {many(job.dropped - listedDropped, "dropped target")}. See keep_dropped_targets.</p>}
  </Fold>;
}

/** Matches the labels that every target has, which are hidden by default. */
const isPlain = (name: string) => /^__(scrape_|always_|convert_|metrics_path__|scheme__)/.test(name);

function FoundRow({ job, found }: { job: string; found: Found }) {
  const [isOpen, setOpen] = useState(false);
  const visible = Object.fromEntries(Object.entries(found.discovered).filter(([name]) => isOpen || !isPlain(name)));
  return <tr>
    <td>
      <LabelBoxes labels={visible} />
      {may("operator") && <div><button type="button" class="plain" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>{isOpen ? "Hide relabelling steps" : "Show relabelling steps"}</button></div>}
      {isOpen && <RelabelSteps job={job} labels={found.discovered} />}
    </td>
    <td data-head="Target">{found.labels ? <LabelBoxes labels={found.labels} /> : <Pill tone="quiet">dropped</Pill>}</td>
  </tr>;
}
