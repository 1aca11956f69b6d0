/** The query history of this identity in this browser, newest first. It is empty if the user has turned the history off. */
import { PERSONAL, keyOfIdentity } from "../access/personal";
import { session } from "../access/session";
import { preferences } from "../lib/preferences";

const KEPT = 30;

/** A login can also end without a logout, when its tab is closed or its token expires. */
const key = () => keyOfIdentity(PERSONAL.recent, session().identity?.name);

export function recent(): string[] {
  if (!preferences().remembers) return [];
  try {
    const kept: unknown = JSON.parse(localStorage.getItem(key()) ?? "[]");
    return Array.isArray(kept) ? kept.filter((one) => typeof one === "string") : [];
  } catch {
    return [];
  }
}

export function remember(expr: string) {
  if (!preferences().remembers) return;
  localStorage.setItem(key(), JSON.stringify([expr, ...recent().filter((other) => other !== expr)].slice(0, KEPT)));
}
