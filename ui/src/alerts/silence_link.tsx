/** Links to the silence form, prefilled with these labels. */
import { useContext } from "preact/hooks";
import { may } from "../access/session";
import { selector, type Labels } from "../lib/series";
import { AlertOverview } from "./overview";

export function SilenceLink({ labels, text = "Silence" }: { labels: Labels; text?: string }) {
  const { alertmanager } = useContext(AlertOverview);
  if (!may("admin") || alertmanager.data?.isConfigured === false) return null;
  return <a class="button" href={`silences?${new URLSearchParams({ filter: selector(labels) })}`}>{text}</a>;
}
