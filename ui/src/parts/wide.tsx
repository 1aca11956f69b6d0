/** A container for content that may be wider than the screen. It scrolls independently, also with the keyboard. */
import type { ComponentChildren } from "preact";

export function Wide({ label, children }: { label: string; children: ComponentChildren }) {
  // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- a scrollable region must be focusable for the arrow keys to work
  return <div class="wide" role="region" aria-label={label} tabindex={0}>{children}</div>;
}
