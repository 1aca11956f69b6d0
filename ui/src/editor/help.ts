/** Shows help for functions and metrics on hover. */
import { hoverTooltip } from "@codemirror/view";
import { aggregateOpTerms, binOpModifierTerms, functionIdentifierTerms } from "@prometheus-io/codemirror-promql/dist/esm/complete/promql.terms";
import type { Names } from "./names";

const TERMS = new Map([...functionIdentifierTerms, ...aggregateOpTerms, ...binOpModifierTerms].map((term) => [term.label, term.info]));

/** Returns the description of a function, operator or modifier. */
export const about = (name: string): string | undefined => TERMS.get(name);

export const help = (names: Names) => hoverTooltip(async (view, position) => {
  const line = view.state.doc.lineAt(position);
  const word = [...line.text.matchAll(/[\p{L}_:][\p{L}\p{N}_:.]*/gu)]
    .find((found) => line.from + found.index <= position && position <= line.from + found.index + found[0].length);
  if (!word) return null;
  const text = about(word[0]) ?? await names.metricHelp(word[0]);
  if (!text) return null;
  const from = line.from + word.index;
  return { pos: from, end: from + word[0].length, above: true, create: () => ({ dom: tooltip(word[0], text) }) };
});

function tooltip(name: string, text: string): HTMLElement {
  const box = document.createElement("div");
  const title = document.createElement("b");
  box.className = "cm-help";
  title.textContent = name;
  box.append(title, document.createElement("br"), text);
  return box;
}
