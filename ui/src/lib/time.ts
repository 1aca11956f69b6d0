/** Formats and parses times for display. */
import { isUtc } from "./zone";

const SPANS: [string, number][] = [["d", 86_400], ["h", 3600], ["min", 60], ["s", 1]];
/** This is in the year 5138. As milliseconds, it is in 1973. */
const UNIX_SECONDS_MAX = 1e11;

function span(seconds: number): string {
  const [unit, size] = SPANS.find(([, length]) => seconds >= 2 * length) ?? ["s", 1];
  return `${Math.max(0, Math.floor(seconds / size))} ${unit}`;
}

/** Formats a past time relative to now. Go's zero time means "never". */
export function ago(time: string, now = Date.now()): string {
  if (time.startsWith("0001")) return "never";
  const passed = (now - Date.parse(time)) / 1000;
  return passed < 1 ? "now" : `${span(passed)} ago`;
}

/** Formats the time that has passed, such as "5 min". */
export const age = (time: string, now = Date.now()) => span((now - Date.parse(time)) / 1000);

export function until(time: string, now = Date.now()): string {
  const left = (Date.parse(time) - now) / 1000;
  return left < 1 ? "now" : `in ${span(left)}`;
}

/** Formats a time as "2026-01-31 12:00:00" in the selected time zone. */
export function shownTime(seconds: number): string {
  const offset = isUtc() ? 0 : new Date(seconds * 1000).getTimezoneOffset() * 60;
  return formatUtc(seconds - offset);
}

/** Returns the offset of the selected time zone at a time, such as "+01:00", or "Z" for UTC. */
export function shownOffset(seconds: number): string {
  const minutes = isUtc() ? 0 : -new Date(seconds * 1000).getTimezoneOffset();
  return minutes ? `${minutes < 0 ? "-" : "+"}${formatUtc(Math.abs(minutes) * 60).slice(11, 16)}` : "Z";
}

/** The inverse of `shownTime`. RFC 3339 times and Unix seconds do not depend on the selected time zone. */
export function parseShown(text: string): number | undefined {
  const seconds = parseUtc(text);
  const isPlain = /^\d{4}-\d\d-\d\d([ T][\d:.]+)?$/.test(text.trim());
  if (seconds === undefined || !isPlain || isUtc()) return seconds;
  // A time without a zone is parsed as local, with the offset that applies at that time.
  return Date.parse(new Date(seconds * 1000).toISOString().slice(0, -1)) / 1000;
}

/** Parses RFC 3339, a Unix time, or the UTC format of Prometheus links ("2026-01-31 12:00:00"). Returns Unix seconds. */
export function parseUtc(text: string): number | undefined {
  const trimmed = text.trim();
  if (/^\d+(\.\d+)?$/.test(trimmed)) return unixSeconds(Number(trimmed));
  const isZoned = /([zZ]|[+-]\d\d:?\d\d)$/.test(trimmed);
  const parsed = Date.parse(isZoned ? trimmed : `${trimmed.replace(" ", "T")}${trimmed.length > 10 ? "Z" : ""}`);
  return Number.isNaN(parsed) ? undefined : parsed / 1000;
}

/** Logs and other programs also count in thousandths, millionths and billionths. The unit is the largest that gives a plausible time. */
const unixSeconds = (count: number) => [1, 1e3, 1e6, 1e9].map((perSecond) => count / perSecond).find((seconds) => seconds < UNIX_SECONDS_MAX);

/** Formats a time in the UTC format of Prometheus links. */
export function formatUtc(seconds: number): string {
  return new Date(seconds * 1000).toISOString().slice(0, 19).replace("T", " ");
}
