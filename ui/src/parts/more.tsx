/** Limits a long list to its first items, until the user asks for more. */
import { useState } from "preact/hooks";
import { count } from "../lib/numbers";

/** Returns the items to show, and a line with a button for more if there are others. */
export function useFirst<T>(all: T[], first: number, growth = 5) {
  const [shown, setShown] = useState(first);
  const more = all.length > shown && <p class="soft more">
    Showing the first {count(shown)} of {count(all.length)}. <button type="button" onClick={() => setShown(shown * growth)}>Show more</button>
  </p>;
  return [all.slice(0, shown), more] as const;
}
