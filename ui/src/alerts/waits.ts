import { formatDuration } from "../lib/duration";
import type { Rule } from "./api";

/** Describes the `for` and `keep_firing_for` durations of a rule. */
export function waits({ duration, keepFiringFor }: Pick<Rule, "duration" | "keepFiringFor">): string {
  const parts = [duration ? `fires after ${formatDuration(duration)}` : "fires immediately"];
  if (keepFiringFor) parts.push(`keeps firing for ${formatDuration(keepFiringFor)}`);
  return parts.join(", ");
}
