/** Formats numbers for display. */

/** Formats 12345 as "12,345". */
export const count = (value: number) => value.toLocaleString("en-US");

/** Formats a count that may be too low, because a source did not respond. Such a count is never shown as zero. */
export const atLeast = (value: number, isComplete: boolean) => (isComplete ? count(value) : value ? `≥ ${count(value)}` : "?");

/** Formats 12345 as "12.35k", for axes and narrow columns. */
export function short(value: number): string {
  const size = Math.abs(value);
  for (const [limit, unit] of [[1e12, "T"], [1e9, "G"], [1e6, "M"], [1e3, "k"]] as const) {
    if (size >= limit) return `${Number((value / limit).toPrecision(4))}${unit}`;
  }
  return size && size < 1e-3 ? value.toExponential(1) : String(Number(value.toPrecision(4)));
}

/** Rounds to six significant digits, but keeps all digits before the decimal point, in which large counters differ. */
export function readable(value: number): string {
  const size = Math.abs(value);
  if (size && (size < 1e-4 || size >= 1e15)) return Number(value.toPrecision(6)).toExponential();
  return value.toLocaleString("en-US", size < 1e6 ? { maximumSignificantDigits: 6 } : { maximumFractionDigits: 0 });
}

export function bytes(value: number, digits = 3): string {
  for (const [limit, unit] of [[2 ** 40, "TiB"], [2 ** 30, "GiB"], [2 ** 20, "MiB"], [2 ** 10, "KiB"]] as const) {
    if (value >= limit) return `${Number((value / limit).toPrecision(digits))} ${unit}`;
  }
  return `${value} B`;
}

/** Formats a count with its noun, such as "1 series" or "2 nodes". `more` is the plural if it is irregular. */
export function many(number: number, one: string, more = `${one}s`): string {
  return `${count(number)} ${number === 1 ? one : more}`;
}
