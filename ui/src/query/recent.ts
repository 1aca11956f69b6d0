/** The query history of this browser, newest first. It is empty if the user has turned the history off. */
import { preferences } from "../lib/preferences";

const KEY = "recent-expressions";
const KEPT = 30;

export function recent(): string[] {
  if (!preferences().remembers) return [];
  try {
    const kept: unknown = JSON.parse(localStorage.getItem(KEY) ?? "[]");
    return Array.isArray(kept) ? kept.filter((one) => typeof one === "string") : [];
  } catch {
    return [];
  }
}

export function remember(expr: string) {
  if (!preferences().remembers) return;
  localStorage.setItem(KEY, JSON.stringify([expr, ...recent().filter((other) => other !== expr)].slice(0, KEPT)));
}
