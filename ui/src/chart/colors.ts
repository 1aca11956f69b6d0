/** Colours for series and heatmaps, chosen to be distinguishable with red-green colour blindness. */

const SERIES = ["#2f7fc1", "#d8652a", "#14967f", "#c25fa0", "#b98a08", "#7d6bd6", "#4fa8d8", "#a0522d", "#6f8f2f", "#8a8f9c"];

/** Steps of this angle never return to a hue, and keep consecutive hues far apart. */
const GOLDEN_ANGLE = 137.508;

/** Returns `#rrggbb`. Beyond the palette, colours are generated in three lightnesses that suit both themes. */
export function seriesColor(index: number): string {
  return SERIES[index] ?? fromHsl(index * GOLDEN_ANGLE, 0.6, 0.4 + (index % 3) * 0.09);
}

function fromHsl(hue: number, saturation: number, lightness: number): string {
  const channel = (offset: number) => {
    const sector = (offset + hue / 30) % 12;
    const value = lightness - saturation * Math.min(lightness, 1 - lightness) * Math.max(-1, Math.min(sector - 3, 9 - sector, 1));
    return Math.round(value * 255).toString(16).padStart(2, "0");
  };
  return `#${channel(0)}${channel(8)}${channel(4)}`;
}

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
