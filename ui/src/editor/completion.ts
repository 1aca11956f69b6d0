/** Completion that asks again at each letter, for it gets the best of many names and not all. At the beginning it also knows what was run before. */
import type { Completion } from "@codemirror/autocomplete";
import { newCompleteStrategy } from "@prometheus-io/codemirror-promql";
import type { Names } from "./names";

const PAST_SHOWN = 80;

/** The list is sorted by how well it fits; what was run before comes after names that fit as well. */
const past = (expr: string): Completion => ({
  label: expr.length > PAST_SHOWN ? `${expr.slice(0, PAST_SHOWN)}…` : expr, apply: expr, detail: "past query", boost: -1,
});

export function completion(names: Names, before: () => string[]): ReturnType<typeof newCompleteStrategy> {
  const all = newCompleteStrategy({ remote: names });
  return {
    promQL: async (context) => {
      // Most expressions end so, and Enter would take an operator in place of running them.
      if (!context.explicit && context.matchBefore(/\)/)) return null;
      const result = await all.promQL(context);
      const from = result?.from ?? context.pos;
      const known = from === 0 ? before().map(past) : [];
      if (!result && !known.length) return null;
      return { ...result, from, options: [...(result?.options ?? []), ...known], validFor: undefined };
    },
  };
}
