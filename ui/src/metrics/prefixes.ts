/** Groups metrics by the first word of their names, which usually names the exporter. */
import { groupBy } from "../lib/groups";

/** These metrics describe the monitoring itself or a runtime, so they are rarely what a user has come for. */
const SECONDARY = new Set(["ALERTS", "alertmanager", "go", "pharos", "process", "prometheus", "promhttp", "scrape"]);

const prefixOf = (name: string) => /^[_:.]*[^_:.]*/.exec(name)?.[0] ?? name;

/** Returns each prefix with its metrics. The largest groups come first, and the secondary ones last. */
export const byPrefix = (names: string[]): [string, string[]][] =>
  [...groupBy(names, prefixOf)].toSorted(([a, ofA], [b, ofB]) => Number(SECONDARY.has(a)) - Number(SECONDARY.has(b)) || ofB.length - ofA.length);
