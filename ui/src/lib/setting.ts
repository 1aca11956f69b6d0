import { useCallback, useEffect, useState } from "preact/hooks";

/** Whether the current event has added an entry to the browser's history. Settings that change together share one. */
let hasAddedEntry = false;

function navigate(address: string, isStep: boolean) {
  if (!isStep || hasAddedEntry) return history.replaceState(null, "", address);
  history.pushState(null, "", address);
  hasAddedEntry = true;
  return queueMicrotask(() => { hasAddedEntry = false; });
}

/**
 * Stores a page setting, such as a filter, in the URL, so that a link reproduces the view. With `isStep`, a change leads to another view,
 * from which Back returns. That does not suit a setting that changes with each keystroke.
 */
export function useSetting(name: string, otherwise = "", { isStep = false } = {}): [value: string, set: (value: string) => void] {
  const read = useCallback(() => new URLSearchParams(location.search).get(name) ?? otherwise, [name, otherwise]);
  const [value, setValue] = useState(read);
  useEffect(() => {
    const follow = () => setValue(read());
    window.addEventListener("popstate", follow);
    return () => window.removeEventListener("popstate", follow);
  }, [read]);

  const set = useCallback((next: string) => {
    const address = new URLSearchParams(location.search);
    if (next === otherwise) address.delete(name);
    else address.set(name, next);
    navigate(`${location.pathname}${address.size ? `?${address}` : ""}${location.hash}`, isStep && next !== read());
    setValue(next);
  }, [name, otherwise, isStep, read]);
  return [value, set];
}

/** A setting whose changes Back undoes. */
export const useStep = (name: string, otherwise = "") => useSetting(name, otherwise, { isStep: true });
