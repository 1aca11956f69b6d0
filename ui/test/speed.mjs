// Measures the web UI with large data sets, in Chromium against a mock server: autocompletion among 100,000 metrics, a graph of 1,000
// series with 1,000 points each, and the lists of 10,000 alerts, 5,000 rules, 20,000 targets and a metric of a million series. Fails if
// a limit is exceeded.
//   node test/speed.mjs
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { chromium } from "playwright-core";
import { files } from "../build.mjs";

const METRICS = 100_000;
const SERIES = 1000;
const POINTS = 1000;
const ALERTS = 10_000;
const RULES = 5000;
const TARGETS = 20_000;
const METRIC_SERIES = 1_000_000;
const USABLE_MS_MAX = 2000;
/** The latency that is recorded if the completion list never appears. */
const TIMEOUT_MS = 10_000;
const LIMITS_MS = { completion: 100, redraw: 250, pan: 250, hover: 100, "filter alerts": 250, "regroup alerts": 250 };

const names = Array.from({ length: METRICS }, (_, at) => `${["http", "node", "go", "container", "kube"][at % 5]}_part_${at}_total`);
const metadata = Object.fromEntries(names.slice(0, 10_000).map((name) => [name, [{ type: "counter", help: `What ${name} counts.`, unit: "" }]]));
function series(start, step) {
  return Array.from({ length: SERIES }, (_, at) => ({
    metric: { __name__: "made_up", instance: `host-${at}:9100` },
    values: Array.from({ length: POINTS }, (_unused, point) => [start + point * step, String(at + Math.sin((point + at) / 30) * 20)]),
  }));
}

const since = new Date().toISOString();
const alerts = Array.from({ length: ALERTS }, (_, at) => ({
  labels: { alertname: `Rule${at % 50}`, instance: `host-${at}:9100`, severity: at % 7 ? "warning" : "critical" }, annotations: { summary: `host-${at} is unwell.` },
  state: "firing", value: "1", activeAt: since, startsAt: since, receivers: [{ name: "pager" }], status: { silencedBy: [], inhibitedBy: [] },
}));
const rules = [...new Set(alerts.map(({ labels }) => labels.alertname))]
  .map((name) => ({ name, query: "up == 0", health: "ok", alerts: alerts.filter(({ labels }) => labels.alertname === name) }));
const alertGroups = rules.map(({ name, alerts: told }) => ({ labels: { alertname: name }, quietBy: [], muted: [], receivers: [{ receiver: "pager", integration: "webhook[0]", told }] }));

const evaluated = { lastEvaluation: since, evaluationTime: 0.01, type: "alerting", health: "ok" };
const allRules = Array.from({ length: RULES }, (_, at) => ({ name: `Quiet${at}`, query: `rate(errors_${at}_total[5m]) > 1`, ...evaluated, ...rules[at] }));
const ruleGroups = Array.from({ length: RULES / 25 }, (_, at) => ({ ...evaluated, name: `group-${at}`, file: "all.yml", interval: 60, rules: allRules.slice(25 * at, 25 * at + 25) }));
const activeTargets = Array.from({ length: TARGETS }, (_, at) => {
  const labels = { job: `job-${at % 200}`, instance: `host-${at}:9100` };
  const scrapeUrl = `http://${labels.instance}/metrics`;
  const isDown = at % 97 === 0;
  return {
    labels, scrapePool: labels.job, discoveredLabels: { __address__: labels.instance, __metrics_path__: "/metrics", __scheme__: "http", job: labels.job }, scrapeUrl, globalUrl: scrapeUrl,
    health: isDown ? "down" : "up", lastError: isDown ? "connection refused" : "", lastScrape: since, lastScrapeDuration: 0.01, scrapeInterval: "1m", scrapeTimeout: "10s",
  };
});
const labelCounts = Object.entries({ __name__: 1, session_id: METRIC_SERIES }).map(([name, values]) =>
  ({ label_name: name, label_values_count: values, series_count: METRIC_SERIES, cardinality: [{ label_value: "a", series_count: METRIC_SERIES / values }] }));

/** Each list, and what it shows once it is usable. */
const LISTS = {
  alerts: ".delivered", notifications: "table.receivers", rules: "details.fold", targets: "table.targets", "service-discovery": "details.fold", "explore?metric=made_up": ".label-uses",
};

