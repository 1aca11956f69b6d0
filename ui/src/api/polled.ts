/** Polls for data while a component is mounted. */
import { useCallback, useEffect, useState } from "preact/hooks";
import { useLatest } from "../lib/latest";

const EVERY_MS = 5000;

export interface Polled<T> {
  data: T | undefined;
  /** Why the last request failed. `data` then holds the last successful result. */
  error: string | undefined;
  refresh: () => void;
}

/** With `pauseWhileHidden`, a request that falls due in a background tab waits until the tab becomes visible. */
export function usePolled<T>(request: () => Promise<T>, everyMs = EVERY_MS, { pauseWhileHidden = false } = {}): Polled<T> {
  const latest = useLatest(request);
  const [state, setState] = useState<Pick<Polled<T>, "data" | "error">>({ data: undefined, error: undefined });
  const [refreshes, setRefreshes] = useState(0);
  useEffect(() => {
    let next: ReturnType<typeof setTimeout> | undefined;
    let isStopped = false;
    const poll = async () => {
      if (pauseWhileHidden && document.hidden) {
        document.addEventListener("visibilitychange", poll, { once: true });
        return;
      }
      const result = await latest.current().then((data) => ({ data, error: undefined }), (error: Error) => ({ error: error.message }));
      if (isStopped) return;
      setState((before) => ({ ...before, ...result }));
      next = setTimeout(poll, everyMs);
    };
    poll();
    return () => {
      isStopped = true;
      clearTimeout(next);
      document.removeEventListener("visibilitychange", poll);
    };
  }, [latest, everyMs, pauseWhileHidden, refreshes]);
  const refresh = useCallback(() => setRefreshes((before) => before + 1), []);
  return { ...state, refresh };
}
