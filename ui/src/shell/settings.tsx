/** The settings menu. The settings apply to all pages and are stored in the browser. */
import { useEffect, useRef, useState } from "preact/hooks";
import { prefer, usePreferences, type Preferences } from "../lib/preferences";
import { chooseTenant, tenant } from "../lib/tenant";
import { Toggle } from "../parts/page";

const TEXTS: Record<keyof Preferences, string> = {
  completes: "Autocompletion", checks: "Check syntax while typing", highlights: "Syntax highlighting", remembers: "Query history",
  warns: "Show query warnings", notes: "Show query info notices",
};

export function Settings() {
  const chosen = usePreferences();
  const [name, setName] = useState(tenant);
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
    <summary class="choose" aria-label="Settings" title="Settings">⚙{tenant() && <span class="tenant"> {tenant()}</span>}</summary>
    <div class="card">
      <h2>Queries</h2>
      {(Object.keys(TEXTS) as (keyof Preferences)[]).map((one) => <Toggle key={one} label={TEXTS[one]} isOn={chosen[one]} onChange={(isOn) => prefer({ [one]: isOn })} />)}
      <h2>Tenant</h2>
      <form class="joined" onSubmit={(event) => {
        event.preventDefault();
        chooseTenant(name);
      }}>
        <input type="text" aria-label="Tenant" placeholder="anonymous" spellcheck={false} value={name} onInput={(event) => setName(event.currentTarget.value)} />
        <button type="submit">Apply</button>
      </form>
      <p class="soft">The tenant whose series are shown. It is sent in the <code>X-Scope-OrgID</code> header.</p>
    </div>
  </details>;
}
