#!/usr/bin/env python3
"""Compares cloud service discovery with promtool, for services that promtool calls at a fixed address.

promtool gets the responses that the tests of the `discovery` crate give to Pharos, and must find the labels that those
tests expect.

No real cloud is contacted. The script runs in a network namespace that has only loopback, where a proxy responds for
every host. Needs `openssl`, `unshare` and `ip`.
"""

import argparse
import json
import os
import re
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parents[2]
TESTDATA = ROOT / "ingest/discovery/testdata"
KEY = ROOT / "common/http-client/src/testdata/rsa.pem"
PROXY = "proxy_url: 'http://SERVER'"
TRITON = "account: a, dns_suffix: triton.example, endpoint: localhost, port: PORT, tls_config: {insecure_skip_verify: true}"
# The discovery mechanism and its configuration, keyed by the file with the expected labels.
CASES = {
    "hosters/vultr": ("vultr", f"bearer_token: t, {PROXY}"),
    "hosters/hetzner-hcloud": ("hetzner", f"role: hcloud, port: 9100, bearer_token: t, {PROXY}"),
    "hosters/hetzner-robot": ("hetzner", f"role: robot, basic_auth: {{username: u, password: p}}, {PROXY}"),
    "hosters/digitalocean-droplets": ("digitalocean", f"bearer_token: t, {PROXY}"),
    "hosters/digitalocean-databases": ("digitalocean", f"role: databases, port: 9273, bearer_token: t, {PROXY}"),
    "hosters/linode": ("linode", f"bearer_token: t, tag_separator: ';', {PROXY}"),
    "hosters/ionos": ("ionos", f"datacenter_id: dc, bearer_token: t, {PROXY}"),
    "hosters/oci": ("oci", f"region: us-phoenix-1, tenancy: t, user: u, fingerprint: f, key_file: '{KEY}', {PROXY}"),
    "gce/instances": ("gce", "project: p, zone: z, filter: 'status = RUNNING'"),
    "azure/machines": ("azure", f"subscription_id: s1, tenant_id: t, client_id: c, client_secret: s, {PROXY}"),
    "ecs/tasks": ("ecs", f"endpoint: 'http://SERVER/', region: eu-west-1, access_key: a, secret_key: s, port: 9100, {PROXY}"),
    "kuma/dataplanes": ("kuma", "server: 'http://SERVER'"),
    "triton/containers": ("triton", TRITON),
    "triton/nodes": ("triton", f"{TRITON}, role: cn"),
}
# Targets that differ on purpose. docs/adr/0008-corner-cases.md explains why.
EXCEPTIONS = {"hosters/hetzner-hcloud": 'server_name="inner"'}
FOUND_LABELS = ("__address__", "__metrics_path__", "__scheme__", "instance")
JOB_DEFAULTS = re.compile(r', (__metrics_path__="/metrics"|__scheme__="http")')
AZURE = "https://login.microsoftonline.com/t"
# Responses to the additional requests that Prometheus and the cloud SDKs make.
MORE_ANSWERS: dict[str, dict[str, Any]] = {
    "/api.digitalocean.com/v2/databases": {"page=2": {"databases": []}},
    "/iaas.us-phoenix-1.oraclecloud.com/20160918/vnicAttachments": {"compartmentId=c1 & instanceId=i2": []},
    "/oauth2.googleapis.com/token": {"": {"access_token": "t", "expires_in": 3600, "token_type": "Bearer"}},
    "/login.microsoftonline.com/common/discovery/instance": {
        "": {"tenant_discovery_endpoint": f"{AZURE}/v2.0/.well-known/openid-configuration"}
    },
    "/login.microsoftonline.com/t/v2.0/.well-known/openid-configuration": {
        "": {"token_endpoint": f"{AZURE}/oauth2/v2.0/token", "authorization_endpoint": AZURE, "issuer": f"{AZURE}/v2.0"}
    },
}


