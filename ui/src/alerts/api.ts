/** Rules and their alerts, as returned by `/api/v1/rules`. */
import { get } from "../api/client";
import { groupBy } from "../lib/groups";
import type { Labels } from "../lib/series";

export type AlertState = "firing" | "pending" | "inactive" | "unknown";

export interface Alert {
  labels: Labels;
  annotations?: Labels;
  state: AlertState;
  activeAt: string;
  keepFiringSince?: string;
  value: string;
  /** Whether the alert stays as it is, because samples are missing. */
  held?: boolean;
}

export interface Rule {
  type: "alerting" | "recording";
  name: string;
  query: string;
  labels?: Labels;
  annotations?: Labels;
  health: "ok" | "err" | "unknown";
  lastError?: string;
  inputHealth?: "held" | "incomplete" | "estimated";
  warnings?: string[];
  /** The latest end of the rule's holds. It is not known while their cause lasts. */
  heldUntil?: string;
  evaluationTime: number;
  lastEvaluation: string;
  /** This field and the following ones are set only for alerting rules. */
  state?: AlertState;
  duration?: number;
  keepFiringFor?: number;
  alerts?: Alert[];
  /** The position among the alerting rules of its group that have this name, if there are several. The UI adds it. */
  nth?: number;
}

export interface Group {
  name: string;
  file: string;
  interval: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: Rule[];
}

export async function ruleGroups(parameters: Record<string, string>) {
  const answer = await get<{ groups: Group[] }>("rules", parameters);
  const namesakes = answer.data.groups.flatMap((group) => [...groupBy(group.rules, ({ type, name }) => `${type} ${name}`).values()]);
  for (const all of namesakes.filter(({ length }) => length > 1)) all.forEach((rule, nth) => Object.assign(rule, { nth }));
  return answer;
}

export const rules = async (parameters: Record<string, string>) => (await ruleGroups(parameters)).data.groups;
