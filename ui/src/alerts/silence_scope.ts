/** Keeps "Silence all" to the alerts that a filtered list shows. */
import { parseFilter } from "../lib/filter";
import type { Listed } from "./listed";
import type { Matcher } from "./matchers";

export interface SilenceScope {
  /** What a silence needs beside the label of its group. */
  matchers: Matcher[];
  /** The groups in which it would still mute hidden alerts, because no matcher stands for a word, a state or a receiver. */
  tooWide: ReadonlySet<string>;
}

/** `by` is the label that groups the list. */
export function silenceScope(all: Listed[], shown: Listed[], { filter, by }: { filter: string; by: string }): SilenceScope {
  const { matchers, matches } = parseFilter(filter);
  const isShown = new Set(shown);
  const hidden = all.filter((alert) => !isShown.has(alert) && alert.state !== "muted" && matches(alert.labels));
  return { matchers, tooWide: new Set(hidden.map(({ labels }) => labels[by] ?? "")) };
}
