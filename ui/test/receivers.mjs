// Mocks of a webhook, Slack, PagerDuty and a mail server. Together they hang, fail or accept.
import { once } from "node:events";
import { createServer } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { listen } from "./three_nodes.mjs";

export const KINDS = ["webhook", "slack", "pagerduty", "email"];

export async function startReceivers() {
  /** `got` has the kind, the body and the mode of each notification that has arrived. */
  const mocks = { mode: "accept", got: [] };
  const record = (kind, body) => mocks.got.push({ kind, body, mode: mocks.mode });

  const http = await listen(async (request, response) => {
    record(request.url.slice(1), await text(request));
    if (mocks.mode !== "hang") response.writeHead(mocks.mode === "accept" ? 200 : 500).end("ok");
  });

  const smtp = createServer((socket) => {
    let message;
    socket.on("error", () => {}).write("220 mock\r\n");
    createInterface({ input: socket }).on("error", () => {}).on("line", (line) => {
      if (message === undefined) {
        if (line === "DATA") message = "";
        socket.write(`${{ DATA: "354 go on", QUIT: "221 bye" }[line] ?? "250 ok"}\r\n`);
      } else if (line === ".") {
        record("email", message);
        message = undefined;
        if (mocks.mode !== "hang") socket.write(mocks.mode === "accept" ? "250 ok\r\n" : "451 status 500\r\n");
      } else {
        message += line;
      }
    });
  }).listen(0, "127.0.0.1").unref();
  await once(smtp, "listening");

  const url = (kind) => `http://${http.address}/${kind}`;
  const configs = {
    webhook: { url: url("webhook") },
    slack: { api_url: url("slack"), channel: "#alerts" },
    pagerduty: { url: url("pagerduty"), routing_key: "key" },
    email: { to: "to@example.org", from: "from@example.org", smarthost: `127.0.0.1:${smtp.address().port}`, require_tls: false },
  };
  return Object.assign(mocks, { receivers: KINDS.map((name) => ({ name, [`${name}_configs`]: [configs[name]] })) });
}
