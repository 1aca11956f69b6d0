/** Requests to the node that served the page. */
import { storedAuthorization } from "../access/credentials";
import { hasOwnAlerting, type Session } from "../access/grants";
import { session, tenant } from "../access/session";

/** The window's event for a request whose credentials were refused. */
export const UNAUTHORIZED = "unauthorized";

export interface Answer<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}

export type Parameters = Record<string, string | string[] | number | undefined>;
type Reviver = (key: string, value: unknown) => unknown;

/**
 * Resolves a path against the root of the web UI. The page's URL may contain a username and password, which `fetch` rejects, so they are
 * removed. The browser still sends the credentials.
 */
export function url(path: string): URL {
  const found = new URL(path, document.baseURI);
  found.username = found.password = "";
  return found;
}

function form(parameters: Parameters): URLSearchParams {
  const pairs = Object.entries(parameters).flatMap(([name, values = []]) => [values].flat().map((value) => [name, String(value)]));
  return new URLSearchParams(pairs.filter(([, value]) => value !== ""));
}

/** Replaces the browser's generic network error with a message that names the node. */
async function reach(address: URL, init: RequestInit): Promise<Response> {
  try {
    return await fetch(address, init);
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw new Error(`${address.host} is not responding. Check that the node is running and reachable from this computer`, { cause: error });
  }
}

/** A response with an HTTP error status. */
export class RequestError extends Error {
  constructor(message: string, readonly status: number) {
    super(message);
  }
}

/** A body that is not JSON comes from a proxy, or from a node that is starting. */
async function failure(response: Response): Promise<RequestError> {
  const text = await response.text();
  const status = `${response.status} ${response.statusText}`.trim();
  try {
    const body = JSON.parse(text);
    return new RequestError(typeof body === "string" ? body : body.error || body.message || status, response.status);
  } catch {
    const isHtml = text.trimStart().startsWith("<");
    return new RequestError(text && !isHtml ? `${status}: ${text.trim()}` : status, response.status);
  }
}

export const isUnauthorized = (error: unknown) => error instanceof RequestError && error.status === 401;

/** `X-Requested-With` tells the node not to make the browser open its own password dialog. */
const loginHeaders = (authorization: string | null) => ({ "X-Requested-With": "XMLHttpRequest", ...(authorization && { authorization }) });

/** Asks the node whose credentials these are. A proxy or a client certificate may provide them instead. */
export async function identify(authorization: string | null): Promise<Omit<Session, "tenant">> {
  const response = await reach(url("api/v1/status/identity"), { headers: loginHeaders(authorization) });
  if (!response.ok) throw await failure(response);
  return (await response.json()).data;
}

const json = (reviver?: Reviver) => async (response: Response) => JSON.parse(await response.text() || "null", reviver);

type Init = RequestInit & { headers?: Record<string, string> };

async function ask<T>(path: string, init: Init, read: (response: Response) => Promise<T> = json()): Promise<T> {
  // The cluster's own Alertmanager refuses changes that name another tenant.
  const named = path.startsWith("api/v2/") ? "" : tenant();
  const headers = { ...init.headers, ...loginHeaders(storedAuthorization()), ...(named && { "X-Scope-OrgID": named }) };
  const response = await reach(url(path), { ...init, headers });
  if (response.status === 401) window.dispatchEvent(new Event(UNAUTHORIZED));
  if (!response.ok) throw await failure(response);
  try {
    return await read(response);
  } catch (error) {
    throw new Error("The response is incomplete, because the request failed midway or the connection was lost", { cause: error });
  }
}

/** These routes are about the selected tenant only below `/mimir`. */
const ALERTING_PATHS = new Set(["rules", "status/notifications"]);

/** `GET /api/v1/…` */
export function get<T>(path: string, parameters: Parameters = {}, signal?: AbortSignal): Promise<Answer<T>> {
  const prefix = ALERTING_PATHS.has(path) && hasOwnAlerting(session()) ? "mimir/prometheus/" : "";
  const query = form(parameters);
  return ask(`${prefix}api/v1/${path}${query.size ? `?${query}` : ""}`, { signal: signal ?? null });
}

/** `GET /api/v1/…`, for Mimir's routes whose response has no envelope. */
export const getPlain = <T>(path: string) => ask<T>(`api/v1/${path}`, {});

/** Sends `POST /api/v1/…` with a form body, because an expression may be too long for a URL. */
export function post<T>(path: string, parameters: Parameters, signal?: AbortSignal, reviver?: Reviver): Promise<Answer<T>> {
  return ask(`api/v1/${path}`, { method: "POST", body: form(parameters), signal: signal ?? null }, json(reviver));
}

/** `POST /api/v1/…`, for a response that is a file. */
export const file = (path: string, parameters: Parameters) => ask(`api/v1/${path}`, { method: "POST", body: form(parameters) }, (response) => response.blob());

/** `DELETE /api/v1/…` */
export const remove = (path: string) => ask<unknown>(`api/v1/${path}`, { method: "DELETE" });

/** Fetches a JSON file that is embedded in the binary. */
export async function asset<T>(name: string): Promise<T> {
  const response = await reach(url(`assets/${name}`), {});
  if (!response.ok) throw await failure(response);
  return response.json();
}

/** Sends a request to the API of the selected tenant's Alertmanager, `/api/v2/…`. */
export function alertmanager<T>(path: string, method = "GET", body?: unknown): Promise<T> {
  const init = body === undefined ? { method } : { method, body: JSON.stringify(body), headers: { "content-type": "application/json" } };
  return ask(`${hasOwnAlerting(session()) ? "mimir/alertmanager/" : ""}api/v2/${path}`, init);
}
