import assert from "node:assert/strict";
import { test } from "node:test";
import { ends } from "../src/chart/painted";
import { drawLine, fillDown, newRaster, pixelOf, type Raster } from "../src/chart/raster";

const WIDTH = 8;
const HEIGHT = 6;
const INK = pixelOf("#2f7fc1");
const gap = Number.NaN;
/** Steps are two pixels apart, and one unit of value is one pixel. */
const places = { x: Float64Array.of(0, 2, 4, 6, 8), zero: HEIGHT, scale: 1 };
const rows = ({ pixels }: Raster) => Array.from({ length: HEIGHT }, (_, row) =>
  Array.from(pixels.subarray(row * WIDTH, (row + 1) * WIDTH), (pixel) => (pixel === 0 ? "." : pixel === INK ? "#" : "+")).join(""));

test("a line covers every pixel that it crosses, and leaves gaps", () => {
  const raster = newRaster(WIDTH, HEIGHT);
  drawLine(raster, places, Float64Array.of(1.5, 1.5, 5.5, gap, gap), INK, 1);
  assert.deepEqual(rows(raster), ["...#....", "...#....", "..##....", "..#.....", "###.....", "........"]);
});

test("an isolated value is drawn as a dot", () => {
  const raster = newRaster(WIDTH, HEIGHT);
  drawLine(raster, places, Float64Array.of(gap, gap, 3, gap, gap), INK, 1);
  assert.match(rows(raster)[2] ?? "", /^\.\.[#+]{5}\.$/);
});

test("lines are clipped at the edges", () => {
  const raster = newRaster(WIDTH, HEIGHT);
  drawLine(raster, { ...places, x: Float64Array.of(-9, -3, 3, 99, 200) }, Float64Array.of(2.5, 2.5, 2.5, 2.5, -50), INK, 1);
  assert.deepEqual(rows(raster)[3], "########");
  assert.equal(raster.pixels.filter(Boolean).length, WIDTH);
});

test("stacked lines are filled down to the one below", () => {
  const raster = newRaster(WIDTH, HEIGHT);
  const floors = new Int32Array(WIDTH).fill(HEIGHT);
  fillDown(raster, places, new Float64Array(5).fill(2), floors, INK);
  fillDown(raster, places, new Float64Array(5).fill(3), floors, pixelOf("#d8652a"));
  assert.deepEqual(rows(raster), ["........", "........", "........", "++++++++", "########", "########"]);
});

test("the axis receives the minimum and maximum of each step", () => {
  assert.deepEqual(ends([Float64Array.of(1, gap, gap), Float64Array.of(3, 2, gap)], 3), [[1, 2, null], [3, 2, null]]);
});
