/** The senders that `source_label` names, with those that are late first. */
import { get } from "../api/client";
import { usePolled } from "../api/polled";
import type { Labels } from "../lib/series";
import { ago } from "../lib/time";
import { useFirst } from "../parts/more";
import { Note, Warnings } from "../parts/notes";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";

interface Source {
  name: string;
  state: "late" | "catching_up" | "current";
  newestSample: string;
}

interface Listed {
  /** Empty if the tenant has no `source_label`. */
  label: string;
  sources: Source[];
  unrepairedFrom: string | null;
}

const TONES: Record<Source["state"], Tone> = { late: "bad", catching_up: "warn", current: "good" };
const ORDER = Object.keys(TONES);
const ROWS = 100;
/** A longer list starts collapsed if all sources are current. */
const OPEN_MAX = 10;

export function Sources({ isUnhealthyOnly, accepts }: { isUnhealthyOnly: boolean; accepts: (labels: Labels) => boolean }) {
  const polled = usePolled(() => get<Listed>("sources"));
  const { label = "", sources = [], unrepairedFrom = null } = polled.data?.data ?? {};
  const wanted = sources.filter(({ name, state }) => (!isUnhealthyOnly || state !== "current") && accepts({ [label]: name }));
  const [shown, more] = useFirst(wanted.toSorted((a, b) => ORDER.indexOf(a.state) - ORDER.indexOf(b.state)), ROWS);
  const current = sources.filter(({ state }) => state === "current").length;
  if (!wanted.length) return null;
  return <details class="card fold" open={current < sources.length || wanted.length <= OPEN_MAX}>
    <summary><h2>Sources</h2> <span class={current < sources.length ? "some-down" : "soft"}>{current} of {sources.length} current</span></summary>
    {polled.error && <Note kind="error">This list is outdated: {polled.error}</Note>}
    <Warnings warnings={polled.data?.warnings} />
    {unrepairedFrom && <Note kind="info">Samples have arrived late. Series that were recorded since {ago(unrepairedFrom)} have yet to be repaired.</Note>}
    <table class="stacked targets">
      <thead><tr><th>Sender</th><th>State</th><th class="value">Newest sample</th></tr></thead>
      <tbody>{shown.map(({ name, state, newestSample }) => <tr key={name}>
        <td><LabelBoxes labels={{ [label]: name }} /></td>
        <td><Pill tone={TONES[state]}>{state.replace("_", " ")}</Pill></td>
        <td class="value">{ago(newestSample)}</td>
      </tr>)}</tbody>
    </table>
    {more}
  </details>;
}
