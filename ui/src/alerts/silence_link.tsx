/** Links to the silence form, prefilled with these labels. */
import { useContext } from "preact/hooks";
import { may } from "../access/session";
import { selector, type Labels } from "../lib/series";
import { AlertOverview } from "./overview";
import { SilenceObstacle } from "./silence_obstacle";

export function SilenceLink({ labels, text = "Silence" }: { labels: Labels; text?: string }) {
  const { alertmanager } = useContext(AlertOverview);
  const obstacle = useContext(SilenceObstacle);
  if (!may("admin") || alertmanager.data?.isConfigured === false) return null;
  if (obstacle) return <button type="button" class="button" disabled title={obstacle}>{text}</button>;
  return <a class="button" href={`silences?${new URLSearchParams({ filter: selector(labels) })}`}>{text}</a>;
}
