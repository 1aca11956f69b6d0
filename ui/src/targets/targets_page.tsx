/** The targets page: targets by job, with those that are down first, their error and a suggested fix. */
import { useState } from "preact/hooks";
import { may } from "../access/session";
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import { useNodeNames } from "../cluster/names";
import { formatElapsed } from "../lib/duration";
import { parseFilter } from "../lib/filter";
import { groupBy } from "../lib/groups";
import { atLeast } from "../lib/numbers";
import { selector } from "../lib/series";
import { useSetting } from "../lib/setting";
import { ago } from "../lib/time";
import { queryAddress } from "../parts/expression_link";
import { Fold } from "../parts/fold";
import { useFirst } from "../parts/more";
import { Empty, Note, Unknown, Warnings } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { LabelBoxes } from "../parts/series";
import { targets, type Target } from "./api";
import { HEALTH, HealthPill, ScrapeError } from "./health";
import { Sources } from "./sources";

const ORDER = Object.keys(HEALTH);
const JOBS = 20;
const ROWS = 20;
/** Jobs with more targets than this start collapsed if all targets are up. */
const OPEN_MAX = 10;

function byJob(all: Target[]): [job: string, targets: Target[]][] {
  const failing = (members: Target[]) => members.some((target) => target.health === "down");
  return [...groupBy(all, (target) => target.scrapePool)]
    .map(([job, members]): [string, Target[]] => [job, members.toSorted((a, b) => ORDER.indexOf(a.health) - ORDER.indexOf(b.health))])
    .sort(([a, first], [b, second]) => Number(failing(second)) - Number(failing(first)) || a.localeCompare(b));
}

export function TargetsPage() {
  const polled = usePolled(() => targets("active"));
  const [filter, setFilter] = useSetting("filter");
  const [failing, setFailing] = useSetting("failing");
  const [job, setJob] = useSetting("job");
  const nameOf = useNodeNames();
  const wanted = parseFilter(filter);
  const isComplete = !polled.error && polled.data?.warnings.length === 0;
  const all = polled.data?.activeTargets ?? [];
  const down = all.filter((target) => target.health !== "up").length;
  const ofJobs = groupBy(all, (target) => target.scrapePool);
  const jobs = [...ofJobs.keys()].sort();
  const shown = all.filter((target) => (!failing || target.health !== "up") && (!job || target.scrapePool === job)
    && wanted.accepts(target.labels, target.scrapeUrl, target.scrapePool, target.scrapeNode, nameOf(target.scrapeNode ?? "")));
  const [shownJobs, more] = useFirst(byJob(shown), JOBS);
  return <>
    <PageHead title="Targets" polled={polled}>
      <Toggle label={`unhealthy only (${atLeast(down, isComplete)})`} isOn={failing === "1"} onChange={(isOn) => setFailing(isOn ? "1" : "")} />
      {jobs.length > 1 && <select aria-label="Job" value={job} onChange={(event) => setJob(event.currentTarget.value)}>
        <option value="">All jobs</option>
        {jobs.map((name) => <option key={name}>{name}</option>)}
      </select>}
      <Filter value={filter} onChange={setFilter} placeholder="job=node, or any text" />
    </PageHead>
    <Warnings warnings={polled.data?.warnings} />
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {!job && <Sources isUnhealthyOnly={failing === "1"} accepts={wanted.accepts} />}
    {shownJobs.map(([name, members]) => <Job key={name} name={name} members={members} all={ofJobs.get(name) ?? []} isWanted={job !== "" || filter !== ""} />)}
    {more}
    {polled.data && !shown.length && (!isComplete ? <Unknown what="targets" /> : all.length
      ? <Empty title="No matching targets" />
      : <Empty title="No targets">Add targets to scrape_configs in the configuration. The <a href="service-discovery">Discovery</a> page shows targets that relabelling dropped.</Empty>)}
  </>;
}

/** `members` are those of `all` targets of the job that pass the filters. */
function Job({ name, members, all, isWanted }: { name: string; members: Target[]; all: Target[]; isWanted: boolean }) {
  const [shown, more] = useFirst(members, ROWS);
  const up = all.filter((target) => target.health === "up").length;
  const summary = <><h2>{name}</h2> <span class={up < all.length ? "some-down" : "soft"}>{up} of {all.length} up{members.length < all.length && `, ${members.length} shown`}</span></>;
  return <Fold summary={summary} isOpen={isWanted || up < all.length || members.length <= OPEN_MAX}>
    <table class="stacked targets">
      <thead><tr><th>Address</th><th>State</th><th>Labels</th><th class="value">Last scrape</th></tr></thead>
      <tbody>{shown.map((target) => <TargetRow key={`${target.scrapeUrl} ${JSON.stringify(target.labels)}`} target={target} />)}</tbody>
    </table>
    {may("operator") && <JobConfig job={name} />}
    {more}
  </Fold>;
}

/** Shows the scrape configuration of a job. It is fetched when the user expands it. */
function JobConfig({ job }: { job: string }) {
  const [text, setText] = useState<string>();
  const open = () => get<{ yaml: string }>("scrape_pools/config", { scrapePool: job }).then(({ data }) => setText(data.yaml), (error: Error) => setText(error.message));
  return <details class="job-config" onToggle={(event) => event.currentTarget.open && open()}>
    <summary class="soft">Configuration</summary>
    <pre>{text ?? "Loading…"}</pre>
  </details>;
}

function TargetRow({ target }: { target: Target }) {
  const nameOf = useNodeNames();
  const { job = "", instance = "" } = target.labels;
  return <tr>
    <td>
      <a class="mono" href={target.globalUrl} target="_blank" rel="noreferrer">{target.scrapeUrl}</a>
      {target.scrapeNode && <div class="soft">scraped by node <a class="mono" href={may("operator") ? "cluster" : undefined} title={target.scrapeNode}>{nameOf(target.scrapeNode)}</a></div>}
      <ScrapeError target={target} />
    </td>
    <td><HealthPill target={target} /></td>
    <td><LabelBoxes labels={target.labels} /></td>
    <td class="value">
      {ago(target.lastScrape)}<span class="soft">, took {formatElapsed(target.lastScrapeDuration)}</span>
      <div class="soft">every {target.scrapeInterval}, timeout {target.scrapeTimeout}</div>
      <a href={queryAddress({ expr: selector({ job, instance }), tab: "table" })}>series</a>{", "}
      <a href={`service-discovery?${new URLSearchParams({ filter: `${target.scrapePool} ${target.discoveredLabels.__address__ ?? ""}` })}`}>discovered labels</a>
    </td>
  </tr>;
}
