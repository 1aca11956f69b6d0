/** Detects clock skew between the browser and the node. Graphs end at the browser's current time, so skew makes them empty or stale. */
import { formatDuration } from "../lib/duration";

const APART_MS_MAX = 30_000;

/** The node read its clock between the request and the response, so a slow response does not count as skew. */
export function clockWarning(nodeMs: number, askedMs: number, answeredMs: number): string | undefined {
  const [apartMs, side] = nodeMs < askedMs ? [askedMs - nodeMs, "ahead of"] : [nodeMs - answeredMs, "behind"];
  if (!(apartMs > APART_MS_MAX)) return undefined;
  return `This computer's clock is ${formatDuration(Math.round(apartMs / 1000))} ${side} the node's. Graphs and relative times are off by that amount until the incorrect clock is fixed.`;
}
