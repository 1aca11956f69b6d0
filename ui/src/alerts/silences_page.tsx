/** The silences page: existing silences and a form for new ones. */
import { useContext, useEffect, useState } from "preact/hooks";
import { may } from "../access/session";
import { alertmanager } from "../api/client";
import { usePolled } from "../api/polled";
import { parseFilter } from "../lib/filter";
import { groupBy } from "../lib/groups";
import { many } from "../lib/numbers";
import { useSetting } from "../lib/setting";
import { ago, shownTime, until } from "../lib/time";
import { useFirst } from "../parts/more";
import { Empty, Note } from "../parts/notes";
import { Filter, PageHead, Toggle } from "../parts/page";
import { Pill, type Tone } from "../parts/pill";
import { LabelBoxes } from "../parts/series";
import type { Received } from "./alertmanager";
import { matcherText } from "./matchers";
import { AlertOverview, isCurrent } from "./overview";
import { NEW_SCHEDULE } from "./schedule";
import { fieldsOf, type Silence, type State } from "./silence";
import { SilenceForm, type Draft } from "./silence_form";
import { SilenceObstacle } from "./silence_obstacle";

const TONES: Record<State, Tone> = { active: "good", pending: "warn", expired: "quiet" };
const CARDS = 50;
const MUTED_ROWS = 10;
const NEW_DRAFT = { ...NEW_SCHEDULE, matchers: "", createdBy: "", comment: "", isOpen: false };
const ORDER: State[] = ["active", "pending", "expired"];

/** Sorts by state, then by end time. */
const inOrder = (all: Silence[]) =>
  all.toSorted((a, b) => ORDER.indexOf(a.status.state) - ORDER.indexOf(b.status.state) || Date.parse(a.endsAt) - Date.parse(b.endsAt));

export function SilencesPage() {
  const polled = usePolled(() => alertmanager<Silence[]>("silences").then(inOrder));
  const [expired, setExpired] = useSetting("expired");
  const [search, setSearch] = useSetting("find");
  const { alertmanager: state, refresh: refreshAlerts } = useContext(AlertOverview);
  // Links from alerts and notifications prefill the matchers through the `filter` parameter.
  const [prefilled, setPrefilled] = useSetting("filter");
  const [draft, setDraft] = useState<Draft & { key: number }>({ ...NEW_DRAFT, matchers: prefilled, isOpen: prefilled !== "", key: 0 });
  const [saved, setSaved] = useState<string>();
  const obstacle = useContext(SilenceObstacle);
  const linked = location.hash.slice(1);
  const isUnavailable = state.data?.isConfigured === false;
  const isThere = polled.data !== undefined && !isUnavailable;
  useEffect(() => {
    if (isThere && linked) document.getElementById(linked)?.scrollIntoView();
  }, [isThere, linked]);

  const edit = (silence: Silence) => setDraft({
    id: silence.status.state === "expired" ? undefined : silence.id,
    ...fieldsOf(silence, Date.now() / 1000), isOpen: true, key: draft.key + 1,
  });
  const refresh = () => {
    refreshAlerts();
    polled.refresh();
  };
  // Clears the form and the link that filled it, so that neither a second click nor a reload creates a duplicate.
  const onSaved = (message: string) => {
    setSaved(message);
    setPrefilled("");
    setDraft({ ...NEW_DRAFT, key: draft.key + 1 });
    refresh();
  };
  const mutes = groupBy(state.data?.alerts.flatMap((alert) => alert.status.silencedBy.map((id) => ({ id, alert }))) ?? [], ({ id }) => id);
  const mutedBy = ({ id }: Silence) => mutes.get(id)?.map(({ alert }) => alert) ?? [];
  const wanted = parseFilter(search);
  const isWanted = (silence: Silence) => [Object.fromEntries(silence.matchers.map(({ name, value }) => [name, value])), ...mutedBy(silence).map(({ labels }) => labels)]
    .some((labels) => wanted.accepts(labels, silence.id, silence.createdBy, silence.comment));
  const found = polled.data?.filter((silence) => silence.id === linked || ((expired || silence.status.state !== "expired") && isWanted(silence))) ?? [];
  const [first, more] = useFirst(found, CARDS);
  const shown = new Set([...first, ...found.filter(({ id }) => id === linked)]);
  return <>
    <PageHead title="Silences" {...(!isUnavailable && { polled })}>
      <Toggle label="show expired" isOn={expired === "1"} onChange={(isOn) => setExpired(isOn ? "1" : "")} />
      <Filter value={search} onChange={setSearch} placeholder="job=api, creator or comment" />
    </PageHead>
    {wanted.error && <Note kind="warning">{wanted.error}</Note>}
    {obstacle && may("admin") && <Note kind="info">{obstacle}</Note>}
    {saved && !draft.isOpen && <Note kind="info">{saved}</Note>}
    {isUnavailable ? <Empty title="Silences require an Alertmanager">{polled.error ?? "This tenant has no Alertmanager configuration."}</Empty> : may("admin") && <SilenceForm key={draft.key} draft={draft} onSaved={onSaved} />}
    {isThere && !may("admin") && <Note kind="info">Creating and changing silences needs the role admin.</Note>}
    {[...shown].map((silence) => <SilenceCard key={silence.id} silence={silence} muted={isCurrent(state) ? mutedBy(silence) : undefined}
      isLinked={silence.id === linked} onEdit={() => edit(silence)} onChanged={refresh} />)}
    {more}
    {isThere && !polled.error && !shown.size && <Empty title={search ? "No matching silences" : "No silences"}>{may("admin") && "To silence an alert, click Silence next to it on the Alerts page."}</Empty>}
  </>;
}

