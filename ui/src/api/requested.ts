/** Runs a request that is too expensive to poll. */
import { useEffect, useState } from "preact/hooks";

export interface Requested<T> {
  isRunning: boolean;
  data?: T;
  error?: string;
  seconds?: number;
}

/**
 * Sends the request for each new `input` object, and cancels the previous one. `request` must not change between renders. With `keepsData`,
 * the previous result stays until the new one arrives.
 */
export function useRequested<I, T>(request: (input: I, signal: AbortSignal) => Promise<T>, input: I | undefined, { keepsData = false } = {}): Requested<T> {
  const [state, setState] = useState<Requested<T>>({ isRunning: input !== undefined });
  useEffect(() => {
    setState((before) => ({ ...(keepsData && input !== undefined && before), isRunning: input !== undefined }));
    if (input === undefined) return undefined;
    const stop = new AbortController();
    const started = performance.now();
    const finish = (result: { data: T } | { error: string }) => {
      if (!stop.signal.aborted) setState({ ...result, isRunning: false, seconds: (performance.now() - started) / 1000 });
    };
    request(input, stop.signal).then((data) => finish({ data }), (error: Error) => finish({ error: error.message }));
    return () => stop.abort();
  }, [request, input, keepsData]);
  return state;
}
