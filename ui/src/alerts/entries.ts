/** Merges alerting rules with the alerts that were posted to the Alertmanager, most urgent first. */
import type { Labels } from "../lib/series";
import type { Alert, AlertState, Group, Rule } from "./api";
import type { Received } from "./muted";

export const STATES: AlertState[] = ["firing", "pending", "inactive", "unknown"];
/** Severities are only a convention. An unknown one ranks as a warning, so that it is not buried. */
const SEVERITIES = new Map([["critical", 0], ["page", 0], ["error", 1], ["info", 3], ["none", 4]]);
const WARNING = 2;

export type ListedAlert = Omit<Alert, "value"> & { value?: string; received?: Received };

/** A rule, or the posted alerts of one name. */
export interface Entry {
  key: string;
  name: string;
  place: string;
  state: AlertState;
  alerts: ListedAlert[];
  source?: { group: Group; rule: Rule };
}

export function entriesOf(groups: Group[], received: Received[]): Entry[] {
  const ofRules = groups.flatMap((group) => group.rules.map((rule, index): Entry => ({
    key: `${group.file};${group.name};${index}`, name: rule.name, place: `${group.name}, ${group.file}`,
    state: rule.state ?? "unknown", alerts: rule.alerts ?? [], source: { group, rule },
  })));
  const isOfRule = includesAny(ofRules.flatMap(({ alerts }) => alerts).filter(({ state }) => state === "firing").map(({ labels }) => labels));
  const posted = new Map<string, Entry>();
  for (const alert of received.filter(({ labels }) => !isOfRule(labels))) {
    const name = alert.labels.alertname ?? "(no name)";
    const entry = posted.get(name) ?? { key: name, name, place: "received by the Alertmanager", state: "firing", alerts: [] };
    entry.alerts.push({ labels: alert.labels, annotations: alert.annotations, state: "firing", activeAt: alert.startsAt, received: alert });
    posted.set(name, entry);
  }
  return [...ofRules, ...posted.values()].sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state) || severity(a) - severity(b));
}

/** Rules without alerts all rank the same, so they keep the order of their files. */
const severity = ({ alerts }: Entry) =>
  alerts.reduce((worst, { labels }) => Math.min(worst, SEVERITIES.get(labels.severity?.toLowerCase() ?? "") ?? WARNING), SEVERITIES.size);

/** Returns a test of whether labels include one of the sets. It avoids comparing all pairs, because an outage has thousands of alerts. */
function includesAny(sets: Labels[]): (labels: Labels) => boolean {
  const key = (names: string[], labels: Labels) => JSON.stringify(names.map((name) => [name, labels[name]]));
  const shapes = [...new Map(sets.map((set) => [JSON.stringify(Object.keys(set)), Object.keys(set)])).values()];
  const keys = new Set(sets.map((set) => key(Object.keys(set), set)));
  return (labels) => shapes.some((names) => keys.has(key(names, labels)));
}
