/** Keeps the `Authorization` header from the login form. It is not a cookie, so other sites cannot make the browser send it. */
import { PERSONAL, forgetPersonal } from "./personal";

const KEY = PERSONAL.authorization;
/** The time of the browser's last logout, and in a tab's own storage that of the last one that the tab has followed. */
const LOGOUT = "last-logout";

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

/** Logs out of all tabs, including this one. The logout is stored, because a tab that is on another site would miss a message. */
export function logOut() {
  forgetPersonal(localStorage);
  localStorage.setItem(LOGOUT, String(Date.now()));
  leavePage();
}

/** Must run before the credentials are first read. */
export function watchLogout() {
  followLogout();

  // Back can restore a page after its tab has followed the logout, so the page keeps its own record.
  const known = lastLogout();
  const check = () => {
    if (lastLogout() !== known) leavePage();
  };
  for (const event of ["storage", "pageshow"]) window.addEventListener(event, check);
}

const lastLogout = () => localStorage.getItem(LOGOUT) ?? "";

function followLogout() {
  if ((sessionStorage.getItem(LOGOUT) ?? "") === lastLogout()) return;
  forgetPersonal(sessionStorage);
  sessionStorage.setItem(LOGOUT, lastLogout());
}

/** A reload would show the next user the query in the URL. */
function leavePage() {
  followLogout();
  document.body.replaceChildren();
  location.replace(new URL("query", document.baseURI));
}