async function answer(path, parameters, hasAlerts) {
  if (path.endsWith("/rules")) {
    const listed = parameters.has("exclude_alerts") ? ruleGroups.map((group) => ({ ...group, rules: group.rules.map((rule) => ({ ...rule, alerts: null })) })) : ruleGroups;
    return { groups: hasAlerts ? listed : [] };
  }
  if (path.endsWith("/targets")) return { activeTargets, droppedTargets: [] };
  if (path.endsWith("/sources")) return { sources: [] };
  if (path.endsWith("/alertmanagers")) return {};
  if (path.endsWith("/labels")) return labelCounts.map((label) => label.label_name);
  if (path.endsWith("query_range") && hasAlerts) return { resultType: "matrix", result: [] };
  if (path.endsWith("status/notifications")) return { configured: hasAlerts, groups: hasAlerts ? alertGroups : [] };
  if (path.endsWith("label/__name__/values")) return names;
  if (path.endsWith("metadata")) return metadata;
  if (path.endsWith("query_range")) return { resultType: "matrix", result: series(Number(parameters.get("start")), Number(parameters.get("step"))) };
  return [];
}

const built = await files();
const server = createServer(async (request, response) => {
  const { pathname: path, searchParams } = new URL(request.url, "http://localhost");
  const file = built.get("pages.txt").split("\n").includes(path.slice(1)) ? "index.html" : path.replace("/assets/", "");
  const text = built.get(file)?.replace("BASE_HREF", "/").replace("PAGE_TITLE", "Speed");
  if (text !== undefined) {
    const type = { js: "text/javascript", css: "text/css", html: "text/html", svg: "image/svg+xml" }[file.split(".").pop()];
    return response.writeHead(200, { "content-type": type }).end(text);
  }
  if (path.endsWith("status/cluster")) return response.writeHead(403).end();
  if (path === "/api/v2/alerts") return response.end(JSON.stringify(alerts));
  if (path.endsWith("cardinality/label_values")) return response.end(JSON.stringify({ labels: labelCounts }));
  let body = "";
  for await (const chunk of request) body += chunk;
  const data = await answer(path, body ? new URLSearchParams(body) : searchParams, !request.headers.referer?.includes("/query"));
  return response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({ status: "success", data }));
});
await new Promise((done) => server.listen(0, "127.0.0.1", done));
const node = `http://127.0.0.1:${server.address().port}`;

const browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? "/usr/bin/chromium", args: ["--no-sandbox"] });
const page = await browser.newPage({ viewport: { width: 1400, height: 900 } });
// The limits apply to processor time, so a busy machine may take longer.
page.setDefaultTimeout(120_000);
page.on("pageerror", (error) => console.error(error.stack));
const median = (values) => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];

/** Measures the time from each keystroke until its completion list appears. */
async function completion() {
  await page.goto(`${node}/query`);
  await page.locator(".cm-content").click();
  await page.keyboard.type("rate(ht");
  await page.waitForSelector(".cm-tooltip-autocomplete li");
  await page.evaluate(() => addEventListener("keydown", ({ timeStamp }) => { globalThis.pressed = timeStamp; }, { capture: true }));
  const times = [];
  let typed = "ht";
  for (const letter of "tp_part_9") {
    typed += letter;
    await page.keyboard.press(letter);
    times.push(await page.evaluate(async ({ wanted, timeout }) => {
      const editor = document.querySelector(".editor").shadowRoot;
      const matched = () => [...editor.querySelectorAll(".cm-tooltip-autocomplete li:first-child .cm-completionMatchedText")].map((one) => one.textContent).join("");
      while (matched() !== wanted && performance.now() - globalThis.pressed < timeout) await new Promise(requestAnimationFrame);
      return performance.now() - globalThis.pressed;
    }, { wanted: typed, timeout: TIMEOUT_MS }));
  }
  return times;
}

/** Returns the browser's CPU time, which excludes other processes on the machine. */
const processes = await browser.newBrowserCDPSession();
async function processorMs() {
  const { processInfo } = await processes.send("SystemInfo.getProcessInfo");
  const ticks = await Promise.all(processInfo.map(({ id }) => readFile(`/proc/${id}/stat`, "utf8").then((text) => {
    const fields = text.slice(text.lastIndexOf(")") + 2).split(" ");
    return Number(fields[11]) + Number(fields[12]);
  }, () => 0)));
  return ticks.reduce((sum, one) => sum + one, 0) * 10;
}

/** Runs `act` in the page for the given number of repetitions. Each repetition ends with a rendered frame. */
async function measured(times, act) {
  const before = await processorMs();
  const waits = await page.evaluate(act, times);
  return { waits, processor: (await processorMs() - before) / times };
}

