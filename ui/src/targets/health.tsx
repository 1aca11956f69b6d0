/** The state of a target, and the error of its last scrape with a suggested fix. */
import { Note } from "../parts/notes";
import { Pill, type Tone } from "../parts/pill";
import { adviceFor } from "./advice";
import type { Target } from "./api";

/** The worst comes first. */
export const HEALTH: Record<Target["health"], Tone> = { down: "bad", unknown: "quiet", up: "good" };

export const HealthPill = ({ target: { health } }: { target: Target }) => <Pill tone={HEALTH[health]}>{health}</Pill>;

export function ScrapeError({ target: { lastError } }: { target: Target }) {
  const advice = lastError && adviceFor(lastError);
  return lastError ? <Note kind="error">{lastError}{advice && <div class="advice">{advice}</div>}</Note> : null;
}
