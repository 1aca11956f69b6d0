/** Keeps the `Authorization` header from the login form. It is not a cookie, so other sites cannot make the browser send it. */

const KEY = "authorization";
const LOGOUT = "logout";

export const bearer = (token: string) => `Bearer ${token.trim()}`;
export const basic = (user: string, password: string) => `Basic ${btoa(String.fromCodePoint(...new TextEncoder().encode(`${user}:${password}`)))}`;

export const storedAuthorization = () => sessionStorage.getItem(KEY) ?? localStorage.getItem(KEY);

/** Unless `isKept`, the credentials last only as long as the tab. */
export function logIn(authorization: string, isKept: boolean) {
  forgetCredentials();
  (isKept ? localStorage : sessionStorage).setItem(KEY, authorization);
  location.reload();
}

export function forgetCredentials() {
  for (const storage of [sessionStorage, localStorage]) storage.removeItem(KEY);
}

/** Logs out of all tabs, including this one. */
export function logOut() {
  // oxlint-disable-next-line unicorn/require-post-message-target-origin -- a broadcast channel reaches only its own origin
  new BroadcastChannel(LOGOUT).postMessage(null);
}

export function watchLogout() {
  new BroadcastChannel(LOGOUT).addEventListener("message", () => {
    forgetCredentials();
    location.reload();
  });
}
