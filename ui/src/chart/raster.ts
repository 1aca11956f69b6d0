/**
 * Draws many lines directly into a pixel buffer, because a canvas takes a second to stroke a million points without a GPU. In each pixel
 * column, a line covers the span between its lowest and highest position. uPlot draws the axes, and charts with few lines.
 */

/** An image whose colours have premultiplied alpha until `finish` is called. */
export interface Raster {
  width: number;
  height: number;
  pixels: Int32Array<ArrayBuffer>;
  /** The vertical span of the current line in each column. A column is empty if its low is greater than its high. */
  lows: Float64Array;
  highs: Float64Array;
}

/** Maps data to pixels. `x` holds the position of each step, and a value is drawn at `zero - value * scale`. */
export interface Places {
  x: Float64Array;
  zero: number;
  scale: number;
}

/** The radius of an isolated point, for a line thickness of one pixel. */
const POINT_PX = 2.5;
const EVEN = 0xff00ff;

export function newRaster(width: number, height: number): Raster {
  return { width, height, pixels: new Int32Array(width * height), lows: new Float64Array(width), highs: new Float64Array(width) };
}

/** Converts `#rrggbb` and an opacity between 0 and 1 to a pixel. */
export function pixelOf(color: string, opacity = 1): number {
  const rgb = Number.parseInt(color.slice(1), 16);
  return mix(0, (0xff000000 | ((rgb & 0xff) << 16) | (rgb & 0xff00) | (rgb >> 16)), opacity * 256);
}

/** Draws one line. NaN values are gaps. `thickness` is in whole pixels. */
export function drawLine(raster: Raster, places: Places, values: Float64Array, pixel: number, thickness: number) {
  const { width, lows, highs } = raster;
  trace(raster, places, values, POINT_PX * thickness);
  for (let column = 0; column < width; column++) {
    let low = lows[column]!;
    let high = highs[column]!;
    // Include neighbouring columns, so that steep segments have the same thickness.
    for (let near = Math.max(0, column - thickness + 1); near < column; near++) {
      low = Math.min(low, lows[near]!);
      high = Math.max(high, highs[near]!);
    }
    if (low <= high) cover(raster, column, low - thickness / 2, high + thickness / 2, pixel);
  }
}

/** Fills the area between a line and the previous one. `floors` holds the top of the previous fill in each column. */
export function fillDown(raster: Raster, places: Places, values: Float64Array, floors: Int32Array, pixel: number) {
  const { width, height, pixels, lows, highs } = raster;
  trace(raster, places, values, 0);
  for (let column = 0; column < width; column++) {
    if (lows[column]! > highs[column]!) continue;
    // Round to whole pixels, so that adjacent fills meet without a seam.
    const top = Math.min(height, Math.max(0, Math.round((lows[column]! + highs[column]!) / 2)));
    for (let at = top * width + column, end = floors[column]! * width; at < end; at += width) pixels[at] = pixel;
    floors[column] = top;
  }
}

/** Converts the raster to `ImageData`, which does not use premultiplied alpha. */
export function finish({ width, height, pixels }: Raster): ImageData {
  for (let at = 0; at < pixels.length; at++) {
    const pixel = pixels[at]!;
    const alpha = pixel >>> 24;
    if (alpha === 0 || alpha === 255) continue;
    const whole = (shift: number) => Math.min(255, Math.round((((pixel >>> shift) & 0xff) * 255) / alpha)) << shift;
    pixels[at] = (alpha << 24) | whole(16) | whole(8) | whole(0);
  }
  return new ImageData(new Uint8ClampedArray(pixels.buffer), width, height);
}

/** Computes the span of a line in each column. Steps run from left to right, so each column is written once, which is three times faster. */
function trace({ width, lows, highs }: Raster, { x, zero, scale }: Places, values: Float64Array, radius: number) {
  lows.fill(Infinity);
  highs.fill(-Infinity);
  let column = -1;
  let low = Infinity;
  let high = -Infinity;
  let fromX = 0;
  let fromY = Number.NaN;
  for (let at = 0; at < values.length && fromX < width; at++) {
    const toX = x[at]!;
    const toY = zero - values[at]! * scale;
    // `x === x` is false only for NaN.
    if (fromY === fromY && toY === toY && toX >= 0) {
      const slope = (toY - fromY) / (toX - fromX);
      let next = fromX > 0 ? fromX | 0 : 0;
      const last = toX < width ? Math.ceil(toX) - 1 : width - 1;
      if (next !== column) {
        if (column >= 0) [lows[column], highs[column]] = [low, high];
        column = next;
        low = high = fromX > 0 ? fromY : fromY - fromX * slope;
      }
      while (next < last) {
        next++;
        const edge = fromY + (next - fromX) * slope;
        lows[column] = edge < low ? edge : low;
        highs[column] = edge > high ? edge : high;
        column = next;
        low = high = edge;
      }
      const end = toX < width ? toY : fromY + (width - fromX) * slope;
      if (end < low) low = end;
      if (end > high) high = end;
    } else if (toY === toY && fromY !== fromY && values[at + 1] !== values[at + 1]) {
      point(lows, highs, toX, toY, radius);
    }
    fromX = toX;
    fromY = toY;
  }
  if (column >= 0) {
    lows[column] = low;
    highs[column] = high;
  }
}

/** Traces an isolated value as a round point. */
function point(lows: Float64Array, highs: Float64Array, x: number, y: number, radius: number) {
  for (let column = Math.max(0, Math.ceil(x - radius)); column <= Math.min(lows.length - 1, x + radius); column++) {
    const half = Math.sqrt(radius ** 2 - (column - x) ** 2);
    lows[column] = Math.min(lows[column]!, y - half);
    highs[column] = Math.max(highs[column]!, y + half);
  }
}

/** Paints a vertical span of one column. The pixels at its ends are blended by coverage. */
function cover({ width, height, pixels }: Raster, column: number, from: number, to: number, pixel: number) {
  const start = from > 0 ? from : 0;
  const end = to < height ? to : height;
  if (start >= end) return;
  const first = Math.floor(start);
  const last = Math.floor(end);
  let at = first * width + column;
  if (first === last) {
    pixels[at] = mix(pixels[at]!, pixel, (end - start) * 256);
    return;
  }
  pixels[at] = mix(pixels[at]!, pixel, (first + 1 - start) * 256);
  const final = last * width + column;
  for (at += width; at < final; at += width) pixels[at] = pixel;
  if (last < height) pixels[final] = mix(pixels[final]!, pixel, (end - last) * 256);
}

/** Blends `pixel` over `under` with a weight of `parts` / 256, two channels at a time. */
function mix(under: number, pixel: number, parts: number): number {
  const share = parts | 0;
  const rest = 256 - share;
  const even = ((Math.imul(pixel & EVEN, share) + Math.imul(under & EVEN, rest)) >>> 8) & EVEN;
  const odd = (Math.imul((pixel >>> 8) & EVEN, share) + Math.imul((under >>> 8) & EVEN, rest)) & ~EVEN;
  return even | odd;
}
