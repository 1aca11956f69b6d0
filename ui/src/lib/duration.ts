/** Converts between PromQL durations and seconds. */

const UNITS: [string, number][] = [["y", 31_536_000], ["w", 604_800], ["d", 86_400], ["h", 3600], ["m", 60], ["s", 1], ["ms", 0.001]];

/** Parses "1h30m" or a number of seconds. Returns undefined for anything else. */
export function parseDuration(text: string): number | undefined {
  const trimmed = text.trim();
  if (/^\d+(\.\d+)?$/.test(trimmed)) return Number(trimmed);
  if (!/^(\d+(ms|[ywdhms]))+$/.test(trimmed)) return undefined;
  return [...trimmed.matchAll(/(\d+)(ms|[ywdhms])/g)]
    .reduce((total, [, count, unit]) => total + Number(count) * (UNITS.find(([name]) => name === unit)?.[1] ?? 0), 0);
}

/** Formats 5400 as "1h30m". Weeks and years are shown as days, which are easier to read in a range. */
export function formatDuration(seconds: number): string {
  let left = Math.round(seconds * 1000);
  const parts = UNITS.filter(([unit]) => unit !== "y" && unit !== "w").map(([unit, size]) => {
    const count = Math.floor(left / (size * 1000));
    left -= count * size * 1000;
    return count ? `${count}${unit}` : "";
  });
  return parts.join("") || "0s";
}

/** Formats 0.0123 as "12.3 ms" and 75 as "1m15s". */
export function formatElapsed(seconds: number): string {
  if (seconds < 0.001) return `${Math.round(seconds * 1e6)} µs`;
  if (seconds < 1) return `${Number((seconds * 1000).toPrecision(3))} ms`;
  return seconds < 60 ? `${Number(seconds.toPrecision(3))} s` : formatDuration(Math.round(seconds));
}
