/** The tenant whose series the web UI shows. If it is empty, requests carry no tenant header and the node or a proxy chooses. */
const KEY = "tenant";
const HEADER = "X-Scope-OrgID";

export const tenant = (): string => (typeof localStorage === "undefined" ? "" : localStorage.getItem(KEY) ?? "");

/** Reloads the page, because everything on it belongs to the previous tenant. */
export function chooseTenant(name: string) {
  localStorage.setItem(KEY, name.trim());
  location.reload();
}

export const tenantHeader = (): Record<string, string> => (tenant() ? { [HEADER]: tenant() } : {});