async function graph() {
  const end = 1_800_000_000;
  await page.goto(`${node}/query?g0.expr=made_up&g0.tab=graph&g0.range_input=${POINTS - 1}s&g0.res_type=fixed&g0.res_step=1&g0.end_input=${end}`);
  await page.waitForSelector(".chart canvas");
  // Alternate between plain and stacked lines.
  const redraw = await measured(10, async (times) => {
    const waits = [];
    for (let turn = 0; turn < times; turn++) {
      const canvas = document.querySelector(".chart canvas");
      const started = performance.now();
      [...document.querySelectorAll(".choice[aria-label=Graph] button")][turn % 2 ? 0 : 1].click();
      while (canvas.isConnected) await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
      waits.push(performance.now() - started);
    }
    return waits;
  });
  const pan = await measured(10, async (times) => {
    const over = document.querySelector(".u-over");
    const { left, top } = over.getBoundingClientRect();
    const fire = (type, x) => over.dispatchEvent(new PointerEvent(type, { bubbles: true, pointerType: "mouse", shiftKey: true, clientX: left + x, clientY: top + 50 }));
    // Pointer capture works only for a real pointer.
    over.setPointerCapture = () => {};
    fire("pointerdown", 600);
    const waits = [];
    for (let at = 1; at <= times; at++) {
      const started = performance.now();
      fire("pointermove", 600 + 10 * at);
      await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
      waits.push(performance.now() - started);
    }
    return waits;
  });
  const hover = await measured(60, async (times) => {
    const over = document.querySelector(".u-over");
    const box = over.getBoundingClientRect();
    const waits = [];
    for (let at = 0; at < times; at++) {
      const started = performance.now();
      over.dispatchEvent(new MouseEvent("mousemove", { bubbles: true, clientX: box.left + (box.width * at) / times, clientY: box.top + 100 + at }));
      await new Promise(requestAnimationFrame);
      waits.push(performance.now() - started);
    }
    return waits;
  });
  return { redraw, pan, hover };
}

async function alertList() {
  await page.goto(`${node}/alerts`);
  await page.waitForSelector(".delivered");
  const filter = await measured(10, async (times) => {
    const field = document.querySelector(".filter");
    const waits = [];
    for (let turn = 0; turn < times; turn++) {
      const begun = performance.now();
      field.value = turn % 2 ? "" : `severity=critical host-${turn}`;
      field.dispatchEvent(new Event("input"));
      await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
      waits.push(performance.now() - begun);
    }
    return waits;
  });
  const regroup = await measured(10, async (times) => {
    const menu = document.querySelector("[aria-label='Group by']");
    const waits = [];
    for (let turn = 0; turn < times; turn++) {
      const begun = performance.now();
      menu.value = turn % 2 ? "alertname" : "instance";
      menu.dispatchEvent(new Event("change"));
      await new Promise(requestAnimationFrame);
      await new Promise(requestAnimationFrame);
      waits.push(performance.now() - begun);
    }
    return waits;
  });
  return { "filter alerts": filter, "regroup alerts": regroup };
}

/** Measures each list from the request for its page until it is shown. Every page also loads the alerts, for the badge. */
async function lists() {
  const figures = {};
  for (const [path, shown] of Object.entries(LISTS)) {
    await page.goto("about:blank");
    const before = await processorMs();
    const started = performance.now();
    await page.goto(`${node}/${path}`);
    await page.waitForSelector(shown, { state: "attached" });
    await page.evaluate(() => new Promise(requestAnimationFrame));
    figures[path] = { waits: [performance.now() - started], processor: await processorMs() - before };
  }
  return figures;
}

const opened = await lists();
const typed = await completion();
const drawn = await graph();
const listed = await alertList();
console.log(`completion among ${METRICS} metrics: median ${median(typed).toFixed(0)} ms, longest ${Math.max(...typed).toFixed(0)} ms`);
for (const [title, figures] of [[`a graph of ${SERIES} series with ${POINTS} points`, drawn], [`${ALERTS} alerts`, listed], ["opening each list", opened]]) {
  console.log(`${title}:`);
  for (const [name, { waits, processor }] of Object.entries(figures)) {
    console.log(`  ${name}: ${processor.toFixed(0)} ms of processor time; median ${median(waits).toFixed(0)} ms, longest ${Math.max(...waits).toFixed(0)} ms`);
  }
}
await browser.close();
server.close();
const isSlow = Object.entries({ ...drawn, ...listed, ...opened }).some(([name, { processor }]) => processor > (LIMITS_MS[name] ?? USABLE_MS_MAX));
if (median(typed) > LIMITS_MS.completion || isSlow) process.exitCode = 1;
