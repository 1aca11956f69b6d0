/** Series and labels, with names and values told apart. */
import { bareName, labelPairs, type Labels } from "../lib/series";

/** The selection shows what was copied, and serves where a page without TLS has no clipboard. */
function copyMatcher({ currentTarget: matcher }: { currentTarget: HTMLElement }) {
  getSelection()?.selectAllChildren(matcher);
  navigator.clipboard?.writeText(matcher.textContent).catch(() => undefined);
}

export function SeriesName({ metric }: { metric: Labels }) {
  const pairs = labelPairs(metric);
  return <span class="mono series">
    <b>{bareName(metric)}</b>
    {(pairs.length > 0 || !bareName(metric)) && <>{"{"}{pairs.map(([name, value], index) =>
      <span key={name}>{index > 0 && " "}<span class="pair">
        <span title="A double click copies it" onDblClick={copyMatcher}><span class="label-name">{name}</span>=<span class="label-value">{value}</span></span>
        {index < pairs.length - 1 ? "," : "}"}
      </span></span>)}{!pairs.length && "}"}</>}
  </span>;
}

/** Labels as small boxes. */
export function LabelBoxes({ labels }: { labels: Labels | undefined }) {
  return <>{Object.entries(labels ?? {}).map(([name, value]) =>
    <span key={name} class="label mono"><span class="label-name">{name}</span>="{value}"</span>)}</>;
}
