// Runs checks in tabs of Chromium. They use the web UI of `src`, or with `EMBEDDED=1` that of the binary, to try an earlier release.
import { chromium } from "playwright-core";
import { files } from "../build.mjs";

// Test machines can be slow and shared.
const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 120_000);
const SCREENS = { light: { width: 1400, height: 900 }, dark: { width: 360, height: 740 } };

export const built = await files();

export const shows = (page, wanted) =>
  page.waitForFunction((one) => (typeof one === "string" ? document.body.innerText.includes(one) : one.test(document.body.innerText)), wanted, { polling: 200 });

/** With `SCREENSHOTS=FOLDER`, saves the page in both themes and sizes. */
export async function photograph(page, name) {
  if (!process.env.SCREENSHOTS) return;
  for (const [colorScheme, size] of Object.entries(SCREENS)) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${colorScheme}.png`, fullPage: true });
  }
}

/** `inTab` reports a failed check and sets the exit code, so that the other checks still run. */
export async function startBrowser(baseURL, options = {}) {
  const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
  async function inTab(claim, path, check) {
    const context = await browser.newContext({ baseURL, ...options });
    context.setDefaultTimeout(TIMEOUT_MS);
    await context.route(/assets\/(main\.js|editor\.js|style\.css)$/, (route) => {
      const name = route.request().url().split("/").pop();
      return process.env.EMBEDDED ? route.continue() : route.fulfill({ body: built.get(name), contentType: name.endsWith(".js") ? "text/javascript" : "text/css" });
    });
    const page = await context.newPage();
    const fail = async (error) => {
      process.exitCode = 1;
      console.error(`failed: ${claim}: ${path}\n${error.stack}\n${await page.innerText("body")}\n`);
    };
    page.on("pageerror", fail);
    await page.goto(path).then(() => check(page)).catch(fail);
    await context.close();
  }
  return { browser, inTab };
}
