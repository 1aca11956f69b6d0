/** A table or text that may be wider than the screen: it scrolls for itself, by keyboard too. */
import type { ComponentChildren } from "preact";

export function Wide({ label, children }: { label: string; children: ComponentChildren }) {
  // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- what scrolls has to take the arrow keys
  return <div class="wide" role="region" aria-label={label} tabindex={0}>{children}</div>;
}
