/** Users do not read longer lists. Typing more narrows the list down. */
const NAMES_MAX = 200;

/** Returns whether the characters of `text` appear in `name` in order. */
function hasLetters(name: string, text: string): boolean {
  let at = -1;
  for (const letter of text) {
    at = name.indexOf(letter, at + 1);
    if (at < 0) return false;
  }
  return true;
}

/** Ranks names by how they match the text: prefix matches first, then substring matches, then subsequence matches. */
export function bestNames(names: string[], text: string, limit = NAMES_MAX): string[] {
  const wanted = text.toLowerCase();
  const first: string[] = [];
  const others: string[] = [];
  const loose: string[] = [];
  for (const name of names) {
    const at = name.toLowerCase().indexOf(wanted);
    if (at === 0) first.push(name);
    else if (at > 0) others.push(name);
    else if (loose.length < limit && hasLetters(name.toLowerCase(), wanted)) loose.push(name);
    if (first.length === limit) break;
  }
  return [...first, ...others, ...loose].slice(0, limit);
}
