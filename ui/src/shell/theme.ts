/** The light, dark or system theme. The style sheet defines both variants of each colour and follows `color-scheme`. */
export const THEMES = ["system", "light", "dark"] as const;
export type Theme = (typeof THEMES)[number];

const KEY = "theme";

export function chosenTheme(): Theme {
  return THEMES.find((theme) => theme === localStorage.getItem(KEY)) ?? "system";
}

export function chooseTheme(theme: Theme) {
  localStorage.setItem(KEY, theme);
  applyTheme(theme);
}

export function applyTheme(theme: Theme) {
  document.documentElement.style.colorScheme = theme === "system" ? "" : theme;
  // Charts read their colours from the style sheet, so they have to be redrawn.
  window.dispatchEvent(new Event(THEME_CHANGED));
}

export const THEME_CHANGED = "themechanged";
