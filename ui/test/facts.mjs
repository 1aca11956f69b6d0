// Checks in Chromium that the pages of one real node state what the node knows, and lead on from it.
//   node test/facts.mjs PATH_OF_THE_BINARY [part of a test name]
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { photograph, shows, startBrowser } from "./tabs.mjs";
import { api, eventually, listen, startNodes } from "./three_nodes.mjs";

const [binary, only = ""] = process.argv.slice(2);
/** Runs until it is canceled. */
const ENDLESS = "quantile_over_time(0.5, sin(vector(time()))[60d:1s])";

const lines = (count, line) => Array.from({ length: count }, (_, at) => `${line(at)} 1\n`).join("");
// The series with `session_id` sort after 10,000 others.
const EXPOSED = `${lines(10_400, (at) => `shop_requests{app="a",path="${at}"}`)}${lines(2000, (at) => `shop_requests{app="b",session_id="${at}"}`)}shop_queue_length 1
{"http.server.requests","service.name"="api"} 1\n`;
const exporter = await listen((_, response) => response.writeHead(200, { "content-type": "text/plain; version=0.0.4" }).end(EXPOSED));

/** The alerts read a series that only their group records, with an offset. */
const SAW = [{ record: "saw", expr: "vector(time() % 600)" }, { alert: "High", expr: "saw > 9000", labels: { severity: "page" } }, { alert: "High", expr: "saw > 500" }];
const files = () => ({
  "prometheus.yml": { global: { scrape_interval: "10s" }, rule_files: ["rules.yml"], scrape_configs: [{ job_name: "shop", static_configs: [{ targets: [exporter.address] }] }] },
  "rules.yml": { groups: [{ name: "saw", interval: "1m", query_offset: "2m", rules: SAW }, { name: "shop", rules: [{ record: "queues", expr: 'sum({__name__=~"shop_queue_.*"})' }] }] },
  "alertmanager.yml": { route: { receiver: "nobody" }, receivers: [{ name: "nobody" }] },
});
const { nodes: [node] } = await startNodes(resolve(binary), { count: 1, files, flags: ["--query.record-usage", "--query.usage-interval=1s"] });
const { browser, inTab } = await startBrowser(node.url, { timezoneId: "Asia/Tokyo" });
await eventually("the exporter is scraped", async () => (await api(node, "query", { query: "up == 1" })).result.length > 0);

const button = (page, name) => page.getByRole("button", { name, exact: true });
const link = (page, name) => page.getByRole("link", { name, exact: true });
const editor = (page) => page.getByRole("textbox", { name: "Expression" });
const usageOf = async (name) => (await api(node, "status/usage")).metrics.find((metric) => metric.name === name);

