// Opens every page in Chromium while a receiver fails, then while the bucket fails too, and then without a quorum. Each page must report the
// outage, show what is still known, and claim nothing about the rest. It starts its own cluster, and uses the web UI of `src`.
//   node test/outages.mjs PATH_OF_THE_BINARY
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { built, shows, startBrowser } from "./tabs.mjs";
import { eventually, postAlerts, startCluster } from "./three_nodes.mjs";

const TABS = 4;
const NO_QUORUM = /no quorum.* cannot be reached/;
/** Matches a page that shows `text` and the warning of a partial response, in any order. */
const partial = (text) => new RegExp(`^(?=[^]*partial response)[^]*${text}`);
/** Statements that would be false without a quorum. */
const NOTHING = /No (alerts|alerting rules|rules|targets|jobs|metrics|series|data files|backfills|tenant|matching)|No alert would|(firing|pending) 0|only \(0\)|0 targets|disks\s+none|need to move/;

/** For each page: its parameters, what it shows while the cluster has a quorum, and what it shows without one. */
const PAGES = {
  "query?g0.expr=count(up)": ["1 series", partial("1 series")],
  "query?g0.expr=count(up)&g0.tab=plan": [/Result series[^]*\sup\s+3\s/, partial("Result series[^]*\\sup\\s+3\\s")],
  "sql?query=SELECT DISTINCT job FROM up": ["1 row", NO_QUORUM],
  "explore?metric=up": ["3 series", partial("3 series")],
  "tsdb-status": ["Metrics with the most series", NO_QUORUM],
  usage: ["--query.record-usage", NO_QUORUM],
  tenants: ["1 tenant", "no usage from node 127.0.0.1:"],
  alerts: [/Lagging[^]*failed: pager/, /firing ≥ \d+\s+pending \?[^]*Lagging/],
  rules: ["2 rules", partial("2 rules")],
  "rules?view=backfills": ["No backfills", NO_QUORUM],
  notifications: ["status code 500", "status code 500"],
  silences: ["New silence", /Silences cannot be changed[^]*New silence/],
  "alert-history": [/Noisiest alerts[^]*Busy/, NO_QUORUM],
  "backtest?expr=up&since=10m": ["Time firing", NO_QUORUM],
  runbooks: ["PharosDown", "PharosDown"],
  targets: ["scraped by node 127.0.0.1:", /unhealthy only \((\?|≥ \d)\)[^]*targets of node 127.0.0.1:/],
  "service-discovery": ["3 targets", "targets of node 127.0.0.1:"],
  kubernetes: ["reads no Kubernetes objects", "reads no Kubernetes objects"],
  cluster: ["serves this page", /Node 127.0.0.1:\d+ is not responding/],
  "active-queries": ["Slow queries", "no list of queries from node 127.0.0.1:"],
  store: ["WAL shipping", /nodes' disks\s+(unknown|at least)/],
  status: ["Configuration loaded", "Configuration loaded"],
  config: ["job_name: pharos", /Cannot load the cluster-wide configuration[^]*job_name: pharos/],
  flags: ["--storage.path", "--storage.path"],
  docs: ["Pharos manual", "Pharos manual"],
};

assert.deepEqual([...new Set(Object.keys(PAGES).map((path) => path.split("?")[0]))], built.get("pages.txt").trim().split("\n"), "every page is tested");

const cluster = await startCluster(resolve(process.argv[2]));
const [{ url }, ...others] = cluster.nodes;
const { browser, inTab } = await startBrowser(url);

async function onEveryPage(claim, check) {
  const waiting = Object.entries(PAGES);
  await Promise.all(Array.from({ length: TABS }, async () => {
    for (let next = waiting.shift(); next; next = waiting.shift()) {
      const [path, [withQuorum, withoutQuorum]] = next;
      await inTab(claim, path, (page) => check(page, { withQuorum, withoutQuorum }));
    }
  }));
  console.log(claim);
}

/** What the person on call does, in this order. */
const TASKS = {
  async "a notification's link opens its alert"(page) {
    await page.goto("/#/alerts?receiver=pager");
    await shows(page, /team="db"[^]*status code 500/);
    assert.equal(await page.locator(".alert").count(), 1);
  },
  async "matchers filter the alerts, and the title counts all that fire"(page) {
    await shows(page, /Busy[^]*sent: chat/);
    await page.getByLabel("Filter").fill('severity=critical host="web-1"');
    await shows(page, /firing 1\s+pending 0[^]*web-1 is busy/);
    await page.waitForFunction(() => document.title.startsWith("(2) Alerts"));
  },
  async "a changed threshold is backtested"(page) {
    await page.locator(".alert", { hasText: "Busy" }).getByRole("button", { name: "Graph" }).click();
    await shows(page, /Fired \d+ time[^]*host="web-1"\}\s+7/);
    for (const [threshold, outcome] of [["8", "at no time"], ["6", "1 time"]]) {
      await page.getByLabel("Threshold").fill(threshold);
      await page.keyboard.press("Enter");
      await shows(page, `would have fired ${outcome}`);
    }
    await page.getByRole("link", { name: "Backtest the whole rule" }).click();
    await shows(page, /Firings\s+1\s/);
    await page.getByLabel("Threshold").fill("9");
    await page.keyboard.press("Enter");
    await shows(page, "No alert would have fired");
  },
  async "dragging zooms the history"(page) {
    await page.goto("alert-history?range=1h");
    await page.locator(".track").first().hover({ position: { x: 1, y: 5 } });
    const { x, y, width } = await page.locator(".track").first().boundingBox();
    await page.mouse.down();
    await page.mouse.move(x + width / 2, y + 5);
    await page.mouse.up();
    await page.waitForURL(/range=(29m5\ds|30m)/);
  },
  async "a saved silence clears its form and lists what it mutes"(page) {
    await page.locator(".alert", { hasText: "Busy" }).getByRole("link", { name: "Silence" }).click();
    await page.getByLabel("Creator").fill("ann");
    await page.getByLabel("Comment").fill("known");
    await page.getByRole("button", { name: "Silence", exact: true }).click();
    await shows(page, /Silenced until[^]*Mutes 1 alert/);
    assert.equal(await page.getByLabel("Matchers").inputValue(), "");
    await page.goto("alerts");
    await shows(page, /muted 1[^]*silenced/);
  },
};

