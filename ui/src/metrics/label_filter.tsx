/** Builds label matchers from menus of the names and values that exist. */
import { useMemo, useState } from "preact/hooks";
import { matcherText, type Matcher } from "../alerts/matchers";
import { getOrPartial } from "../api/partial";
import { useRequested } from "../api/requested";

const VALUES_MAX = 1000;

interface Properties {
  matchers: Matcher[];
  /** Selects the series whose labels are offered, or is "" for all. */
  match: string;
  onChange: (matchers: Matcher[]) => void;
}

/** Lists the values of a label, or the names of the labels if `label` is empty. */
async function offered({ label, match }: { label: string; match: string }, signal: AbortSignal) {
  const { data } = await getOrPartial<string[]>(label ? `label/${encodeURIComponent(label)}/values` : "labels", { "match[]": match, limit: VALUES_MAX }, signal);
  return data.filter((name) => name !== "__name__");
}

function Menu({ title, label, match, value, onChoose }: { title: string; label: string; match: string; value: string; onChoose: (value: string) => void }) {
  const { data = [], error } = useRequested(offered, useMemo(() => ({ label, match }), [label, match]));
  return <select aria-label={title} title={error} value={value} onChange={(event) => onChoose(event.currentTarget.value)}>
    <option value="">{error ? `The ${label ? "values" : "labels"} are unknown` : title}</option>
    {data.map((one) => <option key={one} value={one}>{one}</option>)}
    {data.length === VALUES_MAX && <option disabled>and more</option>}
  </select>;
}

export function LabelFilter({ matchers, match, onChange }: Properties) {
  const [name, setName] = useState("");
  const add = (value: string) => {
    setName("");
    onChange([...matchers.filter((one) => one.name !== name), { name, value, isRegex: false }]);
  };
  return <div class="row label-filter">
    <Menu title="Filter by label" label="" match={match} value={name} onChoose={setName} />
    {name && <Menu title="Value" label={name} match={match} value="" onChoose={add} />}
    {matchers.map((matcher) => <button type="button" key={matcherText(matcher)} class="mono" title="Remove this filter" onClick={() => onChange(matchers.filter((other) => other !== matcher))}>
      {matcherText(matcher)} <span aria-hidden="true">×</span>
    </button>)}
  </div>;
}
