/** Finds metrics by the words of their names and help texts. */
import { bestNames } from "../lib/best_names";
import { fits } from "../lib/filter";
import { metadataOf, type AllMetadata } from "./api";

/** Lists the names that have all words, then those that need their help text for that, and then those that the text abbreviates. */
export function searchMetrics(names: string[], metadata: AllMetadata, text: string): string[] {
  const ranked = bestNames(names, text);
  const inName = [...ranked, ...names].filter((name) => fits(text, name));
  const inHelp = names.filter((name) => fits(text, name, metadataOf(name, metadata)?.help));
  return [...new Set([...inName, ...inHelp, ...ranked])];
}
