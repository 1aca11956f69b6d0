/** The settings menu. The settings apply to all pages and are stored in the browser. */
import { useEffect, useRef } from "preact/hooks";
import { Account, TenantChoice } from "../access/account";
import { ANONYMOUS } from "../access/grants";
import { session } from "../access/session";
import { prefer, usePreferences, type Preferences } from "../lib/preferences";
import { Toggle } from "../parts/page";

const TEXTS: Record<keyof Preferences, string> = {
  completes: "Autocompletion", checks: "Check syntax while typing", highlights: "Syntax highlighting", remembers: "Query history",
  warns: "Show query warnings", notes: "Show query info notices",
};

export function Settings() {
  const chosen = usePreferences();
  const { identity, tenant } = session();
  // The tenant "anonymous" would look like not being logged in.
  const caption = tenant && tenant !== ANONYMOUS ? tenant : identity?.name;
  const menu = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (event: Event) => {
      const isLeft = event instanceof KeyboardEvent ? event.key === "Escape" : !menu.current?.contains(event.target as Element);
      if (isLeft && menu.current?.open) menu.current.open = false;
    };
    document.addEventListener("pointerdown", close);
    document.addEventListener("keydown", close);
    return () => {
      document.removeEventListener("pointerdown", close);
      document.removeEventListener("keydown", close);
    };
  }, []);
  return <details class="settings" ref={menu}>
    <summary class="choose" aria-label={caption ? `Settings: ${caption}` : "Settings"} title="Settings">⚙{caption && <span class="tenant"> {caption}</span>}</summary>
    <div class="card">
      <Account />
      <TenantChoice />
      <h2>Queries</h2>
      {(Object.keys(TEXTS) as (keyof Preferences)[]).map((one) => <Toggle key={one} label={TEXTS[one]} isOn={chosen[one]} onChange={(isOn) => prefer({ [one]: isOn })} />)}
    </div>
  </details>;
}
