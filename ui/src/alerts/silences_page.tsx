/** The silences page: existing silences and a form for new ones. */
import { useEffect, useState } from "preact/hooks";
import { may } from "../access/session";
import { alertmanager } from "../api/client";
import { usePolled } from "../api/polled";
import { useSetting } from "../lib/setting";
import { ago, shownTime, until } from "../lib/time";
import { Empty, Note } from "../parts/notes";
import { PageHead, Toggle } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { matcherText, type Matcher } from "./matchers";
import { NEW_SCHEDULE, scheduleOf } from "./schedule";
import { SilenceForm, type Draft } from "./silence_form";

type State = "active" | "pending" | "expired";

interface Silence {
  id: string;
  matchers: Matcher[];
  createdBy: string;
  comment: string;
  startsAt: string;
  endsAt: string;
  status: { state: State };
}

const TONES: Record<State, Tone> = { active: "good", pending: "warn", expired: "quiet" };
const ORDER: State[] = ["active", "pending", "expired"];

/** Sorts by state, then by end time. */
const inOrder = (all: Silence[]) =>
  all.toSorted((a, b) => ORDER.indexOf(a.status.state) - ORDER.indexOf(b.status.state) || Date.parse(a.endsAt) - Date.parse(b.endsAt));

export function SilencesPage() {
  const polled = usePolled(() => alertmanager<Silence[]>("silences").then(inOrder));
  const [expired, setExpired] = useSetting("expired");
  // Links from alerts and notifications prefill the matchers through the `filter` parameter.
  const [draft, setDraft] = useState<Draft & { key: number }>(() => {
    const filter = new URLSearchParams(location.search).get("filter") ?? "";
    return { ...NEW_SCHEDULE, matchers: filter, comment: "", isOpen: filter !== "", key: 0 };
  });
  const linked = location.hash.slice(1);
  const isThere = polled.data !== undefined;
  const isUnavailable = !isThere && polled.error !== undefined;
  useEffect(() => {
    if (isThere && linked) document.getElementById(linked)?.scrollIntoView();
  }, [isThere, linked]);

  const edit = (silence: Silence) => setDraft({
    id: silence.status.state === "expired" ? undefined : silence.id,
    activeSince: silence.status.state === "active" ? silence.startsAt : undefined,
    ...scheduleOf(silence, Date.now() / 1000),
    matchers: silence.matchers.map(matcherText).join(", "), comment: silence.comment, isOpen: true, key: draft.key + 1,
  });
  const shown = polled.data?.filter((silence) => expired || silence.status.state !== "expired" || silence.id === linked) ?? [];
  return <>
    <PageHead title="Silences" {...(!isUnavailable && { polled })}>
      <Toggle label="show expired" isOn={expired === "1"} onChange={(isOn) => setExpired(isOn ? "1" : "")} />
    </PageHead>
    {isUnavailable ? <Empty title="Silences require an Alertmanager">{polled.error}</Empty> : may("admin") && <SilenceForm key={draft.key} draft={draft} onSaved={polled.refresh} />}
    {isThere && !may("admin") && <Note kind="info">Creating and changing silences needs the role admin.</Note>}
    {shown.map((silence) => <SilenceCard key={silence.id} silence={silence} isLinked={silence.id === linked} onEdit={() => edit(silence)} onChanged={polled.refresh} />)}
    {polled.data && !shown.length && <Empty title="No silences">{may("admin") && "To silence an alert, click Silence next to it on the Alerts page."}</Empty>}
  </>;
}

interface CardProperties {
  silence: Silence;
  isLinked: boolean;
  onEdit: () => void;
  onChanged: () => void;
}

function SilenceCard({ silence, isLinked, onEdit, onChanged }: CardProperties) {
  const { state } = silence.status;
  const [error, setError] = useState<string>();
  const expire = () => alertmanager(`silence/${silence.id}`, "DELETE").then(onChanged, (reason: Error) => setError(reason.message));
  const when = { active: `ends ${until(silence.endsAt)}`, pending: `starts ${until(silence.startsAt)}, at ${shownTime(Date.parse(silence.startsAt) / 1000)}`, expired: `ended ${ago(silence.endsAt)}` }[state];
  return <section class={`card ${isLinked ? "linked" : ""}`} id={silence.id} aria-label={silence.matchers.map(matcherText).join(", ")}>
    <div class="card-head">
      <Pill tone={TONES[state]}>{state}</Pill>
      <span class="grow">{silence.matchers.map((matcher) => <span key={matcherText(matcher)} class="label mono">{matcherText(matcher)}</span>)}</span>
      <span class="soft" title={`${silence.startsAt} to ${silence.endsAt}`}>{when}</span>
      {may("admin") && <button type="button" onClick={onEdit}>{state === "expired" ? "Recreate" : "Edit"}</button>}
      {may("admin") && state !== "expired" && <button type="button" onClick={expire}>Expire</button>}
    </div>
    <div><span class="soft">{silence.createdBy}:</span> {silence.comment}</div>
    {error && <Note kind="error">{error}</Note>}
  </section>;
}
