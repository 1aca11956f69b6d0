/** Returns the line of a statement that an error such as "2:8: …" refers to, split at that column. Columns count code points from 1. */
export function errorLine(statement: string, error: string): [before: string, word: string, after: string] | undefined {
  const [, line, column] = /^(\d+):(\d+): /.exec(error) ?? [];
  const text = statement.split("\n")[Number(line) - 1];
  if (text === undefined) return undefined;
  const before = Array.from(text).slice(0, Number(column) - 1).join("");
  const word = /^(\w+|.)/u.exec(text.slice(before.length))?.[0] ?? " ";
  return [before, word, text.slice(before.length + word.length)];
}
