/** A status badge. It uses a shape and a word, so that it does not rely on colour alone. */
import type { ComponentChildren } from "preact";

export type Tone = "good" | "warn" | "bad" | "quiet";

const SHAPES: Record<Tone, string> = { good: "●", warn: "▲", bad: "✖", quiet: "○" };

export function Pill({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`pill ${tone}`}><span aria-hidden="true">{SHAPES[tone]}</span> {children}</span>;
}
