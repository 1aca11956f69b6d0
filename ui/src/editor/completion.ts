/**
 * Autocompletion. It runs again on every keystroke, because it receives only the best-matching names. At the start of an expression it also
 * offers the query history.
 */
import type { Completion } from "@codemirror/autocomplete";
import { newCompleteStrategy } from "@prometheus-io/codemirror-promql";
import type { Names } from "./names";

const PAST_SHOWN = 80;

/** The list is sorted by match quality. A past query ranks below a name that matches equally well. */
const past = (expr: string): Completion => ({
  label: expr.length > PAST_SHOWN ? `${expr.slice(0, PAST_SHOWN)}…` : expr, apply: expr, detail: "past query", boost: -1,
});

export function completion(names: Names, before: () => string[]): ReturnType<typeof newCompleteStrategy> {
  const all = newCompleteStrategy({ remote: names });
  return {
    promQL: async (context) => {
      // Most expressions end with `)`. If operators were offered there, Enter would accept one instead of running the query.
      if (!context.explicit && context.matchBefore(/\)/)) return null;
      const result = await all.promQL(context);
      const from = result?.from ?? context.pos;
      const known = from === 0 ? before().map(past) : [];
      if (!result && !known.length) return null;
      return { ...result, from, options: [...(result?.options ?? []), ...known], validFor: undefined };
    },
  };
}
