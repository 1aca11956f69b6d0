/** Merges the alerts of rules with those in the Alertmanager into one list, most urgent first. */
import { labelsKey, subsetIndex } from "../lib/groups";
import type { Labels } from "../lib/series";
import type { AlertmanagerState, Received } from "./alertmanager";
import type { Alert, Group, Rule } from "./api";
import { routingOf, type Routing } from "./delivery";
import { severityRank } from "./severity";

export const STATES = ["firing", "pending", "muted"] as const;
export type State = (typeof STATES)[number];

/** The rule of an alert, and the alert as the rule reports it, without external labels. */
export interface Source {
  group: Group;
  rule: Rule;
  alert: Alert;
}

export interface Listed {
  key: string;
  labels: Labels;
  annotations: Labels;
  state: State;
  since: string;
  /** Missing if a client posted the alert, or if the rules cannot be loaded. */
  source?: Source | undefined;
  /** Missing unless the built-in Alertmanager has the alert. */
  received?: Received & Routing;
}

const isMuted = ({ status, quietBy }: Received & Routing) => [status.silencedBy, status.inhibitedBy, quietBy].some((by) => by.length > 0);

export function listAlerts(groups: Group[], alertmanager: Pick<AlertmanagerState, "alerts" | "groups">): Listed[] {
  const ofRules = groups.flatMap((group, at) => group.rules.flatMap((rule, index) => (rule.alerts ?? []).map((alert): Listed => ({
    // Two rules may have alerts with equal labels.
    key: `${at} ${index} ${labelsKey(alert.labels)}`, labels: alert.labels, annotations: alert.annotations ?? {},
    state: alert.state === "firing" ? "firing" : "pending", since: alert.activeAt, source: { group, rule, alert },
  }))));
  // The Alertmanager also sees external labels such as `cluster`, so a rule's alert has a subset of the labels.
  const firingOf = subsetIndex(ofRules.filter(({ state }) => state === "firing"));
  const routing = routingOf(alertmanager.groups);
  const posted: Listed[] = [];
  for (const alert of alertmanager.alerts) {
    const received = { ...alert, ...routing(alert) };
    const known = { labels: alert.labels, received, state: isMuted(received) ? "muted" : "firing" } as const;
    const ofRule = firingOf(alert.labels).find((one) => !one.received);
    if (ofRule) Object.assign(ofRule, known);
    else posted.push({ ...known, key: labelsKey(alert.labels), annotations: alert.annotations, since: alert.startsAt });
  }
  return byUrgency([...ofRules, ...posted]);
}

/** Sorts by state, then by severity, then the newest first. */
function byUrgency(all: Listed[]): Listed[] {
  return all.map((alert) => ({ alert, state: STATES.indexOf(alert.state), severity: severityRank(alert.labels), since: Date.parse(alert.since) }))
    .sort((a, b) => a.state - b.state || a.severity - b.severity || b.since - a.since || (a.alert.key < b.alert.key ? -1 : 1))
    .map(({ alert }) => alert);
}

export const summaryOf = ({ annotations }: Pick<Listed, "annotations">) => annotations.summary ?? annotations.message ?? annotations.description ?? "";
