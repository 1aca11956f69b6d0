/** Converts between the times of a silence and the fields of its form. */
import { formatDuration, parseDuration } from "../lib/duration";
import { parseShown, shownTime } from "../lib/time";

/** An empty start means now. */
export interface Schedule {
  start: string;
  length: string;
}

export const NEW_SCHEDULE: Schedule = { start: "", length: "2h" };
/** The date picker has a resolution of one minute, so the current minute counts as now. */
const MINUTE = 60;

/** Returns seconds. A plain number is refused, because PromQL reads it as seconds and people mean hours or minutes. */
export function parseLength(length: string): number {
  if (/^\d+$/.test(length.trim())) throw new Error(`The duration needs a unit, as in ${length.trim()}h or ${length.trim()}m.`);

  const seconds = /[a-z]/.test(length) && parseDuration(length);
  if (!seconds) throw new Error(`Invalid duration: ${length}. Write whole numbers with units, as in 1h30m.`);
  return seconds;
}

/** Returns the start and end in Unix seconds. Throws an error that names the invalid field. */
export function parseSchedule({ start, length }: Schedule, now: number): { start: number; end: number } {
  const seconds = parseLength(length);
  const given = start ? parseShown(start) : now;
  if (given === undefined) throw new Error(`Invalid start: ${start}`);
  if (given < now - MINUTE) throw new Error("The start is in the past. Leave it empty to start now.");
  const from = Math.max(given, now);
  return { start: from, end: from + seconds };
}

/** Returns the fields for editing a silence: what remains of it, or its whole length if it has expired. */
export function scheduleOf({ startsAt, endsAt }: { startsAt: string; endsAt: string }, now: number): Schedule {
  const [start, end] = [Date.parse(startsAt) / 1000, Date.parse(endsAt) / 1000];
  const seconds = end - (end > now ? Math.max(start, now) : start);
  return { start: start > now ? shownTime(start).slice(0, 16).replace(" ", "T") : "", length: formatDuration(Math.max(1, Math.round(seconds / MINUTE)) * MINUTE) };
}
