/** Shows the operands of a binary operator side by side, grouped by matching labels. */
import { useEffect, useState } from "preact/hooks";
import { postOrPartial } from "../../api/partial";
import { count, many } from "../../lib/numbers";
import { Note } from "../../parts/notes";
import { Pill } from "../../parts/pill";
import { LabelBoxes, SeriesName } from "../../parts/series";
import { EXPLAINED_MAX, hasSeries, type InstantData, type InstantSeries } from "../ask";
import { groupsOf, type Group } from "./matching";
import type { Matching } from "./syntax";

const GROUPS_MAX = 20;
const SERIES_MAX = 5;

async function seriesOf(query: string, time: number | undefined, signal: AbortSignal): Promise<InstantSeries[]> {
  const { data } = await postOrPartial<InstantData>("query", { query, time, limit: EXPLAINED_MAX }, signal);
  return hasSeries(data) ? data.result : [];
}

export function Matches({ matching, sides, end }: { matching: Matching; sides: [string, string]; end: number | undefined }) {
  const [groups, setGroups] = useState<Group[]>();
  const [isCut, setCut] = useState(false);
  const [shown, setShown] = useState(GROUPS_MAX);
  const [left, right] = sides;
  useEffect(() => {
    const stop = new AbortController();
    setGroups(undefined);
    Promise.all([seriesOf(left, end, stop.signal), seriesOf(right, end, stop.signal)])
      // An operand that fails shows the failure in its own row.
      .then((both) => {
        setCut(both.some((series) => series.length === EXPLAINED_MAX));
        setGroups(groupsOf(matching, ...both));
      }, () => {});
    return () => stop.abort();
  }, [matching, left, right, end]);
  if (!groups) return null;
  // With truncated results, series would wrongly appear to have no match.
  if (isCut) return <p class="soft">One side has more than {count(EXPLAINED_MAX)} series. Add label matchers to see how the series match.</p>;
  const matched = groups.filter((group) => group.left.length && group.right.length).length;
  const only = (side: "left" | "right") => groups.filter((group) => group[side].length && !group[side === "left" ? "right" : "left"].length).length;
  return <>
    <p><b>{many(matched, "match", "matches")}</b>, {only("left")} only on the left, {only("right")} only on the right.</p>
    {groups.length > 0 && <table class="matches">
      <thead><tr><th>Left</th><th>Right</th></tr></thead>
      <tbody>{groups.slice(0, shown).map((group, at) => <Pair key={at} group={group} isRepeated={group.trouble === groups[at - 1]?.trouble} />)}</tbody>
    </table>}
    {groups.length > shown && <button type="button" onClick={() => setShown(shown * 5)}>Show more of {many(groups.length, "group")}</button>}
  </>;
}

/** If consecutive groups have the same error, only the first one shows its text. */
function Pair({ group: { labels, left, right, trouble }, isRepeated }: { group: Group; isRepeated: boolean }) {
  return <>
    <tr class="common"><td colspan={2}>
      {Object.keys(labels).length ? <LabelBoxes labels={labels} /> : <span class="soft">no labels</span>}
      {trouble && (isRepeated ? <Pill tone="bad">same error</Pill> : <Note kind="error">{trouble}</Note>)}
    </td></tr>
    <tr><Side series={left} /><Side series={right} /></tr>
  </>;
}

function Side({ series }: { series: InstantSeries[] }) {
  if (!series.length) return <td class="soft">no match</td>;
  return <td>
    {series.slice(0, SERIES_MAX).map((one, at) => <div key={at}><SeriesName metric={one.metric} /> <b class="mono">{one.value?.[1] ?? "histogram"}</b></div>)}
    {series.length > SERIES_MAX && <div class="soft">and {series.length - SERIES_MAX} more</div>}
  </td>;
}
