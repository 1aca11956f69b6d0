/** Finds the selectors of rules that match no series, as a misspelled metric does. Such a rule is evaluated without an error. */
import { canRead } from "../access/session";
import { post } from "../api/client";
import { useRequested } from "../api/requested";
import { loadEditor } from "../query/expression";
import type { Group } from "./api";

const PERIOD_SECONDS = 3600;

/** A lookup that failed or may be incomplete proves nothing, and gives no hint. */
const matchesNothing = (selector: string, signal: AbortSignal) =>
  post<unknown[]>("series", { "match[]": selector, start: Date.now() / 1000 - PERIOD_SECONDS, limit: 1 }, signal)
    .then(({ data, warnings }) => !data.length && !warnings?.length, () => false);

/** Takes the expressions as JSON, so that a poll which returns the same rules starts no new lookups. */
async function findUnmatched(expressions: string, signal: AbortSignal): Promise<Map<string, string[]>> {
  const { selectorsOf } = await loadEditor();
  const queries: string[] = JSON.parse(expressions);
  const unmatched = new Set<string>();
  // The lookups run in turn, because a group can have hundreds of selectors.
  for (const selector of new Set(queries.flatMap(selectorsOf))) {
    signal.throwIfAborted();
    if (await matchesNothing(selector, signal)) unmatched.add(selector);
  }
  return new Map(queries.map((query) => [query, selectorsOf(query).filter((selector) => unmatched.has(selector))]));
}

/** Returns the unmatched selectors of each expression, if the user may read all series of the tenant. */
export function useUnmatched(group: Group, isShown: boolean): Map<string, string[]> | undefined {
  const isWanted = isShown && canRead("tenant");
  return useRequested(findUnmatched, isWanted ? JSON.stringify(group.rules.map(({ query }) => query)) : undefined).data;
}
