/** The element that a chart is drawn into. */
import { useEffect, useRef, useState } from "preact/hooks";
import { THEME_CHANGED } from "../shell/theme";

/** Calls `draw`, and calls it again when the theme changes. `draw` returns a cleanup function. `label` is for screen readers. */
export function Chart({ draw, label }: { draw: (parent: HTMLElement) => () => void; label: string }) {
  const place = useRef<HTMLDivElement>(null);
  const [theme, setTheme] = useState(0);
  useEffect(() => {
    const changed = () => setTheme((before) => before + 1);
    const system = matchMedia("(prefers-color-scheme: dark)");
    window.addEventListener(THEME_CHANGED, changed);
    system.addEventListener("change", changed);
    return () => {
      window.removeEventListener(THEME_CHANGED, changed);
      system.removeEventListener("change", changed);
    };
  }, []);
  useEffect(() => (place.current ? draw(place.current) : undefined), [draw, theme]);
  // oxlint-disable-next-line jsx-a11y/no-noninteractive-tabindex -- the arrow, plus and minus keys pan and zoom
  return <div ref={place} class="chart" role="img" aria-label={label} tabindex={0} />;
}
