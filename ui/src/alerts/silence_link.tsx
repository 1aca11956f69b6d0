/** Links to the silence form, prefilled with these labels. */
import { may } from "../access/session";
import { selector, type Labels } from "../lib/series";

export function SilenceLink({ labels }: { labels: Labels }) {
  if (!may("admin")) return null;
  return <a class="button" href={`silences?${new URLSearchParams({ filter: selector(labels) })}`}>Silence</a>;
}
