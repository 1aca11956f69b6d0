/** Rules and their alerts, as returned by `/api/v1/rules`. */
import { get } from "../api/client";
import type { Labels } from "../lib/series";

export type AlertState = "firing" | "pending" | "inactive" | "unknown";

export interface Alert {
  labels: Labels;
  annotations?: Labels;
  state: AlertState;
  activeAt: string;
  keepFiringSince?: string;
  value: string;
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
  evaluationTime: number;
  lastEvaluation: string;
  /** This field and the following ones are set only for alerting rules. */
  state?: AlertState;
  duration?: number;
  keepFiringFor?: number;
  alerts?: Alert[];
}

export interface Group {
  name: string;
  file: string;
  interval: number;
  evaluationTime: number;
  lastEvaluation: string;
  rules: Rule[];
}

export const rules = (parameters: Record<string, string>) => get<{ groups: Group[] }>("rules", parameters).then(({ data }) => data.groups);
