import assert from "node:assert/strict";
import { beforeEach, test } from "node:test";
import { logIn, logOut, storedAuthorization, watchLogout } from "../src/access/credentials";
import { chooseTenant, startSession } from "../src/access/session";
import { prefer } from "../src/lib/preferences";
import { recent, remember } from "../src/query/recent";

/** As in a browser, the items are the object's own properties. */
class FakeStorage {
  [key: string]: unknown;
  getItem(key: string) { return this[key] ?? null; }
  setItem(key: string, value: string) { this[key] = value; }
  removeItem(key: string) { delete this[key]; }
}

const define = (values: object) => Object.entries(values).forEach(([name, value]) => Object.defineProperty(globalThis, name, { value, configurable: true }));

/** Loads a page in the tab that has this storage. `resume` makes it the current page again, as Back does. */
function load(sessionStorage = new FakeStorage()) {
  const window = new EventTarget();
  const location = { href: "http://localhost/query?g0.expr=secret", reload() {}, replace(next: URL) { this.href = String(next); } };
  const body = { text: "secret", replaceChildren() { this.text = ""; } };
  const globals = { window, sessionStorage, location, document: { body, baseURI: "http://localhost/" } };
  define(globals);
  watchLogout();
  const resume = (event: string) => {
    define(globals);
    window.dispatchEvent(new Event(event));
  };
  return { sessionStorage, resume, shown: () => `${location.href} ${body.text}` };
}

function work(name: string) {
  logIn(`Bearer ${name}-secret`, false);
  startSession({ identity: { name, grants: [] }, mimirApi: false });
  chooseTenant("secret");
  remember(`up{owner="${name}-secret"}`);
}

beforeEach(() => define({ localStorage: new FakeStorage() }));

test("a logout leaves only the preferences in the browser", () => {
  const page = load();
  prefer({ notes: false });
  work("ann");
  logOut();
  assert.doesNotMatch(JSON.stringify([localStorage, sessionStorage, page.shown()]), /secret|ann/);
  assert.ok(localStorage.getItem("preferences"));
});

test("a logout reaches a tab that is open, one that Back restores, and one that loads again", () => {
  const [open, restored, reloaded] = [0, 1, 2].map(() => {
    const page = load();
    work("ann");
    return page;
  });
  load();
  logOut();
  for (const comeBack of [() => open!.resume("storage"), () => restored!.resume("pageshow"), () => load(reloaded!.sessionStorage)]) {
    comeBack();
    assert.doesNotMatch(JSON.stringify(sessionStorage), /secret/);
  }
  assert.doesNotMatch(open!.shown() + restored!.shown(), /secret/);
});

test("a page from before a logout is emptied without ending the next login", () => {
  const earlier = load();
  work("ann");
  load(earlier.sessionStorage);
  logOut();
  const later = load(earlier.sessionStorage);
  work("bob");
  for (const page of [earlier, later]) page.resume("pageshow");
  assert.deepEqual([earlier, later].map((page) => page.shown().includes("secret")), [false, true]);
  assert.equal(storedAuthorization(), "Bearer bob-secret");
});

test("an identity does not see the queries of one that has not logged out", () => {
  load();
  work("ann");
  work("bob");
  assert.deepEqual(recent(), ['up{owner="bob-secret"}']);
});
