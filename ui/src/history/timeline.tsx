/** A timeline with one lane for each alert, receiver or silence. A lane expands to list its exact times. */
import { useState } from "preact/hooks";
import type { Span } from "../chart/gestures";
import { commonLabels, distinctLabels } from "../chart/legend";
import { formatDuration } from "../lib/duration";
import { count } from "../lib/numbers";
import { shownTime } from "../lib/time";
import { LabelBoxes } from "../parts/series";
import { KINDS, placed, type Lane, type Mark } from "./lanes";

const LANES = 20;
const LISTED_MAX = 100;
const TICKS = [0, 0.25, 0.5, 0.75, 1];

export function Timeline({ title, lanes, span }: { title: string; lanes: Lane[]; span: Span }) {
  const [shown, setShown] = useState(LANES);
  const kinds = KINDS.filter((kind) => lanes.some(({ marks }) => marks.some((mark) => mark.kind === kind)));
  const common = commonLabels(lanes.map(({ labels = {} }) => labels));
  if (!lanes.length) return null;
  return <section class="card lanes">
    <div class="card-head">
      <h2>{title}</h2><span class="grow"><LabelBoxes labels={common} /></span>
      {kinds.map((kind) => <span key={kind} class="soft"><span class="swatch" data-kind={kind} /> {kind}</span>)}
    </div>
    <div class="lane"><div class="ticks soft">{TICKS.map((share) => <span key={share}>{shownTime(span.start + share * (span.end - span.start)).slice(5, 16)}</span>)}</div></div>
    {lanes.slice(0, shown).map((lane) =>
      <LaneRow key={JSON.stringify([lane.name, lane.labels])} lane={{ ...lane, labels: distinctLabels(lane.labels ?? {}, common) }} span={span} />)}
    {lanes.length > shown && <p class="soft">Showing the first {count(shown)} of {count(lanes.length)}. <button type="button" onClick={() => setShown(shown * 4)}>Show more</button></p>}
  </section>;
}

function describe({ kind, start, end, detail }: Mark): string {
  return `${shownTime(start)} ${kind}${end > start ? ` for ${formatDuration(Math.round(end - start))}` : ""}${detail ? `, ${detail}` : ""}`;
}

function LaneRow({ lane: { name, labels, marks }, span }: { lane: Lane; span: Span }) {
  const [isOpen, setOpen] = useState(false);
  return <details onToggle={(event) => setOpen(event.currentTarget.open)}>
    <summary class="lane">
      <span class="lane-name"><b>{name}</b> <LabelBoxes labels={labels} /></span>
      <span class="track" aria-hidden="true">{placed(marks, span).map(({ mark, from, to }, index) =>
        <span key={index} data-kind={mark.kind} title={describe(mark)} style={{ left: `min(${from * 100}%, 100% - 3px)`, width: `${(to - from) * 100}%` }} />)}</span>
    </summary>
    {isOpen && <ul class="plain-list">
      {marks.toSorted((a, b) => b.start - a.start).slice(0, LISTED_MAX).map((mark, index) => <li key={index}><span class="swatch" data-kind={mark.kind} /> {describe(mark)}</li>)}
      {marks.length > LISTED_MAX && <li class="soft">and {count(marks.length - LISTED_MAX)} earlier</li>}
    </ul>}
  </details>;
}
