/** Converts matchers between their text form and their API form. The server parses them, so that a form agrees with the commands. */
import { post } from "../api/client";
import { quotedName } from "../lib/series";

export interface Matcher {
  name: string;
  value: string;
  isRegex: boolean;
  isEqual?: boolean;
}

/** Parses `{a="b", c=~"d|e"}`. The braces are optional. Rejects with the reason if the text is invalid or ambiguous. */
export const parseMatchers = async (text: string) => (text.trim() ? (await post<Matcher[]>("parse_matchers", { matchers: text })).data : []);

export function matcherText({ name, value, isRegex, isEqual = true }: Matcher): string {
  return `${quotedName(name)}${isEqual ? (isRegex ? "=~" : "=") : isRegex ? "!~" : "!="}${JSON.stringify(value)}`;
}
