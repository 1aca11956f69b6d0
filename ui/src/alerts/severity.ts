/** Ranks alerts by their label `severity`. Its values are only a convention, so an unknown one ranks as a warning and is not buried. */
import type { Labels } from "../lib/series";
import type { Tone } from "../parts/pill";

const RANKS = new Map([["critical", 0], ["page", 0], ["error", 1], ["info", 3], ["none", 4]]);
const WARNING = 2;

/** The most severe rank is 0. */
export const severityRank = ({ severity = "" }: Labels) => RANKS.get(severity.toLowerCase()) ?? WARNING;

export function severityTone(labels: Labels): Tone {
  const rank = severityRank(labels);
  return rank < WARNING ? "bad" : rank === WARNING ? "warn" : "quiet";
}
