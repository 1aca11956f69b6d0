// Tests keyboard, mouse and touch interaction with the web UI of a running node, in Chromium.
//   node test/interaction.mjs http://localhost:9090 [part of a test name]
// The node must have `drawn{job="api"}`, `drawn{job="db"}` and `waits_bucket`, with samples in the last hour.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { chromium } from "playwright-core";

/** @typedef {import("playwright-core").Page} Page */

const [node, only = ""] = process.argv.slice(2);
// Test machines can be slow and shared.
const TIMEOUT_MS = Number(process.env.TIMEOUT_MS ?? 60_000);
/** Runs for many minutes: each of its 10,800 steps computes the median of five million samples. */
const ENDLESS = "quantile_over_time(0.5, sin(vector(time()))[60d:1s])";

const open = (page, path) => page.goto(new URL(path, node).href);
const editor = (page) => page.getByRole("textbox", { name: "Expression" });
const button = (page, name) => page.getByRole("button", { name, exact: true });
const shows = (place, selector, hasText) => place.locator(selector, { hasText }).first().waitFor();
const address = (page, name) => page.evaluate((wanted) => new URLSearchParams(location.search).get(wanted), name);

/** Types a prefix and clicks a completion. The editor ignores the keyboard for a moment after the list opens. */
async function complete(page, typed, offered, result) {
  await page.keyboard.type(typed);
  // The list of the previous keystroke stays visible until the new one has loaded, and ignores clicks.
  const list = page.locator(".cm-tooltip-autocomplete:not(.cm-tooltip-autocomplete-disabled)");
  await list.getByRole("option").filter({ has: page.getByText(offered, { exact: true }) }).click();
  await shows(page, ".cm-content", result);
}

/** Runs `act`, waits for the graph to be drawn, and returns the time range that it requested. */
async function spanAfter(page, act) {
  const [response] = await Promise.all([page.waitForResponse(/query_range/), act()]);
  await page.locator(".answer[aria-busy=false] .u-over").waitFor();
  const asked = new URLSearchParams(response.request().postData());
  return { end: Number(asked.get("end")), range: Math.round(asked.get("end") - asked.get("start")) };
}

/** Asserts that `act` scales the range by `factor` and moves its end by `shift` times its length, and that a reload keeps the range. */
async function moves(page, act, factor, shift) {
  const before = await spanAfter(page, () => open(page, "query?g0.expr=drawn&g0.tab=graph"));
  const { x, y, width, height } = await page.locator(".u-over").boundingBox();
  const after = await spanAfter(page, () => act((share) => ({ x: x + share * width, y: y + height / 2 })));
  const errors = [after.range / before.range - factor, (after.end - before.end) / before.range - shift];
  assert.ok(errors.every((error) => Math.abs(error) < 0.02), JSON.stringify({ before, after }));
  assert.deepEqual(await spanAfter(page, () => page.reload()), after);
}

async function drag({ mouse }, from, to) {
  await mouse.move(from.x, from.y);
  await mouse.down();
  await mouse.move(to.x, to.y, { steps: 4 });
  await mouse.up();
}

/** Touches the first set of points, moves the fingers through the remaining sets, and lifts them. */
async function touch(page, ...path) {
  const session = await page.context().newCDPSession(page);
  for (const [index, touchPoints] of path.entries()) await session.send("Input.dispatchTouchEvent", { type: index ? "touchMove" : "touchStart", touchPoints });
  await session.send("Input.dispatchTouchEvent", { type: "touchEnd", touchPoints: [] });
}

