import { useEffect, useState } from "preact/hooks";

const WAIT_MS = 300;

/** Returns the value once it has stopped changing, so that typing does not send a request for each key. */
export function useSettled<T>(value: T): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const waiting = setTimeout(() => setSettled(value), WAIT_MS);
    return () => clearTimeout(waiting);
  }, [value]);
  return settled;
}
