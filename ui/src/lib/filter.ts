/** The filter of a list: label matchers such as `severity=critical`, and words to search for. */
import type { Matcher } from "../alerts/matchers";
import type { Labels } from "./series";

export interface ListFilter {
  matchers: Matcher[];
  words: string[];
  /** Why a matcher is invalid. It is then ignored, because a typing error must not hide anything. */
  error?: string;
  /** Returns whether the labels satisfy all matchers. */
  matches: (labels: Labels) => boolean;
  /** Returns whether the labels satisfy all matchers, and whether each word is in a label value or in one of the texts. */
  accepts: (labels: Labels, ...texts: (string | undefined)[]) => boolean;
}

/** A matcher or a word. The closing quote is optional, because the filter applies while it is being typed. */
const TERM = /([\p{L}_][\p{L}\p{N}_.]*|"(?:[^"\\]|\\.)*")\s*(=~|!~|!=|=)\s*("(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|(?:[^\s,{}]|\{[^\s}]*\})*)|[^\s,{}]+/gu;

const ESCAPES: Record<string, string> = { "\\": "\\", '"': '"', "'": "'", n: "\n", r: "\r", t: "\t" };

/** Removes the quotes of a name or value, which may be unfinished. Other escapes stay, because a pattern has its own, such as `\.`. */
function unquoted(text: string): string {
  const quote = /^["'`]/.exec(text)?.[0];
  if (!quote) return text;

  const inner = text.slice(1, text.length > 1 && text.endsWith(quote) ? -1 : undefined);
  const unescaped = (escape: string, code: string) => (code.length > 1 ? String.fromCharCode(Number.parseInt(code.slice(1), 16)) : ESCAPES[code] ?? escape);
  return quote === "`" ? inner : inner.replaceAll(/\\(u[\da-fA-F]{4}|.)/g, unescaped);
}

/** Throws an error if the regular expression is invalid. As in PromQL, it is anchored, and a missing label has the empty value. */
function compile({ name, value, isRegex, isEqual = true }: Matcher): (labels: Labels) => boolean {
  const pattern = isRegex && new RegExp(`^(?:${value.replace(/^\(\?i\)/, "")})$`, value.startsWith("(?i)") ? "is" : "s");
  return (labels) => (pattern ? pattern.test(labels[name] ?? "") : (labels[name] ?? "") === value) === isEqual;
}

export function parseFilter(text: string): ListFilter {
  const found: Omit<ListFilter, "matches" | "accepts"> = { matchers: [], words: [] };
  const tests: ((labels: Labels) => boolean)[] = [];
  for (const [term, name, operator, value] of text.matchAll(TERM)) {
    if (!name || !operator) found.words.push(term);
    else if (value) {
      const isRegex = operator.endsWith("~");
      const matcher = { name: unquoted(name), value: unquoted(value), isRegex, isEqual: operator.startsWith("=") };
      try {
        tests.push(compile(matcher));
        found.matchers.push(matcher);
      } catch {
        found.error = `${term} is ignored, because its regular expression is invalid.`;
      }
    }
  }
  const words = found.words.join(" ");
  const matches = (labels: Labels) => tests.every((test) => test(labels));
  return { ...found, matches, accepts: (labels, ...texts) => matches(labels) && (!words || fits(words, ...Object.values(labels), ...texts)) };
}

/** Returns whether the texts contain all words of the filter, in any order. An empty filter matches everything. */
export function fits(filter: string, ...texts: (string | undefined)[]): boolean {
  const text = texts.join(" ").toLowerCase();
  return filter.toLowerCase().split(/\s+/).every((word) => text.includes(word));
}
