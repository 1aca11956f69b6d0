/** The identity and tenant of this page. They are fixed when it loads, so that a choice in another tab cannot change what it shows. */
import { hasRole, initialTenant, obstacle, type Need, type Role, type Session } from "./grants";
import { PERSONAL } from "./personal";

const KEY = PERSONAL.tenant;

let current: Session = { identity: null, mimirApi: false, tenant: "" };

export const session = () => current;
export const tenant = () => current.tenant;
export const may = (role: Role) => hasRole(current, role);
export const canRead = (need: Need) => !obstacle(current, need);

export function startSession({ identity, mimirApi }: Omit<Session, "tenant">) {
  const linked = linkedTenant();
  const remembered = linked ?? sessionStorage.getItem(KEY) ?? localStorage.getItem(KEY) ?? "";
  sessionStorage.setItem(KEY, remembered);
  // A link to a tenant that the identity cannot read must not show the data of another.
  current = { identity, mimirApi, tenant: linked ?? initialTenant(identity, remembered) };
}

/** Returns the tenant in the URL, which a link selects for its tab. The node refuses an invalid one with the reason. */
const linkedTenant = () => new URLSearchParams(location.search).get("tenant") || undefined;

/** Selects the tenant of this tab and of new tabs. Reloads the page, because everything on it belongs to the previous tenant. */
export function chooseTenant(name: string) {
  for (const storage of [sessionStorage, localStorage]) storage.setItem(KEY, name);
  if (linkedTenant()) {
    const address = new URLSearchParams(location.search);
    address.delete("tenant");
    history.replaceState(null, "", `${location.pathname}?${address}${location.hash}`);
  }
  location.reload();
}
