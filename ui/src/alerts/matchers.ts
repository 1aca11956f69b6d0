/** Converts silence matchers between their text form and their API form. */

export interface Matcher {
  name: string;
  value: string;
  isRegex: boolean;
  isEqual?: boolean;
}

const MATCHER = /^([^\s=!~,"{}]+|"(?:[^"\\]|\\.)*")\s*(=~|!~|!=|=)\s*("(?:[^"\\]|\\.)*"|[^,]*)\s*(,\s*|$)/;

const plain = (part: string): string => (part.startsWith('"') ? JSON.parse(part) : part.trim());

/** Parses `{a="b", c=~"d|e"}`. Throws an error that quotes the invalid part. */
export function parseMatchers(text: string): Matcher[] {
  const found: Matcher[] = [];
  let rest = text.trim().replace(/^\{/, "").replace(/\}$/, "").trim();
  while (rest) {
    const [all, name, operator, value] = MATCHER.exec(rest) ?? [];
    if (!all || !name || !operator || value === undefined) throw new Error(`Invalid matcher: ${rest}`);
    found.push({ name: plain(name), value: plain(value), isRegex: operator.endsWith("~"), isEqual: operator.startsWith("=") });
    rest = rest.slice(all.length);
  }
  return found;
}

export function matcherText({ name, value, isRegex, isEqual = true }: Matcher): string {
  return `${name}${isEqual ? (isRegex ? "=~" : "=") : isRegex ? "!~" : "!="}${JSON.stringify(value)}`;
}
