/** Renders series and labels with distinct styles for names and values. */
import { bareName, labelPairs, type Labels } from "../lib/series";

/** Copies a matcher and selects it. The selection shows what was copied, and is a fallback on pages without TLS, which have no clipboard. */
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
        <span title="Double-click to copy" onDblClick={copyMatcher}><span class="label-name">{name}</span>=<span class="label-value">{value}</span></span>
        {index < pairs.length - 1 ? "," : "}"}
      </span></span>)}{!pairs.length && "}"}</>}
  </span>;
}

/** Renders labels as badges. */
export function LabelBoxes({ labels }: { labels: Labels | undefined }) {
  return <>{Object.entries(labels ?? {}).map(([name, value]) =>
    <span key={name} class="label mono"><span class="label-name">{name}</span>="{value}"</span>)}</>;
}
