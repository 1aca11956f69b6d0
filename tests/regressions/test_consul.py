"""Consul discovery over HTTP/2. The mock agent runs on Node.js, because Python's standard library has no such server."""

import json

from mocks import ONE_PARTITION, Certificate
from nodes import log_of
from servers import eventually

SERVICES = 140
# It allows 100 streams on a connection, as many proxies do, and holds every blocking query.
AGENT = """
const [cert, key] = process.argv.slice(1).map((file) => require("fs").readFileSync(file));
require("http2").createSecureServer({ cert, key, settings: { maxConcurrentStreams: 100 } }, (request, response) => {
  if (request.url.includes("index=")) console.log("holding", request.url);
  else response.writeHead(200, { "x-consul-index": 1 }).end("[]");
}).listen({port}, "127.0.0.1", () => console.log("listening"));
"""


def test_more_services_are_watched_than_one_connection_has_streams(group, pharos):
    """The release queued the other queries, so their services' changes arrived minutes late."""
    certificate = Certificate(group.folder, "agent")
    agent = group.start(["node", "--eval", AGENT, certificate.file, certificate.key])
    eventually("the agent listens", lambda: "listening" in log_of(agent), 30)
    consul = {
        "server": f"https://127.0.0.1:{agent.port}",
        "tls_config": {"ca_file": certificate.file},
        "datacenter": "dc",
        "refresh_interval": "1s",
        "services": [f"s{number}" for number in range(SERVICES)],
    }
    group.pharos(pharos, ONE_PARTITION, config=json.dumps({"scrape_configs": [{"job_name": "j", "consul_sd_configs": [consul]}]})).ready()
    eventually("all services are watched", lambda: log_of(agent).count("holding") >= SERVICES, 30)
