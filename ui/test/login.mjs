// Logs in to and out of the web UI of a running node, in Chromium.
//   node test/login.mjs http://localhost:9090 TOKEN
// The token reads the tenants `team.a` and `b`, which have the metrics `of_a` and `of_b`. The user `ops`, with the password `één`, is an operator.
import assert from "node:assert/strict";
import { chromium } from "playwright-core";

const [node, token] = process.argv.slice(2);
// Test machines can be slow and shared.
const TIMEOUT_MS = 60_000;

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
const context = await browser.newContext({ baseURL: node });
context.setDefaultTimeout(TIMEOUT_MS);
const faults = [];
context.on("weberror", (error) => faults.push(error.error().stack));
context.on("response", (response) => (response.status() === 403 || response.headers()["www-authenticate"]) && faults.push(`${response.status()} ${response.url()}`));
const page = await context.newPage();
const click = (name) => page.getByRole("button", { name, exact: true }).click();
const shows = (hasText, tab = page) => tab.locator("main", { hasText }).waitFor();

async function logIn(fields) {
  for (const [label, text] of Object.entries(fields)) await page.getByLabel(label, { exact: true }).fill(text);
  await click("Log in");
}

await page.goto('?g0.expr={__name__=~"of_."}');
await logIn({ Token: "wrong" });
await shows("This token is unknown");
await page.getByLabel("Stay logged in").check();
await logIn({ Token: token });
await shows("of_b");

await page.getByLabel("Settings").click();
await page.getByLabel("team.a").check();
await click("Apply");
await shows('of_a{__tenant_id__="team.a"}');
await page.goto("tsdb-status");
await click("Show team.a");
await shows("of_a");

const other = await context.newPage();
await other.goto("flags");
await shows("This page needs the role operator", other);
const away = await context.newPage();
await away.goto("query?g0.expr=of_a");
await away.getByRole("button", { name: "Execute" }).click();
// A login without "Stay logged in" is in the storage of its tab.
await away.evaluate(() => sessionStorage.setItem("authorization", localStorage.getItem("authorization")));
await away.goto("about:blank");
await page.getByLabel("Settings").click();
await click("Log out");
for (const tab of [page, other]) await shows("Stay logged in", tab);
await away.goBack({ waitUntil: "commit" });
await shows("Stay logged in", away);
for (const tab of [page, other, away]) assert.doesNotMatch(await tab.evaluate(() => JSON.stringify([localStorage, sessionStorage])), /Bearer|of_a|team/);

await click("User and password");
await logIn({ User: "ops", Password: "één" });
await shows("This page needs the role read");
await page.goto("flags");
await shows("--storage.path");
assert.equal(await page.evaluate(() => localStorage.getItem("authorization")), null, "neither the token nor the password outlives the tab");

await browser.close();
assert.deepEqual(faults, []);
