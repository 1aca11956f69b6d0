/** Requests to the node that served the page. */
import { tenantHeader } from "../lib/tenant";

export interface Answer<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}

export type Parameters = Record<string, string | number | undefined>;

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
  const given = Object.entries(parameters).filter((entry): entry is [string, string | number] => entry[1] !== undefined && entry[1] !== "");
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)]));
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

async function ask<T>(address: URL, init: RequestInit): Promise<Answer<T>> {
  const response = await reach(address, { ...init, headers: tenantHeader() });
  if (!response.ok) throw await failure(response);
  return response.json();
}

/** `GET /api/v1/…` */
export function get<T>(path: string, parameters: Parameters = {}, signal?: AbortSignal): Promise<Answer<T>> {
  const address = url(`api/v1/${path}`);
  form(parameters).forEach((value, name) => address.searchParams.append(name, value));
  return ask(address, { signal: signal ?? null });
}

/** Sends `POST /api/v1/…` with a form body, because an expression may be too long for a URL. */
export function post<T>(path: string, parameters: Parameters, signal?: AbortSignal): Promise<Answer<T>> {
  return ask(url(`api/v1/${path}`), { method: "POST", body: form(parameters), signal: signal ?? null });
}

/** Fetches a JSON file that is embedded in the binary. */
export async function asset<T>(name: string): Promise<T> {
  const response = await reach(url(`assets/${name}`), {});
  if (!response.ok) throw await failure(response);
  return response.json();
}

/** Sends a request to the Alertmanager API, `/api/v2/…`. */
export async function alertmanager<T>(path: string, method = "GET", body?: unknown): Promise<T> {
  const headers = tenantHeader();
  const init = body === undefined ? { method, headers } : { method, body: JSON.stringify(body), headers: { ...headers, "content-type": "application/json" } };
  const response = await reach(url(`api/v2/${path}`), init);
  if (!response.ok) throw await failure(response);
  const text = await response.text();
  return JSON.parse(text || "null");
}