/** Each check has the page on which it begins. */
const CHECKS = {
  "a changed threshold is backtested like the edited file": ["backtest?file=rules.yml&group=saw&rule=High&nth=1&since=2h", async (page) => {
    await page.getByLabel("Threshold").fill("400");
    const [response] = await Promise.all([page.waitForResponse((one) => one.url().endsWith("rules/backtest") && one.request().postData().includes("400")), page.keyboard.press("Enter")]);
    const { data: tested } = await response.json();

    const rules = JSON.stringify(files()["rules.yml"]).replace("saw > 500", "saw > 400");
    const body = new URLSearchParams({ rules, file: "rules.yml", start: tested.start, end: tested.end });
    const { data: ofFile } = await (await fetch(`${node.url}api/v1/rules/backtest`, { method: "POST", body })).json();
    assert.ok(ofFile.alerts.length >= 12);
    assert.deepEqual(tested.alerts, ofFile.alerts);
    await shows(page, new RegExp(`Firings\\s+${ofFile.alerts.length}\\s`));
    await photograph(page, "backtest");
  }],
  "the labels of a metric are counted over all series": ["explore?metric=shop_requests", async (page) => {
    await shows(page, /12,400 series[^]*session_id\s+2,000\s+2,000/);
    await photograph(page, "metric");
  }],
  "a rule uses the metrics that its pattern matches": ["explore?metric=shop_queue_length", (page) => shows(page, /Used by 1 rule\s+queues/)],
  "an exploded label leads to its metrics and to the saving, and that is no use of them": ["tsdb-status", async (page) => {
    await shows(page, /session_id\s+≈ /);
    await photograph(page, "cardinality");
    await link(page, "session_id").first().click();
    await shows(page, /shop_requests\s+2,000\s+1,999[^]*drop\.yml/);
    await photograph(page, "label");
    await link(page, "shop_requests").click();
    await shows(page, "12,400 series");

    // A later read proves that the earlier ones have been stored.
    await api(node, "query", { query: "scrape_samples_scraped" });
    await eventually("the reads are stored", async () => (await usageOf("scrape_samples_scraped")).readers.length > 0);
    assert.deepEqual((await usageOf("shop_requests")).readers, []);
  }],
  "usage advises nothing after a moment of observation": ["usage", async (page) => {
    await shows(page, /were observed[^]*shop_requests/);
    assert.doesNotMatch(await page.innerText("main"), /usage suggest/);
    await photograph(page, "usage");
  }],
  "the server parses the matchers of a silence, and refuses ambiguous ones": ["silences?filter={a=b}", async (page) => {
    await page.getByLabel("Creator").fill("ann");
    await page.getByLabel("Comment").fill("known");
    for (const text of ["alertname=Watchdog severity=none", "alertname='Watchdog'"]) {
      await page.getByLabel("Matchers").fill(text);
      await button(page, "Silence").click();
      await page.getByRole("alert").filter({ hasText: `would be read as the one matcher alertname="${text.slice(10)}"` }).waitFor();
    }
    await photograph(page, "silence");
    await page.getByLabel("Matchers").fill('service.name=api\ninstance=~"10\\.0\\.0\\.1.*"');
    await button(page, "Silence").click();
    await shows(page, "Silenced until");
    const [{ matchers }, ...others] = await (await fetch(`${node.url}api/v2/silences`)).json();
    assert.deepEqual([matchers.map(({ name, value }) => `${name} ${value}`).sort(), others], [[String.raw`instance 10\.0\.0\.1.*`, "service.name api"], []]);
  }],
  "Back returns from a metric to the list, and its query keeps the zoom": ["explore?filter=shop_queue&range=15m&end=2026-01-01 00:00:00", async (page) => {
    await page.locator(".metric-tile", { hasText: "shop_queue_length" }).click();
    assert.match(await page.getByTitle("Open this query").getAttribute("href"), /range_input=15m&g0.end_input=2026-01-01/);
    await page.goBack();
    await page.locator(".metric-tile", { hasText: "shop_queue_length" }).waitFor();
  }],
  "Back returns to the previous statement, whose times have their offset": ["sql?query=SELECT to_timestamp(0) AS earlier", async (page) => {
    await shows(page, "1970-01-01 09:00:00+09:00");
    await photograph(page, "sql");
    await page.getByRole("textbox", { name: "SQL statement" }).fill("SELECT 2 AS later;");
    await button(page, "Execute").click();
    await page.locator("th", { hasText: "later" }).waitFor();
    await page.goBack();
    await page.locator("th", { hasText: "earlier" }).waitFor();
  }],
  "Graph draws the expression that was typed": ["query?g0.expr=vector(1)", async (page) => {
    await editor(page).fill("vector(2)");
    await button(page, "Graph").click();
    await page.waitForURL(/g0.expr=vector%282%29&g0.tab=graph/);
  }],
  "the editor knows dotted names, the bit operators and integral": ["query", async (page) => {
    // Only the last call is wrong, so its error shows that the rest has been checked.
    await editor(page).fill('integral(http.server.requests{service.name="api"}[5m]) bitand 1 bitor 2 bitxor abs("a")');
    await page.locator(".problem", { hasText: 'in call to function "abs"' }).waitFor();
    assert.equal(await page.locator(".cm-lintRange-error, .cm-lintPoint-error").count(), 1);

    await editor(page).fill("");
    await editor(page).pressSequentially("http.serv");
    await page.getByRole("option", { name: "http.server.requests" }).click();
    await editor(page).pressSequentially("{service.n");
    await page.getByRole("option", { name: "service.name" }).waitFor();
  }],
  "queries are grouped by their dashboard": ["active-queries", async (page) => {
    const stop = new AbortController();
    const range = new URLSearchParams({ query: ENDLESS, start: 0, end: 10_000, step: 1 });
    const headers = { "X-Dashboard-Uid": "checkout", "X-Panel-Id": "7", "X-Grafana-User": "ann" };
    const running = fetch(`${node.url}api/v1/query_range?${range}`, { headers, signal: stop.signal }).catch(() => {});
    try {
      await shows(page, /checkout\s+ann\s+1\s[^]*user ann, dashboard checkout, panel 7/);
      await button(page, "checkout").click();
      assert.equal(await page.getByLabel("Filter").inputValue(), 'dashboard="checkout"');
      await photograph(page, "queries");
    } finally {
      stop.abort();
      await running;
    }
  }],
  "a link selects a tenant for its tab": ["query?g0.expr=up&tenant=other", async (page) => {
    await shows(page, "No series match");
    await page.goto("explore");
    await shows(page, "No metrics yet");
    await page.goto("/#/alerts?receiver=nobody&tenant=anonymous");
    await page.waitForURL(/\/alerts\?receiver=nobody&tenant=anonymous$/);
    await shows(page, "Alerts");
    await page.goto("query?g0.expr=up");
    await shows(page, "1 series");
  }],
};

for (const [claim, [path, check]] of Object.entries(CHECKS).filter(([name]) => name.includes(only))) {
  await inTab(claim, path, (page) => check(page).then(() => console.log(claim)));
}
await browser.close();
process.exit();
