/** Highlights the line under the pointer. Among a thousand lines, colour alone does not identify it. */
import type uPlot from "uplot";
import type { Column } from "./data";

const SVG = "http://www.w3.org/2000/svg";

export interface Outline {
  color: string;
  values: Column;
}

export function outlineOver(chart: uPlot): (line: Outline | undefined) => void {
  const picture = document.createElementNS(SVG, "svg");
  // A border in the background colour makes the line stand out.
  const edge = document.createElementNS(SVG, "path");
  const path = document.createElementNS(SVG, "path");
  picture.classList.add("outline");
  picture.append(edge, path);
  chart.over.append(picture);
  return (line) => {
    const drawn = line ? pathOf(line.values, chart) : "";
    edge.setAttribute("d", drawn);
    path.setAttribute("d", drawn);
    if (line) path.setAttribute("stroke", line.color);
  };
}

function pathOf(values: Column, chart: uPlot): string {
  const [from, to] = chart.series[0]?.idxs ?? [0, values.length - 1];
  const parts: string[] = [];
  let isOpen = false;
  // Include one more point on each side, so that the line reaches the edges.
  for (let at = Math.max(0, from - 1); at <= Math.min(values.length - 1, to + 1); at++) {
    const value = values[at]!;
    if (Number.isNaN(value)) isOpen = false;
    else {
      parts.push(`${isOpen ? "L" : "M"}${chart.valToPos(chart.data[0][at]!, "x").toFixed(1)} ${chart.valToPos(value, "y").toFixed(1)}`);
      isOpen = true;
    }
  }
  return parts.join("");
}
