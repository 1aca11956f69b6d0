/** Infers the unit of an expression from the suffixes of its metric names, and formats values in that unit. */
import { formatElapsed } from "./duration";
import { bytes, short } from "./numbers";

export type Unit = "bytes" | "bytes/s" | "seconds" | "ratio" | "/s";

const KEEPS_UNIT = /^(sum|avg|min|max|quantile|topk|bottomk|abs|ceil|floor|round|i?delta|increase|predict_linear|sort(_desc)?|clamp(_min|_max)?|label_(replace|join)|(sum|avg|min|max|last|quantile)_over_time)$/;
const PER_SECOND = /^(i?rate|deriv)$/;
const OF_OBSERVATIONS = /^histogram_(quantile|avg)$/;
/** Strings, comments, matchers, ranges, lists of labels and offsets, none of which has a bearing on the unit. */
const IGNORED = [
  /"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'|`[^`]*`|#.*/g,
  /\{[^}]*\}|\[[^\]]*\]|\b(by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)|\boffset\s+[\w-]+/g,
];

function unitOfName(name: string): Unit | undefined {
  if (/_(time|timestamp)_seconds$/.test(name)) return undefined;
  return /_(bytes|seconds|ratio)(_total|_sum)?$/.exec(name)?.[1] as Unit | undefined;
}

/** Returns undefined unless the unit is certain, because a wrong unit is worse than none. */
export function unitOf(expr: string): Unit | undefined {
  const bare = IGNORED.reduce((text, pattern) => text.replace(pattern, " "), expr);
  if (/[*/%^]|\b(bool|and|or|unless)\b/.test(bare)) return undefined;
  const words = [...bare.matchAll(/(?<![\w.])([a-zA-Z_:][\w:]*)\s*(\()?/g)];
  const [functions = [], metrics = []] = [true, false].map((isCall) => words.filter(([, , open]) => Boolean(open) === isCall).map(([, name = ""]) => name));
  if (!metrics.length || !functions.every((name) => [KEEPS_UNIT, PER_SECOND, OF_OBSERVATIONS].some((known) => known.test(name)))) return undefined;
  const isOfObservations = functions.some((name) => OF_OBSERVATIONS.test(name));
  const [unit, ...others] = new Set(metrics.map((name) => unitOfName(isOfObservations ? name.replace(/_bucket$/, "") : name)));
  if (others.length) return undefined;
  if (isOfObservations || !functions.some((name) => PER_SECOND.test(name))) return unit;
  return unit === "bytes" ? "bytes/s" : unit ? undefined : "/s";
}

const FORMATS: Record<Unit, (size: number) => string> = {
  bytes: (size) => (size < 1024 ? `${short(size)} B` : bytes(size, 4)),
  "bytes/s": (size) => `${FORMATS.bytes(size)}/s`,
  seconds: (size) => (size < 1e-6 ? `${short(size)} s` : size < 3600 ? formatElapsed(size) : size < 172_800 ? `${short(size / 3600)} h` : `${short(size / 86_400)} d`),
  ratio: (size) => `${short(size * 100)}%`,
  "/s": (size) => `${short(size)}/s`,
};

/** Formats a value with about four digits. */
export const withUnit = (value: number, unit: Unit | undefined) => (unit && Number.isFinite(value) ? `${value < 0 ? "-" : ""}${FORMATS[unit](Math.abs(value))}` : short(value));
