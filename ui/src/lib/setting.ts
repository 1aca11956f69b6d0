import { useCallback, useState } from "preact/hooks";

/** Stores a page setting, such as a filter, in the URL, so that a link reproduces the view. */
export function useSetting(name: string, otherwise = ""): [value: string, set: (value: string) => void] {
  const [value, setValue] = useState(() => new URLSearchParams(location.search).get(name) ?? otherwise);
  const set = useCallback((next: string) => {
    const address = new URLSearchParams(location.search);
    if (next === otherwise) address.delete(name);
    else address.set(name, next);
    const search = address.size ? `?${address}` : "";
    history.replaceState(null, "", `${location.pathname}${search}${location.hash}`);
    setValue(next);
  }, [name, otherwise]);
  return [value, set];
}
