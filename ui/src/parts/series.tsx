/** Series and labels, with names and values told apart. */
import { labelPairs, type Labels } from "../lib/series";

export function SeriesName({ metric }: { metric: Labels }) {
  const pairs = labelPairs(metric);
  return <span class="mono series">
    <b>{metric.__name__}</b>
    {(pairs.length > 0 || !metric.__name__) && <>{"{"}{pairs.map(([name, value], index) =>
      <span key={name}>{index > 0 && " "}<span class="pair">
        <span class="label-name">{name}</span>=<span class="label-value">{value}</span>{index < pairs.length - 1 ? "," : "}"}
      </span></span>)}{!pairs.length && "}"}</>}
  </span>;
}

/** Labels as small boxes. */
export function LabelBoxes({ labels }: { labels: Labels | undefined }) {
  return <>{Object.entries(labels ?? {}).map(([name, value]) =>
    <span key={name} class="label mono"><span class="label-name">{name}</span>="{value}"</span>)}</>;
}
