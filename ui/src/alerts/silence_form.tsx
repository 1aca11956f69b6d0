/** A form that creates or edits a silence and previews the alerts that it would mute. */
import { useContext, useEffect, useRef, useState } from "preact/hooks";
import { PERSONAL } from "../access/personal";
import { session } from "../access/session";
import { alertmanager } from "../api/client";
import { many } from "../lib/numbers";
import type { Labels } from "../lib/series";
import { shownTime } from "../lib/time";
import { isUtc } from "../lib/zone";
import { Note } from "../parts/notes";
import { LabelBoxes } from "../parts/series";
import { matcherText, parseMatchers } from "./matchers";
import { editedSilence, newSilence, type Fields, type Silence } from "./silence";
import { SilenceObstacle } from "./silence_obstacle";

export interface Draft extends Fields {
  /** The ID of the silence that is being edited. */
  id?: string | undefined;
  isOpen: boolean;
}

type Preview = { alerts: Labels[] } | { error: string } | undefined;

const PREVIEW_MAX = 20;
const WAIT_MS = 300;
const LENGTHS = ["1h", "2h", "8h", "1d", "7d"];

async function muted(text: string): Promise<Preview> {
  const matchers = await parseMatchers(text);
  if (!matchers.length) return undefined;
  const filters = new URLSearchParams(matchers.map((matcher) => ["filter", matcherText(matcher)]));
  const alerts = await alertmanager<{ labels: Labels }[]>(`alerts?${filters}`);
  return { alerts: alerts.map((alert) => alert.labels) };
}

function usePreview(text: string): Preview {
  const [preview, setPreview] = useState<Preview>();
  useEffect(() => {
    let isOld = false;
    const show = (next: Preview) => {
      if (!isOld) setPreview(next);
    };
    const waiting = setTimeout(() => muted(text).then(show, (error: Error) => show({ error: error.message })), WAIT_MS);
    return () => {
      isOld = true;
      clearTimeout(waiting);
    };
  }, [text]);
  return preview;
}

/** Saves the form, and returns what to tell the user. */
async function submit(draft: Draft, typed: Fields): Promise<string> {
  const keepsMatchers = draft.id !== undefined && typed.matchers === draft.matchers;
  const fields = { ...typed, parsed: keepsMatchers ? [] : await parseMatchers(typed.matchers) };
  const current = draft.id ? await alertmanager<Silence>(`silence/${draft.id}`) : undefined;
  const now = Date.now() / 1000;
  const posted = current ? editedSilence(current, draft, fields, now) : newSilence(fields, now);
  const { silenceID } = await alertmanager<{ silenceID: string }>("silences", "POST", posted);
  if (!current) localStorage.setItem(PERSONAL.author, fields.createdBy);

  const shown = (time: string) => shownTime(Date.parse(time) / 1000);
  const replaced = current && silenceID !== current.id ? " This is a new silence, and the one that you edited has expired." : "";
  return `Silenced ${fields.start ? `from ${shown(posted.startsAt)} ` : ""}until ${shown(posted.endsAt)}.${replaced}`;
}

export function SilenceForm({ draft, onSaved }: { draft: Draft; onSaved: (message: string) => void }) {
  const [text, setText] = useState(draft.matchers);
  const [length, setLength] = useState(draft.length);
  const [start, setStart] = useState(draft.start);
  const [author, setAuthor] = useState(() => (draft.id ? draft.createdBy : session().identity?.name ?? localStorage.getItem(PERSONAL.author) ?? ""));
  const [comment, setComment] = useState(draft.comment);
  const [error, setError] = useState<string>();
  const [isSaving, setSaving] = useState(false);
  const card = useRef<HTMLDetailsElement>(null);
  const obstacle = useContext(SilenceObstacle);
  const preview = usePreview(text);
  // Changing the start of an active silence would replace it with a new one.
  const isActive = draft.id !== undefined && !draft.start;

  useEffect(() => {
    if (draft.id) card.current?.scrollIntoView({ block: "nearest" });
  }, [draft]);

  const save = async (event: Event) => {
    event.preventDefault();
    setSaving(true);
    try {
      onSaved(await submit(draft, { matchers: text, start, length, createdBy: author, comment }));
    } catch (reason) {
      setError((reason as Error).message);
      setSaving(false);
    }
  };

  return <details class="card fold" open={draft.isOpen} ref={card}>
    <summary><b>{draft.id ? "Edit silence" : "New silence"}</b></summary>
    <form class="wrapping-form" onSubmit={save}>
      <label class="full">Matchers
        <textarea class="mono" rows={2} placeholder={'alertname="Down", instance=~"a.*"'} spellcheck={false} value={text} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
      <div class="full"><PreviewList preview={preview} /></div>
      {!isActive && <label>Start ({isUtc() ? "UTC" : "local time"}, empty for now)
        <input type="datetime-local" value={start} onInput={(event) => setStart(event.currentTarget.value)} />
      </label>}
      <label>{isActive ? "Ends in" : "Duration"}
        <input type="text" required value={length} size={6} list="lengths" onInput={(event) => setLength(event.currentTarget.value)} />
      </label>
      <datalist id="lengths">{LENGTHS.map((one) => <option key={one} value={one}>{one}</option>)}</datalist>
      <label>Creator <input type="text" required placeholder="your name" value={author} size={14} onInput={(event) => setAuthor(event.currentTarget.value)} /></label>
      <label class="grow">Comment <input type="text" required placeholder="reason" value={comment} onInput={(event) => setComment(event.currentTarget.value)} /></label>
      <button type="submit" class="main" disabled={isSaving || obstacle !== undefined} title={obstacle}>{draft.id ? "Save" : "Silence"}</button>
    </form>
    {error && <Note kind="error">{error}</Note>}
  </details>;
}

function PreviewList({ preview }: { preview: Preview }) {
  if (!preview) return null;
  if ("error" in preview) return <Note kind="warning">{preview.error}</Note>;
  const { alerts } = preview;
  return <>
    <div class="soft">{alerts.length ? `Matches ${many(alerts.length, "firing alert")}:` : "Matches no firing alerts."}</div>
    {alerts.slice(0, PREVIEW_MAX).map((labels, index) => <div key={index} class="label-set"><LabelBoxes labels={labels} /></div>)}
    {alerts.length > PREVIEW_MAX && <div class="soft">and {alerts.length - PREVIEW_MAX} more</div>}
  </>;
}
