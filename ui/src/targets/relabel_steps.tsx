/** Shows the effect of each relabelling rule of a job on a target. */
import { useEffect, useState } from "preact/hooks";
import { get } from "../api/client";
import type { Labels } from "../lib/series";
import { Note } from "../parts/notes";
import { Pill } from "../parts/pill";

interface Step {
  rule: Record<string, unknown>;
  output: Labels;
  keep: boolean;
}

type Steps = { steps: Step[] } | { error: string };

/** Returns the labels that a step added or changed, and those that it removed. */
export function changes(before: Labels, after: Labels): { set: Labels; removed: string[] } {
  return {
    set: Object.fromEntries(Object.entries(after).filter(([name, value]) => before[name] !== value)),
    removed: Object.keys(before).filter((name) => !(name in after)),
  };
}

export function RelabelSteps({ job, labels }: { job: string; labels: Labels }) {
  const [answer, setAnswer] = useState<Steps>();
  const text = JSON.stringify(labels);
  useEffect(() => {
    const stop = new AbortController();
    get<{ steps: Step[] }>("targets/relabel_steps", { scrapePool: job, labels: text }, stop.signal)
      .then(({ data }) => setAnswer(data), (error: Error) => stop.signal.aborted || setAnswer({ error: error.message }));
    return () => stop.abort();
  }, [job, text]);
  if (!answer) return <p class="soft">Loading…</p>;
  if ("error" in answer) return <Note kind="error">{answer.error}</Note>;
  if (!answer.steps.length) return <p class="soft">The job has no relabel_configs.</p>;
  return <ol class="steps">{answer.steps.map((step, index) =>
    <StepItem key={index} step={step} before={index ? answer.steps[index - 1] : { output: labels, keep: true }} />)}</ol>;
}

function StepItem({ step, before }: { step: Step; before: Pick<Step, "output" | "keep"> | undefined }) {
  const { set, removed } = changes(before?.output ?? {}, step.output);
  const rule = Object.entries(step.rule).map(([name, value]) => `${name}: ${typeof value === "string" ? value : JSON.stringify(value)}`).join(", ");
  return <li>
    <code>{rule}</code>
    <div>{!step.keep
      ? <Pill tone="quiet">{before?.keep ? "drops the target" : "already dropped"}</Pill>
      : <>
        {Object.entries(set).map(([name, value]) => <span key={name} class="label mono set">+ {name}="{value}"</span>)}
        {removed.map((name) => <span key={name} class="label mono removed">− {name}</span>)}
        {!removed.length && !Object.keys(set).length && <span class="soft">no change</span>}
      </>}</div>
  </li>;
}
