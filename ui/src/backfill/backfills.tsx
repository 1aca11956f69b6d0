/** The backfills of recording rules: their progress, and a form that starts one. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { may } from "../access/session";
import { get, remove } from "../api/client";
import { usePolled } from "../api/polled";
import { many } from "../lib/numbers";
import { shownTime } from "../lib/time";
import { Empty, Note } from "../parts/notes";
import { PageHead } from "../parts/page";
import { Pill } from "../parts/pill";
import { BackfillForm } from "./backfill_form";

const TONES = { queued: "quiet", running: "warn", done: "good", failed: "bad", canceled: "quiet" } as const;

/** Times are in Unix seconds. */
interface Job {
  id: string;
  file: string;
  mode?: "fill" | "replace" | "preview" | "repair";
  changes?: { rule: string; added: number; replaced: number; removed: number }[];
  state: keyof typeof TONES;
  createdAt: number;
  start: number;
  end: number;
  filledUntil: number;
  progress: number;
  samples: number;
  failedEvaluations: number;
  skippedEvaluations?: number;
  skipped?: { rule: string; start: number; end: number; reason: string }[];
  ruleError?: string | null;
  error?: string | null;
}

export function Backfills({ views }: { views: ComponentChildren }) {
  const polled = usePolled(() => get<Job[]>("rules/backfills").then(({ data }) => data.toSorted((a, b) => b.createdAt - a.createdAt)));
  return <>
    <PageHead title="Backfills" polled={polled}>{views}</PageHead>
    {may("admin") && <BackfillForm onStarted={polled.refresh} />}
    {polled.data?.map((job) => <JobCard key={job.id} job={job} onChanged={polled.refresh} />)}
    {polled.data?.length === 0 && !polled.error && <Empty title="No backfills">A backfill computes the past results of recording rules.</Empty>}
  </>;
}

function JobCard({ job, onChanged }: { job: Job; onChanged: () => void }) {
  const [error, setError] = useState<string>();
  const cancel = () => remove(`rules/backfills/${job.id}`).then(onChanged, (reason: Error) => setError(reason.message));
  const skipped = job.skippedEvaluations ?? 0;
  const failed = job.failedEvaluations - skipped;
  return <section class="card" aria-label={`Backfill ${job.id}`}>
    <div class="card-head">
      <Pill tone={TONES[job.state]}>{job.state}</Pill> <h2>{job.mode === "repair" ? "All recording rules" : job.file || "(no name)"}</h2>
      {job.mode && job.mode !== "fill" && <Pill tone="quiet">{job.mode}</Pill>}
      <span class="soft grow">{shownTime(job.start)} to {shownTime(job.end)}, ID <span class="mono">{job.id}</span></span>
      {may("admin") && (job.state === "queued" || job.state === "running") && <button type="button" onClick={cancel}>Cancel</button>}
    </div>
    <div class="row"><progress value={job.progress} aria-label="Progress" /> {many(job.samples, "sample")} written, until {shownTime(job.filledUntil)}</div>
    {job.changes?.map(({ rule, added, replaced, removed }, at) => <div class="row" key={at}>
      <span class="mono">{rule || "Other rules"}</span> {many(added, "sample")} {job.mode === "preview" && "would be "}added, {replaced} replaced and {removed} removed
    </div>)}
    {job.ruleError && (failed > 0 || skipped === 0) && <Note kind="warning">{failed > 0 && `${many(failed, "evaluation")} failed: `}{job.ruleError}</Note>}
    {job.skipped?.map(({ rule, start, end, reason }, at) => <Note key={at} kind="warning">
      Skipped {rule || "other rules at times"} from {shownTime(start)} to {shownTime(end)}: {reason}.
    </Note>)}
    {(error ?? job.error) && <Note kind="error">{error ?? job.error}</Note>}
  </section>;
}
