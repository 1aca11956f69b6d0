/** The time range of a graph, and its automatic refresh. */
import { useEffect, useMemo, useState } from "preact/hooks";
import type { Span } from "../chart/gestures";
import { formatDuration, parseDuration } from "../lib/duration";
import { useStep } from "../lib/setting";
import { formatUtc, parseUtc } from "../lib/time";
import type { Panel } from "./panel";

export type TimeRange = Pick<Panel, "range" | "end">;

export const rangeOf = ({ start, end }: Span): TimeRange => ({ range: Math.max(1, Math.round(end - start)), end: Math.round(end) });

/** Returns a number that increases after each wait of `seconds`, except in a background tab. Zero seconds stop it. */
export function useTicks(seconds: number): number {
  const [ticks, setTicks] = useState(0);
  useEffect(() => {
    if (!seconds) return undefined;
    const timer = setInterval(() => document.hidden || setTicks((before) => before + 1), seconds * 1000);
    return () => clearInterval(timer);
  }, [seconds]);
  return ticks;
}

/** Returns the start and end of a range. If it ends now, it moves every `refresh` seconds. */
export function useSpan({ range, end }: TimeRange, refresh = 0): Span {
  const ticks = useTicks(end === undefined ? refresh : 0);
  // oxlint-disable-next-line react/exhaustive-deps -- a tick reads the clock again
  return useMemo(() => spanOf({ range, end }), [range, end, ticks]);
}

export const spanOf = ({ range, end = Date.now() / 1000 }: TimeRange): Span => ({ start: end - range, end });

/** Stores a time range in the URL. */
export function useRangeSetting(otherwise: string): [TimeRange, (change: Partial<TimeRange>) => void] {
  const [range, setRange] = useStep("range", otherwise);
  const [end, setEnd] = useStep("end");
  const change = (given: Partial<TimeRange>) => {
    if (given.range) setRange(formatDuration(given.range));
    if ("end" in given) setEnd(given.end === undefined ? "" : formatUtc(given.end));
  };
  return [{ range: parseDuration(range) || parseDuration(otherwise) || 1, end: parseUtc(end) }, change];
}
