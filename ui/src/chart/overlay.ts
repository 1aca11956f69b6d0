/** Draws an alert's threshold and its periods of firing onto a chart. */
import type uPlot from "uplot";
import { themeColor } from "./colors";
import type { Span } from "./gestures";

export interface Overlay {
  threshold?: number | undefined;
  /** Shades the whole height. */
  fired?: Span[] | undefined;
  /** A strip along the top, so that it can be compared with `fired`. */
  wouldFire?: Span[] | undefined;
}

const STRIP_PX = 8;

export function overlayPainter({ threshold, fired = [], wouldFire = [] }: Overlay): (chart: uPlot) => void {
  const [shade, strip, line] = [themeColor("--fired"), themeColor("--would-fire"), themeColor("--bad")];
  return (chart) => {
    const { ctx, bbox: { left, top, width, height } } = chart;
    const fill = (periods: Span[], color: string, depth: number) => {
      // One path, so that overlapping periods are not darker.
      ctx.beginPath();
      for (const { start, end } of periods) {
        const from = chart.valToPos(start, "x", true);
        ctx.rect(from, top, Math.max(2 * devicePixelRatio, chart.valToPos(end, "x", true) - from), depth);
      }
      ctx.fillStyle = color;
      ctx.fill();
    };
    ctx.save();
    ctx.beginPath();
    ctx.rect(left, top, width, height);
    ctx.clip();
    fill(fired, shade, height);
    fill(wouldFire, strip, STRIP_PX * devicePixelRatio);
    if (threshold !== undefined) {
      const y = chart.valToPos(threshold, "y", true);
      Object.assign(ctx, { strokeStyle: line, lineWidth: 1.5 * devicePixelRatio });
      ctx.setLineDash([6 * devicePixelRatio, 4 * devicePixelRatio]);
      ctx.stroke(new Path2D(`M${left} ${y}h${width}`));
    }
    ctx.restore();
  };
}
