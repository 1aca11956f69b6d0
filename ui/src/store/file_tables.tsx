/** Tables of data files: totals, by level and by time. */
import { useState } from "preact/hooks";
import { formatDuration } from "../lib/duration";
import { bytes, count, many, short } from "../lib/numbers";
import { shownTime } from "../lib/time";
import { levelOf, levels, stretches, totals, type Block, type Stretch } from "./files";

const ROWS = 20;

const minute = (ms: number) => shownTime(ms / 1000).slice(0, 16);

/** Returns the range from the first start to the last end, or an empty range if there are none. */
const extent = (all: Stretch[]): Stretch => [all[0]?.[0] ?? 0, all.at(-1)?.[1] ?? 0];

export function Summary({ blocks }: { blocks: Block[] }) {
  const all = totals(blocks);
  return <dl class="figures-row card">
    <div><dt>Size</dt><dd>{bytes(all.bytes)}</dd></div>
    <div><dt>Data files</dt><dd>{count(all.files)}</dd></div>
    <div><dt>Samples</dt><dd>{short(all.samples)}</dd></div>
    <div><dt>Bytes per sample</dt><dd>{all.samples ? (all.bytes / all.samples).toFixed(2) : "–"}</dd></div>
  </dl>;
}

export function Levels({ blocks }: { blocks: Block[] }) {
  const whole = extent(stretches(blocks));
  return <section class="card">
    <div class="card-head"><h2>Levels</h2> <span class="soft">Level 0 files are compacted into files that cover a day, a week and four weeks, once each period is complete.</span></div>
    <table class="stacked levels">
      <thead><tr>
        <th>Level</th><th class="value">Files</th><th class="value">Samples</th><th class="value">Size</th>
        <th><div class="ends">{minute(whole[0])} <span>{minute(whole[1])}</span></div></th>
      </tr></thead>
      <tbody>{levels(blocks).map((level) => <tr key={level.level}>
        <td data-head="Level">{level.level}</td>
        <td class="value" data-head="Files">{count(level.files)}</td>
        <td class="value" data-head="Samples">{short(level.samples)}</td>
        <td class="value" data-head="Size">{bytes(level.bytes)}</td>
        <td><Timeline covered={level.stretches} whole={whole} /></td>
      </tr>)}</tbody>
    </table>
  </section>;
}

function Timeline({ covered, whole: [startMs, endMs] }: { covered: Stretch[]; whole: Stretch }) {
  const percent = (ms: number) => `${(100 * ms) / (endMs - startMs)}%`;
  const text = (stretch: Stretch) => stretch.map(minute).join(" to ");
  return <div class="timeline" role="img" aria-label={text(extent(covered))}>
    {covered.map((one) => <span key={one[0]} title={text(one)} style={{ left: percent(one[0] - startMs), width: percent(one[1] - one[0]) }} />)}
  </div>;
}

export function Newest({ blocks }: { blocks: Block[] }) {
  const [rows, setRows] = useState(ROWS);
  const newest = blocks.toSorted((a, b) => b.maxTime - a.maxTime).slice(0, rows);
  return <section class="card">
    <div class="card-head"><h2>Data files by time</h2> <span class="soft">Each partition has its own files.</span></div>
    <table class="stacked">
      <thead><tr><th>From</th>{["Length", "Level", "Files", "Series", "Samples", "Size"].map((head) => <th key={head} class="value">{head}</th>)}</tr></thead>
      <tbody>{newest.map((block) => <tr key={block.ulid}>
        <td class="nowrap">{minute(block.minTime)}</td>
        <td class="value" data-head="Length">{formatDuration(Math.round((block.maxTime - block.minTime) / 1000))}</td>
        <td class="value" data-head="Level">{levelOf(block)}</td>
        <td class="value" data-head="Files">{count(block.stats.numFiles)}</td>
        <td class="value" data-head="Series">{count(block.stats.numSeries)}</td>
        <td class="value" data-head="Samples">{count(block.stats.numSamples)}</td>
        <td class="value" data-head="Size">{bytes(block.stats.numBytes)}</td>
      </tr>)}</tbody>
    </table>
    {blocks.length > rows && <p class="soft">Showing the newest {rows} of {many(blocks.length, "row")}. <button type="button" onClick={() => setRows(rows * 5)}>Show more</button></p>}
  </section>;
}