interface CardProperties {
  silence: Silence;
  /** Undefined if the alerts cannot be loaded. */
  muted: Received[] | undefined;
  isLinked: boolean;
  onEdit: () => void;
  onChanged: () => void;
}

function SilenceCard({ silence, muted, isLinked, onEdit, onChanged }: CardProperties) {
  const { state } = silence.status;
  const [error, setError] = useState<string>();
  const obstacle = useContext(SilenceObstacle);
  const expire = () => alertmanager(`silence/${silence.id}`, "DELETE").then(onChanged, (reason: Error) => setError(reason.message));
  const when = { active: `ends ${until(silence.endsAt)}`, pending: `starts ${until(silence.startsAt)}, at ${shownTime(Date.parse(silence.startsAt) / 1000)}`, expired: `ended ${ago(silence.endsAt)}` }[state];
  return <section class={`card ${isLinked ? "linked" : ""}`} id={silence.id} aria-label={silence.matchers.map(matcherText).join(", ")}>
    <div class="card-head">
      <Pill tone={TONES[state]}>{state}</Pill>
      <span class="grow">{silence.matchers.map((matcher) => <span key={matcherText(matcher)} class="label mono">{matcherText(matcher)}</span>)}</span>
      <span class="soft" title={`${silence.startsAt} to ${silence.endsAt}`}>{when}</span>
      {may("admin") && <button type="button" disabled={obstacle !== undefined} title={obstacle} onClick={onEdit}>{state === "expired" ? "Recreate" : "Edit"}</button>}
      {may("admin") && state !== "expired" && <button type="button" disabled={obstacle !== undefined} title={obstacle} onClick={expire}>Expire</button>}
    </div>
    <div><span class="soft">{silence.createdBy}:</span> {silence.comment}</div>
    {state === "active" && muted && <MutedAlerts alerts={muted} />}
    {error && <Note kind="error">{error}</Note>}
  </section>;
}

function MutedAlerts({ alerts }: { alerts: Received[] }) {
  const [shown, more] = useFirst(alerts, MUTED_ROWS);
  if (!alerts.length) return <div class="soft">Mutes no alert at present.</div>;
  return <details class="job-config" open={alerts.length <= 3}>
    <summary class="soft">Mutes {many(alerts.length, "alert")}</summary>
    {shown.map(({ labels }, index) => <div key={index} class="label-set"><LabelBoxes labels={labels} /></div>)}
    {more}
  </details>;
}
