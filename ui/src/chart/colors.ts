/** Colours for series and heatmaps, chosen to be distinguishable with red-green colour blindness. */

const SERIES = ["#2f7fc1", "#d8652a", "#14967f", "#c25fa0", "#b98a08", "#7d6bd6", "#4fa8d8", "#a0522d", "#6f8f2f", "#8a8f9c"];

export const seriesColor = (index: number) => SERIES[index % SERIES.length] ?? "#2f7fc1";

/** Resolves a CSS variable to a colour that a canvas accepts. */
export function themeColor(name: string): string {
  const probe = document.createElement("span");
  probe.style.color = `var(${name})`;
  document.body.append(probe);
  const color = getComputedStyle(probe).color;
  probe.remove();
  return color;
}

/** Maps low to high counts to a gradient from the background colour through blue to the text colour. */
export function heatColor(share: number, isDark: boolean): string {
  const stops = isDark
    ? [[34, 46, 66], [47, 127, 193], [225, 240, 255]]
    : [[222, 235, 247], [64, 136, 196], [8, 38, 84]];
  const place = Math.sqrt(Math.min(1, Math.max(0, share))) * 2;
  const from = stops[Math.min(1, Math.floor(place))] ?? [];
  const to = stops[Math.min(1, Math.floor(place)) + 1] ?? [];
  const part = place - Math.min(1, Math.floor(place));
  return `rgb(${from.map((value, channel) => Math.round(value + ((to[channel] ?? value) - value) * part)).join(" ")})`;
}
