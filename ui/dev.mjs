// Serves the web UI from `src`, rebuilds it on changes, and proxies all other requests to a running node:
//   npm run dev -- http://localhost:9090 [port]
import { createServer, request } from "node:http";
import { readdir, stat } from "node:fs/promises";
import { files } from "./build.mjs";

const node = new URL(process.argv[2] ?? "http://localhost:9090");
const port = Number(process.argv[3] ?? 5173);
const TYPES = { js: "text/javascript", json: "application/json", css: "text/css", html: "text/html", svg: "image/svg+xml", txt: "text/plain" };

function toNode(incoming, reply) {
  const { method, url, headers } = incoming;
  const outgoing = request(new URL(url, node), { method, headers: { ...headers, host: node.host } }, (response) => {
    reply.writeHead(response.statusCode, response.headers);
    response.pipe(reply);
  });
  outgoing.on("error", (error) => reply.writeHead(502).end(`${node}: ${error.message}`));
  incoming.pipe(outgoing);
}

/** Returns the newest modification time of the sources. A file watcher would miss files that editors or Git replace. */
async function written() {
  const names = await readdir("src", { recursive: true });
  const times = await Promise.all(names.map((name) => stat(`src/${name}`)));
  return Math.max(...times.map((found) => found.mtimeMs));
}

let builtOf = await written();
let built = await files();

createServer(async (incoming, reply) => {
  const { pathname, search } = new URL(incoming.url, "http://localhost");
  const path = pathname.slice(1);
  if (path === "") return reply.writeHead(302, { location: `/query${search}` }).end();
  const isPage = built.get("pages.txt").split("\n").includes(path);
  const name = isPage ? "index.html" : path.startsWith("assets/") && path.slice("assets/".length);
  if (!name || name === "manual.json") return toNode(incoming, reply);
  try {
    const newest = isPage ? await written() : builtOf;
    if (newest !== builtOf) {
      built = await files();
      builtOf = newest;
    }
  } catch (error) {
    return reply.writeHead(500, { "content-type": "text/plain" }).end(error.message);
  }
  const text = built.get(name)?.replace("BASE_HREF", "/").replace("PAGE_TITLE", "Pharos");
  const headers = { "content-type": `${TYPES[name.split(".").pop()]}; charset=utf-8`, "cache-control": "no-store" };
  // The same Content Security Policy as the server sends.
  if (isPage) headers["content-security-policy"] = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'self'; form-action 'none'";
  return reply.writeHead(text === undefined ? 404 : 200, headers).end(text);
}).listen(port, "127.0.0.1", () => console.log(`http://localhost:${port} (API requests go to ${node})`));
