// Opens pages of a running node in Chromium. Each page must show the expected texts, log no errors, fit a narrow screen, and have no
// serious axe violations.
//   node test/browser.mjs http://localhost:9090 pages.json
// The file contains a list of [path, expected texts].
import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { chromium } from "playwright-core";

const [node, list] = process.argv.slice(2);
const axe = createRequire(import.meta.url).resolve("axe-core/axe.min.js");
// Test machines can be slow and shared.
const TIMEOUT_MS = 60_000;
const VIEWS = [
  { viewport: { width: 1400, height: 900 }, colorScheme: "light" },
  { viewport: { width: 360, height: 740 }, colorScheme: "dark" },
];

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
const faults = [];

async function look(page, path, texts) {
  await page.goto(new URL(path, node).href);
  for (const text of texts) {
    await page.waitForFunction((wanted) => document.body.innerText.includes(wanted), text)
      .catch(async () => faults.push(`${path}: no "${text}" in\n${await page.innerText("body")}`));
  }
  const overflow = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
  if (overflow > 0) faults.push(`${path}: ${overflow} px wider than the screen`);
  const { violations } = await page.evaluate(() => globalThis.axe.run({ resultTypes: ["violations"] }));
  const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
  faults.push(...serious.map(({ id, nodes }) => `${path}: axe: ${id}: ${nodes.map((one) => `${one.html} ${one.any[0]?.message ?? ""}`).join("\n  ")}`));
}

for (const view of VIEWS) {
  // An init script is exempt from the page's Content Security Policy.
  const context = await browser.newContext({ ...view, reducedMotion: "reduce" });
  context.setDefaultTimeout(TIMEOUT_MS);
  await context.addInitScript({ path: axe });
  const page = await context.newPage();
  page.on("console", (message) => message.type() === "error" && faults.push(`${page.url()}: ${message.text()}`));
  page.on("pageerror", (error) => faults.push(`${page.url()}: ${error.stack}`));
  for (const [path, texts] of JSON.parse(await readFile(list, "utf8"))) await look(page, path, texts);
  await context.close();
}
await browser.close();
if (faults.length) {
  console.error([...new Set(faults)].join("\n"));
  process.exitCode = 1;
}
