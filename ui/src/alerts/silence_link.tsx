/** Links to the silence form, prefilled with these labels. */
import { selector, type Labels } from "../lib/series";

export function SilenceLink({ labels }: { labels: Labels }) {
  return <a class="button" href={`silences?${new URLSearchParams({ filter: selector(labels) })}`}>Silence</a>;
}
