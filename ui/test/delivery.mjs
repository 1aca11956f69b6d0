// Compares the pages of three nodes with what four kinds of receivers got while they hang, fail and recover, and then across an outage.
//   node test/delivery.mjs PATH_OF_THE_BINARY
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { KINDS, startReceivers } from "./receivers.mjs";
import { photograph, shows, startBrowser } from "./tabs.mjs";
import { api, eventually, listen, postAlerts, startNodes } from "./three_nodes.mjs";

/** A shorter loss of the quorum is no outage. */
const OUTAGE_MS = 25_000;

const mocks = await startReceivers();
let isExporterUp = true;
const exporter = await listen((_, response) => response.writeHead(isExporterUp ? 200 : 503, { "content-type": "text/plain" }).end("served 1\n"));
const RULES = [{ alert: "Down", expr: "up == 0" }, { alert: "Serving", expr: "served > 0" }];
const files = () => ({
  "prometheus.yml": {
    global: { scrape_interval: "2s", evaluation_interval: "2s" }, rule_files: ["rules.yml"], scrape_configs: [{ job_name: "shop", static_configs: [{ targets: [exporter.address] }] }],
  },
  "rules.yml": { groups: [{ name: "shop", rules: RULES }] },
  "alertmanager.yml": {
    route: {
      receiver: "nobody", group_by: ["alertname"], group_wait: "1s", group_interval: "5s",
      routes: KINDS.map((receiver) => ({ receiver, matchers: ['alertname=~"Posted|Down"'], continue: true })),
    },
    receivers: [{ name: "nobody" }, ...mocks.receivers],
  },
});
const { nodes } = await startNodes(resolve(process.argv[2]), { count: 3, files });
const [first, ...others] = nodes;
const { browser, inTab } = await startBrowser(first.url);

const allGot = (mode, text) => eventually(`all receivers get ${text} while they ${mode}`, async () =>
  KINDS.every((kind) => mocks.got.some((one) => one.kind === kind && one.mode === mode && one.body.includes(text))));

async function onEveryNode(claim, path, check) {
  await Promise.all(nodes.map((node) => inTab(claim, node.url + path, (page) => check(page, node))));
  console.log(claim);
}

/** Matches the details of an alert that has this state at all receivers. */
const atAll = (state) => new RegExp(KINDS.map((kind) => `(?=[^]*\\n\\S ${state} ${kind} ${kind}\\[0\\])`).join(""));
const POSTED = "alerts?receiver=webhook&filter=alertname=Posted";

mocks.mode = "hang";
await postAlerts(first, { alertname: "Posted" });
await allGot("hang", "Posted");
// A slow machine may open the page only after the attempt has timed out.
await onEveryNode("an alert is not sent while the receivers hang", POSTED, (page) => shows(page, atAll("(not yet sent|failed)")));
await onEveryNode("it has failed once the attempts time out", POSTED, (page) => shows(page, atAll("failed")));

mocks.mode = "fail";
await allGot("fail", "Posted");
await onEveryNode("the error is that of the latest attempt", "notifications", async (page, node) => {
  await shows(page, /are failing([^]*?(code|status) 500[^]*?never){4}/);
  if (node === first) await photograph(page, "notifications");
});

mocks.mode = "accept";
await allGot("accept", "Posted");
await onEveryNode("no node reports a failure after the receivers have recovered", POSTED, async (page) => {
  await shows(page, atAll("sent"));
  assert.doesNotMatch(await page.innerText("main"), /failing|failed/);
});

const lastNotified = (page) => page.locator("[data-head='Last notified']").evaluateAll((cells) => cells.map(({ title }) => title));
await inTab("a silence does not change the time of the last notification", "notifications", async (page) => {
  await shows(page, /(sent alertname[^]*){4}/);
  const before = await lastNotified(page);
  const changed = async () => (await api(first, "status/notifications")).groups.flatMap(({ receivers }) => receivers).map(({ lastChange }) => lastChange);
  const written = await changed();
  const silence = { matchers: [{ name: "alertname", value: "Posted", isRegex: false }], startsAt: new Date(), endsAt: "2999-01-01T00:00:00Z", createdBy: "ann", comment: "known" };
  await fetch(`${first.url}api/v2/silences`, { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(silence) });
  await eventually("the log records the silence", async () => (await changed()).every((time) => !written.includes(time)));
  for (const { url } of nodes) {
    await page.goto(`${url}notifications`);
    await shows(page, "firing and muted");
    assert.deepEqual(await lastNotified(page), before);
  }
});

others[1].child.kill("SIGKILL");
await inTab("targets that have failed over are not missing", "targets", (page) => shows(page, /^(?![^]*are missing)(?=[^]*is (down|not responding))[^]*1 of 1 up/));

others[0].child.kill("SIGKILL");
const lostAt = Date.now();
isExporterUp = false;
await inTab("a held alert is marked, and leads to the reason", "alerts", async (page) => {
  await page.locator(".alert", { hasText: "Serving" }).locator(".pill", { hasText: "held" }).waitFor();
  await page.getByRole("link", { name: "View the reasons" }).click();
  await shows(page, /1 rule[^]*Serving[^]*The hold ends/);
  await photograph(page, "rules");
});
await allGot("accept", "Down");
await inTab("an alert shows the error of its target during an outage", "alerts?receiver=webhook&filter=alertname=Down", async (page) => {
  await shows(page, /Target http\S+ \S down[^]*503/);
  await photograph(page, "alert");
});

await eventually("the outage has lasted", async () => Date.now() > lostAt + OUTAGE_MS);
for (const node of others) node.start();
await eventually("the hold has an end", async () => (await api(first, "rules")).groups[0].rules.some(({ heldUntil }) => Date.parse(heldUntil) > Date.now()));
await eventually("the history has the notification", async () => (await api(first, "alert_history")).alerts.some(({ labels, notifications }) => labels.alertname === "Down" && notifications.length));
await onEveryNode("the history marks the outage", "alert-history?range=15m", async (page, node) => {
  await shows(page, /not known during 1 outage[^]*Down\s+\d+\s+(\?|≥ 1)\s/);
  await page.locator(".lane", { hasText: "Down" }).locator("[data-kind='not known']").waitFor();
  if (node === first) await photograph(page, "history");
});

await inTab("an alert leads to its target in a healthy cluster", "alerts?receiver=webhook&filter=alertname=Down", async (page) => {
  await shows(page, /Target http\S+ \S down[^]*503/);
  await page.getByRole("link", { name: `http://${exporter.address}/metrics` }).click();
  await shows(page, /0 of 1 up[^]*503/);
});

await browser.close();
process.exit();