/** @type {Record<string, (page: Page) => Promise<void>>} */
const WIDE = {
  async "a function, a metric, a label and a value are completed"(page) {
    await open(page, "query");
    await editor(page).click();
    await complete(page, "cei", "ceil", /^ceil$/);
    await complete(page, "(dra", "drawn", "ceil(drawn)");
    await complete(page, "{j", "job", "ceil(drawn{job})");
    await complete(page, '="a', "api", 'ceil(drawn{job="api"})');
  },
  async "hovering over a function shows its help"(page) {
    await open(page, "query?g0.expr=ceil(drawn)");
    await editor(page).getByText("ceil").hover();
    await shows(page, ".cm-help", /round up/i);
  },
  async "an error is shown below the expression until it is fixed"(page) {
    await open(page, "query");
    await editor(page).pressSequentially("rate(drawn");
    await shows(page, ".problem", "expected type matrix");
    await page.keyboard.type("[5m");
    await page.locator(".problem:empty").waitFor({ state: "attached" });
  },
  async "the keyboard alone runs a query and zooms its graph"(page) {
    await open(page, "query");
    await page.locator(".cm-content:focus").waitFor();
    await page.keyboard.type("count(drawn)");
    await page.getByRole("listbox").waitFor({ state: "hidden" });
    await page.keyboard.press("Enter");
    await shows(page, ".result td.value", /^2$/);
    for (const key of ["Escape", "Tab", "Tab", "Tab"]) await page.keyboard.press(key);
    await spanAfter(page, () => page.keyboard.press("Enter"));
    while (!await page.locator(".chart:focus").count()) await page.keyboard.press("Tab");
    assert.equal((await spanAfter(page, () => page.keyboard.press("+"))).range, 1800);
    assert.equal((await spanAfter(page, () => page.keyboard.press("+"))).range, 900);
  },
  async "a second query is added, stored in the URL, and removed"(page) {
    await open(page, "query?g0.expr=count(drawn)");
    await button(page, "Add a query").click();
    await page.locator(".query:nth-of-type(2) .cm-content:focus").waitFor();
    await page.keyboard.type("6 * 7");
    await button(page, "Execute").last().click();
    await shows(page, "td.value", "42");
    await page.reload();
    await shows(page, "td.value", "42");
    await button(page, "Remove").first().click();
    assert.equal(await address(page, "g0.expr"), "6 * 7");
  },
  "a drag zooms in": (page) => moves(page, (at) => drag(page, at(0.25), at(0.75)), 0.5, -0.25),
  "a double click zooms out": (page) => moves(page, (at) => page.mouse.dblclick(at(0.5).x, at(0.5).y), 2, 0.5),
  "a drag with Shift pans": (page) => moves(page, async (at) => {
    await page.keyboard.down("Shift");
    await drag(page, at(0.25), at(0.5));
    await page.keyboard.up("Shift");
  }, 1, -0.25),
  async "a graph without samples can still be zoomed"(page) {
    await spanAfter(page, () => open(page, "query?g0.expr=drawn&g0.tab=graph&g0.end_input=2020-01-01"));
    await shows(page, ".legend", "No series match at this time");
    assert.equal((await spanAfter(page, () => page.locator(".chart").press("-"))).range, 7200);
  },
  async "Back undoes a zoom and keeps the text that is being typed"(page) {
    await spanAfter(page, () => open(page, "query?g0.expr=drawn&g0.tab=graph"));
    await spanAfter(page, () => page.locator(".chart").press("+"));
    await editor(page).fill("drawn > 1");
    assert.equal((await spanAfter(page, () => page.goBack())).range, 3600);
    assert.equal(await editor(page).innerText(), "drawn > 1");
  },
  async "every display mode shows the result and survives a reload"(page) {
    await open(page, "query?g0.expr=sum by (le) (waits_bucket)");
    const graph = '.chart[aria-label="Graph of 3 series"] canvas';
    const ways = { Graph: graph, Stacked: graph, Heatmap: ".chart[aria-label^=Heatmap] canvas", Explain: ".parts", Table: ".result" };
    for (const [name, drawn] of Object.entries(ways)) {
      await button(page, name).click();
      await shows(page, drawn);
      await page.reload();
      await shows(page, drawn);
      await shows(page, "[aria-pressed=true]", name);
    }
  },
  async "the legend and the tooltip omit shared labels and round values"(page) {
    await open(page, "query?g0.expr=drawn&g0.tab=graph");
    await shows(page, ".legend th", /^drawn$/);
    await shows(page, ".legend button", /^\s*\{job="api"\}$/);
    await open(page, "query?g0.expr=vector(1/3)&g0.tab=graph");
    await page.locator(".u-over").hover();
    await shows(page, ".hint b", /^0\.333333$/);
  },
  async "the filter of a legend does not outlive its box"(page) {
    const many = Array.from({ length: 21 }, (_, index) => `label_replace(vector(1), "n", "n${index}", "", "")`).join(" or ");
    await open(page, `query?g0.expr=${many}&g0.tab=graph`);
    await page.getByPlaceholder("filter series").fill("n20");
    await editor(page).fill("drawn > -1");
    await spanAfter(page, () => button(page, "Execute").click());
    await shows(page, ".legend", "No series match the filter");
    await page.getByPlaceholder("filter series").fill("");
    await shows(page, '.chart[aria-label="Graph of 2 series"]');
  },
  async "queries share their time range, and refresh"(page) {
    await page.clock.install();
    await open(page, "query?g0.expr=drawn&g0.tab=graph&g1.expr=drawn&refresh=5m");
    await spanAfter(page, () => page.getByLabel("Recent range").selectOption("3h"));
    assert.deepEqual([await address(page, "g1.range_input"), await address(page, "refresh")], ["3h", "5m"]);
    let isRefreshed = false;
    page.on("request", (request) => { isRefreshed ||= request.url().endsWith("query_range"); });
    // The timer starts with the next frame after a response.
    for (let turn = 0; turn < 1000; turn++) if (!isRefreshed) await page.clock.fastForward(300_000);
    assert.ok(isRefreshed);
  },
  async "a metric is found, broken down and filtered without PromQL"(page) {
    await open(page, "explore");
    await page.locator(".metric-tile:has(svg)", { hasText: "drawn" }).click();
    await page.getByLabel("Break down by").selectOption("job");
    await shows(page, '.chart[aria-label="Graph of 2 series"]');
    await page.getByLabel("Filter by label").selectOption("job");
    await page.getByLabel("Value", { exact: true }).selectOption("db");
    await shows(page, '.chart[aria-label="Graph of 1 series"]');
    await button(page, "‹ All metrics").click();
    await shows(page, ".page-head", "1 metric");
  },
  async "a prefix selects its metrics"(page) {
    await open(page, "explore");
    await button(page, "waits (1)").click();
    await page.locator(".metric-tile", { hasText: "drawn" }).waitFor({ state: "detached" });
    await shows(page, ".metric-tile", "waits_bucket");
  },
  async "only the selectors of a rule that match nothing get a hint"(page) {
    const evaluated = { lastEvaluation: new Date().toISOString(), evaluationTime: 0 };
    const rules = [{ ...evaluated, type: "recording", name: "r", health: "ok", query: 'drawn{job="db"} / rate(drwan[5m] offset 1m) / drawn{job="bd"}' }];
    const groups = [{ ...evaluated, name: "g", file: "g.yml", interval: 60, rules }];
    await page.route("**/api/v1/rules?exclude_alerts=true*", (route) => route.fulfill({ json: { status: "success", data: { groups } } }));
    await open(page, "rules");
    await shows(page, "table.rules", "has matched no series");
    assert.deepEqual(await page.locator("table.rules .note code").allInnerTexts(), ["drwan", 'drawn{job="bd"}']);
  },
  async "SQL is completed, drawn and downloaded"(page) {
    await open(page, "sql");
    await page.getByRole("textbox", { name: "SQL statement" }).click();
    await complete(page, "SELECT * FROM dra", "drawn", "FROM drawn");
    await complete(page, " ORDER BY jo", "job", "BY job");
    await button(page, "Graph").click();
    await shows(page, '.chart[aria-label="Graph of 2 series"]');
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
    assert.match(await readFile(await download.path(), "utf8"), /^\uFEFFts,value,job\r?\n.*,api/);
  },
  async "a download has the result of the statement as it was edited"(page) {
    await open(page, "sql?query=SELECT 1 AS earlier");
    await shows(page, "th", "earlier");
    await page.getByRole("textbox", { name: "SQL statement" }).fill("SELECT 2 AS edited;");
    const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download CSV").click()]);
    assert.match(await readFile(await download.path(), "utf8"), /edited/);
    await shows(page, "th", "edited");
  },
  async "only a SQL result that was cut says so"(page) {
    for (const [limit, notes] of [[1000, 0], [1001, 1]]) {
      await open(page, `sql?query=SELECT * FROM promql('vector(1)', now() - INTERVAL '1 hour', now(), '1s') LIMIT ${limit}`);
      await shows(page, "th", "value");
      assert.deepEqual([await page.locator("tbody tr").count(), await page.getByText("Only the first").count()], [1000, notes]);
    }
  },
  async "a filter does not change the counts of a job"(page) {
    const target = (instance, health) => ({
      scrapePool: "j", scrapeUrl: `http://${instance}/`, labels: { instance }, discoveredLabels: { __address__: instance }, health, lastScrape: "0001", lastScrapeDuration: 0,
    });
    const data = { activeTargets: [target("a", "up"), target("b", "up"), target("c", "down")], droppedTargets: [target("x"), target("y")], droppedTargetCounts: { j: 2 } };
    await page.route("**/api/v1/targets?*", (route) => route.fulfill({ json: { status: "success", data } }));
    await open(page, "targets?failing=1");
    await shows(page, "summary", "2 of 3 up, 1 shown");
    await open(page, "service-discovery?dropped=1&filter=__address__=x");
    await shows(page, "summary", "3 targets, 2 dropped, 1 shown");
    assert.equal(await page.getByText("keep_dropped_targets").count(), 0);
  },
  async "a silence of a group keeps to the filter of the list"(page) {
    const alerts = ["api", "app", "db"].map((job) => ({ labels: { alertname: "Down", job }, state: "firing", activeAt: new Date().toISOString(), value: "1" }));
    const groups = [{ name: "g", file: "g.yml", interval: 60, rules: [{ type: "alerting", name: "Down", health: "ok", query: "up == 0", alerts }] }];
    await page.route("**/api/v1/rules*", (route) => route.fulfill({ json: { status: "success", data: { groups } } }));
    await page.route("**/status/notifications", (route) => route.fulfill({ json: { status: "success", data: { configured: true, groups: [] } } }));
    await page.route("**/api/v2/*", (route) => route.fulfill({ json: [] }));
    await open(page, "alerts?filter=job!=db");
    await page.getByRole("link", { name: "Silence all" }).click();
    assert.equal(await page.getByLabel("Matchers").inputValue(), '{alertname="Down", job!="db"}');
    await open(page, "alerts?filter=ap");
    await page.getByRole("button", { name: "Silence all", disabled: true }).waitFor();
  },
  async "a runbook link scrolls to its alert"(page) {
    const isAtTop = (id) => page.waitForFunction((wanted) => Math.abs(document.getElementById(wanted)?.getBoundingClientRect().top) < 50, id);
    await open(page, "runbooks#pharossealingfailing");
    await isAtTop("pharossealingfailing");
    await page.locator("p a[href$='#pharoslogstalled']").first().click();
    await isAtTop("pharoslogstalled");
  },
  async "a search of the manual leads to the section"(page) {
    await open(page, "docs");
    await page.getByRole("searchbox", { name: "Search the manual" }).fill("recover one survivor");
    await page.getByRole("link", { name: "Recover from one survivor" }).first().click();
    await page.waitForFunction(() => Math.abs(document.getElementById("recover-from-one-survivor")?.getBoundingClientRect().top) < 50);
  },
  async "the health banner follows the cluster status and is not polled in a background tab"(page) {
    const setHidden = (value) => page.evaluate((hidden) => {
      Object.defineProperty(document, "hidden", { value: hidden, configurable: true });
      document.dispatchEvent(new Event("visibilitychange"));
    }, value);
    let requests = 0;
    let diskError = "no space left";
    await page.route("**/status/cluster", async (route) => {
      requests++;
      const json = await (await route.fetch()).json();
      json.data.nodes[0].disk_error = diskError;
      await route.fulfill({ json });
    });
    await page.clock.install();
    await open(page, "flags");
    await shows(page, ".note.error:has(a[href=cluster])", "1 node has a full or unwritable disk.");
    await setHidden(true);
    const before = requests;
    await page.clock.fastForward(60_000);
    await page.waitForTimeout(200);
    assert.equal(requests, before);
    diskError = undefined;
    await setHidden(false);
    await page.locator(".note.error").waitFor({ state: "detached" });
  },
  async "a running query is canceled, and its client gets an error"(page) {
    const asking = await page.context().newPage();
    await open(asking, `query?g0.expr=${ENDLESS}&g0.tab=graph&g0.range_input=3h&g0.res_step=1`);
    await open(page, "active-queries");
    await button(page, "Cancel").click();
    await shows(page, ".empty", "No running queries");
    await shows(asking, "[role=alert]", "canceled");
  },
};

