/** User preferences for all pages, stored in the browser. */
import { useEffect, useState } from "preact/hooks";

const CHOICES = { completes: true, checks: true, highlights: true, remembers: true, warns: true, notes: true };
export type Preferences = typeof CHOICES;

const KEY = "preferences";
const CHANGED = "preferenceschanged";

export function preferences(): Preferences {
  try {
    const kept = JSON.parse(localStorage.getItem(KEY) ?? "{}");
    return Object.fromEntries(Object.entries(CHOICES).map(([name, value]) => [name, typeof kept?.[name] === "boolean" ? kept[name] : value])) as Preferences;
  } catch {
    return CHOICES;
  }
}

export function prefer(change: Partial<Preferences>) {
  localStorage.setItem(KEY, JSON.stringify({ ...preferences(), ...change }));
  window.dispatchEvent(new Event(CHANGED));
}

export function usePreferences(): Preferences {
  const [chosen, setChosen] = useState(preferences);
  useEffect(() => {
    const read = () => setChosen(preferences());
    window.addEventListener(CHANGED, read);
    return () => window.removeEventListener(CHANGED, read);
  }, []);
  return chosen;
}
