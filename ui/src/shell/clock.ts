/** Graphs end at this computer's "now": with another clock than the node's they are empty, or old. */
import { formatDuration } from "../lib/duration";

const APART_MS_MAX = 30_000;

/** The node read its clock at some time between question and answer, so a slow answer is no difference. */
export function clockWarning(nodeMs: number, askedMs: number, answeredMs: number): string | undefined {
  const [apartMs, side] = nodeMs < askedMs ? [askedMs - nodeMs, "ahead of"] : [nodeMs - answeredMs, "behind"];
  if (!(apartMs > APART_MS_MAX)) return undefined;
  return `This computer's clock is ${formatDuration(Math.round(apartMs / 1000))} ${side} the node's. Graphs and ages are off by as much until the wrong one is set.`;
}
