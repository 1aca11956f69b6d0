/** Targets, as returned by `/api/v1/targets`. */
import { get } from "../api/client";
import type { Labels } from "../lib/series";

export interface Target {
  discoveredLabels: Labels;
  labels: Labels;
  scrapePool: string;
  /** Missing in the response of an older release. */
  scrapeNode?: string;
  scrapeUrl: string;
  globalUrl: string;
  lastError: string;
  lastScrape: string;
  lastScrapeDuration: number;
  health: "up" | "down" | "unknown";
  scrapeInterval: string;
  scrapeTimeout: string;
}

export interface Targets {
  activeTargets: Target[];
  droppedTargets: { discoveredLabels: Labels; scrapePool: string }[];
  droppedTargetCounts?: Record<string, number>;
  /** Names the nodes that did not respond, whose targets are missing. */
  warnings: string[];
}

export const targets = (state: "active" | "any", selector = "") =>
  get<Omit<Targets, "warnings">>("targets", { state, match_target: selector }).then(({ data, warnings = [] }): Targets => ({ ...data, warnings }));