class Cloud(ThreadingHTTPServer):
    """A fake cloud API that responds like `ingest/discovery/src/tests/mock_service.rs`.

    It serves requests directly, with or without TLS, and as a proxy.
    """

    def __init__(self, name: str, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.answers: dict[str, Any] = json.loads((TESTDATA / name).with_name("answers.json").read_text())
        for path, pages in MORE_ANSWERS.items():
            self.answers.setdefault(path, {}).update(pages)
        self.certificate = folder / "certificate.pem"
        hosts = {path.split("/")[1] for path in self.answers}
        names = ",".join(f"DNS:{host}" for host in hosts if "." in host)
        make = ["openssl", "req", "-x509", "-key", str(KEY), "-subj", "/CN=test", "-addext", f"subjectAltName={names}"]
        subprocess.run([*make, "-out", self.certificate], check=True)
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.tls.load_cert_chain(self.certificate, KEY)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Cloud

    def setup(self) -> None:
        if self.request.recv(1, socket.MSG_PEEK) == b"\x16":
            self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        super().setup()

    def do_CONNECT(self) -> None:
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        self.setup()
        self.close_connection = False

    def do_GET(self) -> None:
        host = self.headers["Host"].split(":")[0]
        path, _, query = self.path.removeprefix(f"http://{self.headers['Host']}").partition("?")
        prefix = {"127.0.0.1": "", "localhost": "/triton.example"}.get(host, f"/{host}")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        asked = " ".join([unquote(query), self.headers.get("x-amz-target", ""), body])
        by_path = {key.lower(): pages for key, pages in self.server.answers.items()}
        pages = by_path.get(f"{prefix}{path}".lower(), {})
        fitting = [key for key in pages if all(part in asked for part in key.split(" & "))]
        if not fitting:
            print(f"no answer to {prefix}{path} {asked[:200]}", file=sys.stderr)
        page = pages[max(fitting, key=len)] if fitting else {}
        text = (page if isinstance(page, str) else json.dumps(page)).replace("http://SERVER", f"http://{self.headers['Host']}")
        self.send_response(200 if fitting else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text.encode())))
        self.end_headers()
        self.wfile.write(text.encode())

    do_POST = do_GET

    def log_message(self, *_: Any) -> None:
        pass


def shown(labels: dict[str, str], port: int) -> str:
    found = {name: value for name, value in labels.items() if name.startswith("__meta_") or name in FOUND_LABELS}
    pairs = (f"{name if name.isidentifier() else json.dumps(name)}={json.dumps(value, ensure_ascii=False)}" for name, value in sorted(found.items()) if value)
    # Triton's targets contain the port of its API, so the test server's port is replaced by the default.
    return ("{" + ", ".join(pairs) + "}").replace(f".triton.example:{port}", ".triton.example:9163")


def compared(name: str, lines: list[str]) -> set[str]:
    return {JOB_DEFAULTS.sub("", line) for line in lines if name not in EXCEPTIONS or EXCEPTIONS[name] not in line}


def differences(promtool: str, name: str) -> list[str]:
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        cloud, (mechanism, config) = Cloud(name, folder), CASES[name]
        address = f"127.0.0.1:{cloud.server_port}"
        config = config.replace("SERVER", address).replace("PORT", str(cloud.server_port))
        (folder / "prometheus.yml").write_text(f"scrape_configs: [{{job_name: k, {mechanism}_sd_configs: [{{{config}}}]}}]\n")
        account = {"type": "service_account", "client_email": "a@example.org", "private_key": KEY.read_text()}
        (folder / "account.json").write_text(json.dumps(account | {"token_uri": "https://oauth2.googleapis.com/token"}))
        environment = {
            "HTTPS_PROXY": f"http://{address}",
            "SSL_CERT_FILE": str(cloud.certificate),
            "GOOGLE_APPLICATION_CREDENTIALS": str(folder / "account.json"),
            "GCE_METADATA_HOST": address,
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        command = [promtool, "check", "service-discovery", "--timeout=15s", str(folder / "prometheus.yml"), "k"]
        targets = json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)
    found = compared(name, [shown(target["discoveredLabels"], cloud.server_port) for target in targets or []])
    expected = compared(name, (TESTDATA / f"{name}.labels").read_text().splitlines())
    return [f"  promtool: {line}" for line in sorted(found - expected)] + [f"  pharos:   {line}" for line in sorted(expected - found)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("promtool", type=Path)
    parser.add_argument("cases", nargs="*", default=list(CASES), help="default: all")
    arguments = parser.parse_args()
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, *sys.argv])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with ThreadPoolExecutor(len(CASES)) as pool:
        found = list(pool.map(lambda name: differences(str(arguments.promtool.resolve()), name), arguments.cases))
    for name, lines in zip(arguments.cases, found):
        print("\n".join([f"{name}: {'differs' if lines else 'equal'}", *lines]))
    sys.exit(any(found))


if __name__ == "__main__":
    main()