/** @type {typeof WIDE} */
const TOUCHED = {
  "a finger pans": (page) => moves(page, (at) => touch(page, [at(0.25)], [at(0.5)], [at(0.75)]), 1, -0.5),
  "two fingers zoom": (page) => moves(page, (at) => touch(page, [at(0.4), at(0.6)], [at(0.3), at(0.7)], [at(0.1), at(0.9)]), 0.25, -0.375),
  async "a finger that scrolls the page does not change the time range"(page) {
    await spanAfter(page, () => open(page, "query?g0.expr=drawn&g0.tab=graph"));
    const { x, y } = await page.locator(".u-over").boundingBox();
    await touch(page, ...[0, 5, 40, 80].map((up) => [{ x: x + 100 + up / 5, y: y + 100 - up }]));
    await page.waitForFunction(() => scrollY > 0);
    assert.equal(await address(page, "g0.end_input"), null);
  },
};

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
const SCREENS = [[TOUCHED, { viewport: { width: 360, height: 640 }, hasTouch: true, isMobile: true }], [WIDE, { viewport: { width: 1400, height: 900 } }]];
for (const [claims, screen] of SCREENS) {
  for (const [claim, check] of Object.entries(claims).filter(([name]) => name.includes(only))) {
    const context = await browser.newContext(screen);
    context.setDefaultTimeout(TIMEOUT_MS);
    // On a busy machine, a banner about a slow disk could move the page away from under the pointer.
    await context.route("**/status/cluster", (route) => route.fulfill({ status: 403 }));
    const page = await context.newPage();
    const fail = (error) => {
      console.error(`failed: ${claim}\n${page.url()}\n${error.stack}\n`);
      process.exitCode = 1;
    };
    page.on("pageerror", fail);
    await check(page).then(() => console.log(claim), fail);
    await context.close();
  }
}
await browser.close();