await postAlerts({ url }, { alertname: "Lagging", team: "db" });
const found = async (query) => (await (await fetch(`${url}api/v1/query?${new URLSearchParams({ query })}`)).json()).data.result.length > 0;
await eventually("all nodes are scraped and the rule has fired", () => found('count(up) == 3 and on () count_over_time(ALERTS{alertname="Busy"}[1m]) > 1'));

for (const [claim, check] of Object.entries(TASKS)) await inTab(claim, "alerts", check);

await onEveryPage("every page reports a failing receiver", async (page, { withQuorum }) => {
  for (const text of ["Notifications to pager are failing", withQuorum]) await shows(page, text);
});

await cluster.breakBucket();
await onEveryPage("every page reports a failing bucket", async (page, { withQuorum }) => {
  for (const text of ["cannot reach the object store", withQuorum]) await shows(page, text);
});

for (const { child } of others) child.kill("SIGKILL");
await eventually("the quorum is lost", async () => {
  const { data } = await (await fetch(`${url}api/v1/status/cluster`)).json();
  return !data.metadata.leader && data.nodes.filter(({ alive }) => alive).length === 1 && data.partitions.every(({ state }) => state === "no_leader");
});
await onEveryPage("no page shows zero or none without a quorum", async (page, { withoutQuorum }) => {
  for (const text of ["The metadata group has no quorum", withoutQuorum]) await shows(page, text);
  if (!/(runbooks|docs)$/.test(page.url())) assert.doesNotMatch(await page.innerText("main"), NOTHING);
});
await inTab("no alert can be silenced without a quorum", "alerts", (page) => page.getByRole("button", { name: "Silence", disabled: true }).first().waitFor());
await inTab("a disabled button stays on one line", "notifications", async (page) => {
  const button = page.getByRole("button", { name: "Silence", disabled: true }).first();
  assert.equal(await button.evaluate((it) => getComputedStyle(it).whiteSpace), "nowrap");
});
await inTab("the nodes that are down share one note on the store page", "store", async (page) => {
  await shows(page, "no shipping status from node");
  assert.equal(await page.locator(".note", { hasText: "no shipping status from node" }).count(), 1);
});
await inTab("a lost quorum is one message", "cluster", async (page) => {
  await shows(page, "is not responding");
  assert.equal(await page.locator(".note", { hasText: /quorum|down|not responding/ }).count(), 1);
});

await browser.close();
process.exit();
