/** A timeline with one lane for each alert, receiver or silence. A lane expands to its members or to its exact times. */
import { useState } from "preact/hooks";
import type { Span } from "../chart/gestures";
import { commonLabels, distinctLabels } from "../chart/legend";
import { formatDuration } from "../lib/duration";
import { count, many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { shownTime } from "../lib/time";
import { useFirst } from "../parts/more";
import { LabelBoxes } from "../parts/series";
import { KINDS, placed, type Lane, type Mark } from "./lanes";
import { useSelection } from "./selection";

const LANES = 20;
const LISTED_MAX = 100;
const TICKS = [0, 0.25, 0.5, 0.75, 1];
/** In a shorter span, the ticks show seconds instead of the date. */
const SHORT_SPAN = 600;

const percent = (share: number) => `${share * 100}%`;

export function Timeline({ title, lanes, span, onSpan }: { title: string; lanes: Lane[]; span: Span; onSpan: (span: Span) => void }) {
  const { selected: [from, to] = [0, 0], handlers } = useSelection(span, onSpan);
  const kinds = KINDS.filter((kind) => lanes.some(({ marks }) => marks.some((mark) => mark.kind === kind)));
  const common = commonLabels(lanes.map(({ labels = {} }) => labels));
  const length = span.end - span.start;
  const tick = (share: number) => shownTime(span.start + share * length).slice(...(length < SHORT_SPAN ? [11] : [5, 16]));
  if (!lanes.length) return null;
  return <section class="card lanes" style={{ "--from": percent(from), "--width": percent(to - from) }} {...handlers}>
    <div class="card-head">
      <h2>{title}</h2><span class="grow"><LabelBoxes labels={common} /></span>
      {kinds.map((kind) => <span key={kind} class="soft"><span class="swatch" data-kind={kind} /> {kind}</span>)}
    </div>
    <div class="lane"><div class="ticks soft">{TICKS.map((share) => <span key={share}>{tick(share)}</span>)}</div></div>
    <Lanes {...{ lanes, common, span }} />
    <p class="soft hints">Drag to zoom in. Click a lane for details.</p>
  </section>;
}

function Lanes({ lanes, common, span }: { lanes: Lane[]; common: Labels; span: Span }) {
  const [shown, more] = useFirst(lanes, LANES);
  return <>{shown.map((lane) => <LaneRow key={JSON.stringify([lane.name, lane.labels])} {...{ lane, common, span }} />)}{more}</>;
}

function describe({ kind, start, end, detail }: Mark): string {
  return `${shownTime(start)} ${kind}${end > start ? ` for ${formatDuration(Math.round(end - start))}` : ""}${detail ? `, ${detail}` : ""}`;
}

function LaneRow({ lane: { name, labels = {}, marks, members }, common, span }: { lane: Lane; common: Labels; span: Span }) {
  const [isOpen, setOpen] = useState(false);
  return <details onToggle={(event) => setOpen(event.currentTarget.open)}>
    <summary class="lane">
      <span class="lane-name"><b>{name}</b> {members && <span class="soft">{many(members.length, "alert")} </span>}<LabelBoxes labels={distinctLabels(labels, common)} /></span>
      <span class="track" aria-hidden="true">{placed(marks, span).map(({ mark, from, to }, index) =>
        <span key={index} data-kind={mark.kind} title={describe(mark)} style={{ left: `min(${percent(from)}, 100% - 3px)`, width: percent(to - from) }} />)}</span>
    </summary>
    {isOpen && members && <Lanes lanes={members} common={labels} span={span} />}
    {isOpen && !members && <ul class="plain-list">
      {marks.toSorted((a, b) => b.start - a.start).slice(0, LISTED_MAX).map((mark, index) => <li key={index}><span class="swatch" data-kind={mark.kind} /> {describe(mark)}</li>)}
      {marks.length > LISTED_MAX && <li class="soft">and {count(marks.length - LISTED_MAX)} earlier</li>}
    </ul>}
  </details>;
}
