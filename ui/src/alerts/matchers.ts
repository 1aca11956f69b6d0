/** Converts silence matchers between their text form and their API form. */
import { quotedName } from "../lib/series";

export interface Matcher {
  name: string;
  value: string;
  isRegex: boolean;
  isEqual?: boolean;
}

const QUOTED = /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`/.source;
const BARE_NAME = /[^\s=!~,{}"'`]+/.source;
/** It has no operator and no quote, which would be signs of a typing error. Braces are those of a repetition, as in `a{1,2}`. */
const BARE_VALUE = /(?!~)(?:(?!!~)[^\s=,{}"'`“”‘’]|\{[\d,]+\})+/.source;
const MATCHER = new RegExp(String.raw`^(${QUOTED}|${BARE_NAME})\s*(=~|!~|!=|=)\s*(${QUOTED}|${BARE_VALUE})(?:\s*,\s*|\s+|$)`);

const ESCAPES: Record<string, string> = { "\\": "\\", '"': '"', "'": "'", n: "\n", r: "\r", t: "\t", f: "\f", b: "\b" };

/** Removes the quotes of a name or value, if it has any. A pattern keeps escapes of its own, such as `\.`, which are an error elsewhere. */
export function unquoted(part: string, { isRegex = false } = {}): string {
  if (part.startsWith("`")) return part.slice(1, -1);
  if (!/^["']/.test(part)) return part;

  return part.slice(1, -1).replaceAll(/\\(u[\da-fA-F]{4}|.)/g, (escape, code: string) => {
    if (code.length > 1) return String.fromCharCode(Number.parseInt(code.slice(1), 16));
    // In a pattern, `\b` is a word boundary.
    const character = isRegex && code === "b" ? undefined : ESCAPES[code];
    if (character === undefined && !isRegex) throw new Error(`Invalid escape ${escape} in ${part}. Write \\\\ for a backslash, or use =~ for a pattern.`);
    return character ?? escape;
  });
}

/**
 * Parses `{a="b", c=~"d|e"}`. The braces are optional, and white space also separates matchers. Throws an error that quotes the invalid part.
 * The API takes only parsed matchers, and has no route that parses them. It does check the patterns.
 */
export function parseMatchers(text: string): Matcher[] {
  const found: Matcher[] = [];
  let rest = text.trim().replace(/^\{(.*)\}$/s, "$1").trim();
  while (rest) {
    const [all, name, operator, value] = MATCHER.exec(rest) ?? [];
    if (!all || !name || !operator || !value) {
      throw new Error(`Invalid matcher: ${rest}. Write name="value", with straight quotes around a value that is empty or has spaces or punctuation.`);
    }
    const isRegex = operator.endsWith("~");
    found.push({ name: unquoted(name), value: unquoted(value, { isRegex }), isRegex, isEqual: operator.startsWith("=") });
    rest = rest.slice(all.length);
  }
  return found;
}

export function matcherText({ name, value, isRegex, isEqual = true }: Matcher): string {
  return `${quotedName(name)}${isEqual ? (isRegex ? "=~" : "=") : isRegex ? "!~" : "!="}${JSON.stringify(value)}`;
}
