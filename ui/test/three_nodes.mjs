// Runs nodes on loopback, with a folder as their bucket. `startCluster` has three, with alerts, a failing receiver and a bucket that can fail.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, rmSync } from "node:fs";
import { mkdir, mkdtemp, rename, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const WAIT_MS = 180_000;

const RULES = [
  { alert: "Busy", expr: 'label_replace(vector(7), "host", "web-1", "", "") > 5', labels: { severity: "critical" }, annotations: { summary: "{{ $labels.host }} is busy." } },
  { alert: "Soon", expr: "vector(1)", for: "1d", labels: { severity: "warning" } },
];

export async function eventually(what, check) {
  for (const deadline = Date.now() + WAIT_MS; !await check().catch(() => false); await sleep(500)) {
    if (Date.now() > deadline) throw new Error(`timed out waiting until ${what}`);
  }
}

export async function listen(handler) {
  const server = createServer(handler).listen(0, "127.0.0.1").unref();
  await once(server, "listening");
  return { server, address: `127.0.0.1:${server.address().port}` };
}

async function freeAddresses(count) {
  const all = await Promise.all(Array.from({ length: count }, () => listen()));
  await Promise.all(all.map(({ server }) => once(server.close(), "close")));
  return all.map(({ address }) => address);
}

/** JSON is valid YAML. Alerts with the label `team="db"` go to the receiver `pager`, which rejects them. */
const configurations = (targets, hook) => ({
  "prometheus.yml": { global: { scrape_interval: "10s", evaluation_interval: "5s" }, rule_files: ["rules*.yml"], scrape_configs: [{ job_name: "pharos", static_configs: [{ targets }] }] },
  "rules.yml": { groups: [{ name: "tested", rules: RULES }] },
  "alertmanager.yml": {
    route: { receiver: "chat", group_by: ["alertname"], group_wait: "1s", group_interval: "10s", routes: [{ receiver: "pager", matchers: ['team="db"'] }] },
    receivers: ["chat", "pager"].map((name) => ({ name, webhook_configs: [{ url: `http://${hook}/${name}` }] })),
  },
});

/**
 * Starts the nodes of one cluster in a temporary folder. `files` takes their addresses, and returns the content of their configuration
 * files. The nodes end with this process.
 */
export async function startNodes(binary, { count, files, flags = [] }) {
  const folder = await mkdtemp(join(tmpdir(), "pharos-pages-"));
  const bucket = join(folder, "bucket");
  await mkdir(bucket);
  const addresses = await freeAddresses(2 * count);
  const [web, peers] = [addresses.slice(0, count), addresses.slice(count)];
  for (const [name, content] of Object.entries(files(web))) await writeFile(join(folder, name), JSON.stringify(content));

  const nodes = web.map((address, at) => ({
    address,
    url: `http://${address}/`,
    start() {
      const log = openSync(join(folder, `${at}.log`), "a");
      const ofCluster = ["--cluster.name=pages", "--cluster.partitions=3", `--cluster.listen-address=${peers[at]}`, `--cluster.initial-nodes=${peers}`];
      this.child = spawn(binary, [
        "server", "--config.file=prometheus.yml", "--alertmanager.config.file=alertmanager.yml", "--alerts.history", `--storage.path=${at}`,
        `--object-store=file://${bucket}`, `--web.listen-address=${address}`, `--web.external-url=http://${address}`, ...(count > 1 ? ofCluster : []), ...flags,
      ], { cwd: folder, stdio: ["ignore", "ignore", log] });
      closeSync(log);
      this.child.unref();
    },
  }));
  process.on("exit", () => {
    for (const { child } of nodes) child?.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  });
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

  for (const node of nodes) node.start();
  for (const { url } of nodes) await eventually(`${url} is ready`, async () => (await fetch(`${url}-/ready`)).ok);
  return { nodes, folder, bucket };
}

export async function startCluster(binary) {
  const hook = await listen((request, response) => response.writeHead(request.url === "/pager" ? 500 : 200).end());
  // Emergency evaluation would bring the rules back while the pages are being checked.
  const flags = ["--object-store.ship-interval=10s", "--no-rules.emergency-evaluation"];
  const { nodes, bucket } = await startNodes(binary, { count: 3, files: (web) => configurations(web, hook.address), flags });
  return {
    nodes,
    /** A file in place of the folder fails every request, also for root. */
    async breakBucket() {
      await rename(bucket, `${bucket}.away`);
      // A node may create the folder again in between.
      await eventually("the bucket is a file", async () => {
        rmSync(bucket, { recursive: true, force: true });
        await writeFile(bucket, "");
        return true;
      });
    },
  };
}

export function postAlerts({ url }, ...all) {
  const body = JSON.stringify(all.map((labels) => ({ labels, endsAt: "2999-01-01T00:00:00Z" })));
  return eventually("the alerts are accepted", async () => (await fetch(`${url}api/v2/alerts`, { method: "POST", headers: { "content-type": "application/json" }, body })).ok);
}

/** Returns the `data` of a response of `/api/v1`. */
export const api = async ({ url }, path, parameters = {}) => (await (await fetch(`${url}api/v1/${path}?${new URLSearchParams(parameters)}`)).json()).data;
