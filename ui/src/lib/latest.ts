import { useLayoutEffect, useRef } from "preact/hooks";

/** Returns a ref to the latest value, for code that outlives a render, such as the event handlers of a chart. */
export function useLatest<T>(value: T) {
  const latest = useRef(value);
  useLayoutEffect(() => {
    latest.current = value;
  });
  return latest;
}
