/** Links to the silence form, prefilled with these labels. */
import { useContext } from "preact/hooks";
import { may } from "../access/session";
import type { Labels } from "../lib/series";
import { matcherText, type Matcher } from "./matchers";
import { AlertOverview } from "./overview";
import { SilenceObstacle } from "./silence_obstacle";

interface Properties {
  labels: Labels;
  /** Narrows the silence further. */
  matchers?: Matcher[];
  /** Disables the link, and says why. */
  refusal?: string | undefined;
  text?: string;
}

export function SilenceLink({ labels, matchers = [], refusal, text = "Silence" }: Properties) {
  const { alertmanager } = useContext(AlertOverview);
  const obstacle = useContext(SilenceObstacle) ?? refusal;
  if (!may("admin") || alertmanager.data?.isConfigured === false) return null;
  if (obstacle) return <button type="button" class="button" disabled title={obstacle}>{text}</button>;

  const equal = Object.entries(labels).map(([name, value]) => ({ name, value, isRegex: false }));
  const filter = `{${[...new Set([...equal, ...matchers].map(matcherText))].join(", ")}}`;
  return <a class="button" href={`silences?${new URLSearchParams({ filter })}`}>{text}</a>;
}
