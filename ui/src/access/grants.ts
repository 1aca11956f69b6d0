/** Decides what the web UI offers to an identity. The node enforces the grants; this only avoids requests that it would refuse. */

export type Role = "read" | "write" | "admin" | "operator";

export interface Identity {
  name: string;
  grants: Grant[];
}

/** A restricted grant has enforced matchers. With `pattern`, the one `*` in `tenant` stands for any text. */
interface Grant { role: Role; tenant: string; restricted?: boolean; pattern?: boolean }

export interface Session {
  /** Null unless the node enforces auth.yml. */
  identity: Identity | null;
  /** Whether the node serves the rules and Alertmanagers of tenants. */
  mimirApi: boolean;
  /** One tenant, or several joined by `|`. If it is empty, requests carry no tenant header and the node or a proxy chooses. */
  tenant: string;
}

/** What a page reads: the series of any number of tenants, other data of one tenant, its rules and Alertmanager, or the cluster's state. */
export type Need = "nothing" | "series" | "tenant" | "alerting" | "tenant or cluster" | "cluster";

export const ANONYMOUS = "anonymous";
export const ALL_TENANTS = "*";

export const tenantsOf = (tenant: string) => (tenant || ANONYMOUS).split("|");

function covers({ tenant, pattern }: Grant, id: string): boolean {
  if (!pattern) return tenant === id || tenant === ALL_TENANTS;
  const [prefix = "", suffix = ""] = tenant.split("*");
  return id !== ANONYMOUS && id.startsWith(prefix) && id.slice(prefix.length).endsWith(suffix);
}

/** Returns whether the session has the role in all of its selected tenants. */
export function hasRole({ identity, tenant }: Pick<Session, "identity" | "tenant">, role: Role): boolean {
  return !identity || tenantsOf(tenant).every((one) => identity.grants.some((grant) => grant.role === role && covers(grant, one)));
}

/** Returns whether the session may read only some series of a selected tenant. */
export function isRestricted({ identity, tenant }: Session): boolean {
  const whole = identity && { ...identity, grants: identity.grants.filter((grant) => !grant.restricted) };
  return hasRole({ identity, tenant }, "read") && !hasRole({ identity: whole, tenant }, "read");
}

/** Returns the tenants that the identity may read, with `*` for those that a user has to type in. */
export const readableTenants = ({ grants }: Identity) =>
  [...new Set(grants.filter(({ role }) => role === "read").map(({ tenant, pattern }) => (pattern ? ALL_TENANTS : tenant)))];

/** Returns the remembered tenant if the identity may read it, and otherwise one that it may read. */
export function initialTenant(identity: Identity | null, remembered: string): string {
  if (!identity) return remembered;
  return [remembered || ANONYMOUS, ANONYMOUS, ...readableTenants(identity).filter((tenant) => tenant !== ALL_TENANTS)].find((tenant) => hasRole({ identity, tenant }, "read")) ?? "";
}

/** Parses a tenant ID, or several that are separated by `|`. Throws an error that quotes an invalid ID. */
export function parseTenants(text: string): string {
  const ids = text.split("|").map((id) => id.trim()).filter(Boolean);
  const invalid = ids.find((id) => !/^[\w!.*'()-]{1,150}$/.test(id) || id === "." || id === "..");
  if (invalid) throw new Error(`"${invalid}" is not a tenant ID. Use up to 150 letters, digits and the characters ! - _ . * ' ( )`);
  return [...new Set(ids)].join("|");
}

/** Returns whether the selected tenant has its own rules and Alertmanager, which are served below `/mimir`. */
export const hasOwnAlerting = ({ mimirApi, tenant }: Session) => mimirApi && tenant !== "" && tenant !== ANONYMOUS;

export type Obstacle = "read" | "operator" | "restricted" | "several tenants" | "no alerting";

/** Returns why the session cannot read what a page needs, if it cannot. */
export function obstacle(session: Session, need: Need): Obstacle | undefined {
  if (need === "nothing") return undefined;
  if (need === "cluster") return hasRole(session, "operator") ? undefined : "operator";
  if (need === "tenant or cluster" && hasRole(session, "operator")) return undefined;
  if (!hasRole(session, "read")) return "read";
  if (need === "series") return undefined;
  if (tenantsOf(session.tenant).length > 1) return "several tenants";
  if (isRestricted(session)) return "restricted";
  // Without auth.yml, every tenant sees the rules of `anonymous` instead.
  return need === "alerting" && session.identity && session.tenant !== ANONYMOUS && !session.mimirApi ? "no alerting" : undefined;
}
