/** The parts of the settings menu that show who is logged in and select the tenant. */
import { useState } from "preact/hooks";
import { Note } from "../parts/notes";
import { Toggle } from "../parts/page";
import { logOut, storedAuthorization } from "./credentials";
import { ALL_TENANTS, ANONYMOUS, isRestricted, parseTenants, readableTenants } from "./grants";
import { chooseTenant, may, session } from "./session";

const ROLES = ["read", "write", "admin", "operator"] as const;

export function Account() {
  const { identity } = session();
  return identity && <>
    <div class="row">
      <h2 class="grow">{identity.name}</h2>
      {/* Credentials from a proxy or a client certificate are not ours to remove. */}
      {storedAuthorization() && <button type="button" onClick={logOut}>Log out</button>}
    </div>
    {ROLES.some(may) && <p class="soft">Roles: {ROLES.filter(may).join(", ")}{isRestricted(session()) && ". You can read only some series."}</p>}
  </>;
}

export function TenantChoice() {
  const { identity, tenant } = session();
  const [text, setText] = useState(tenant);
  const [error, setError] = useState<string>();
  const granted = identity ? readableTenants(identity) : [ALL_TENANTS];
  const isAny = granted.includes(ALL_TENANTS);
  if (!isAny && granted.length < 2) return null;
  const isChosen = (name: string) => text.split("|").includes(name);
  const apply = (event: Event) => {
    event.preventDefault();
    try {
      chooseTenant(parseTenants(text));
    } catch (reason) {
      setError((reason as Error).message);
    }
  };
  return <>
    <h2>Tenant</h2>
    <form class={isAny ? "joined" : "granted"} onSubmit={apply}>
      {isAny
        ? <input type="text" aria-label="Tenant" placeholder={ANONYMOUS} spellcheck={false} value={text} onInput={(event) => setText(event.currentTarget.value)} />
        : <div>{granted.map((name) => <Toggle key={name} label={name} isOn={isChosen(name)}
          onChange={(isOn) => setText(granted.filter((one) => (one === name ? isOn : isChosen(one))).join("|"))} />)}</div>}
      <button type="submit" disabled={!isAny && !text}>Apply</button>
    </form>
    {error && <Note kind="error">{error}</Note>}
    <p class="soft">Queries can read several tenants at once{isAny && <>, as in <code>team-a|team-b</code></>}.</p>
  </>;
}
