"""Mock services on loopback, and an environment that keeps the binary's requests to clouds on them."""

import json
import re
import ssl
import subprocess
import threading
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

import pytest
from servers import eventually

ONE_PARTITION = "--cluster.partitions=1"
STATIC_KEYS = {"AWS_ACCESS_KEY_ID": "static", "AWS_SECRET_ACCESS_KEY": "secret"}
CLAIM = "/right/p/v1/cluster.json"


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, str]
    headers: Message
    body: bytes

    @property
    def form(self):
        return dict(parse_qsl(self.body.decode()))

    @property
    def signer(self):
        """The ID of the AWS key that signed the request, or None."""
        found = re.search(r"Credential=([^/]+)/", self.headers.get("Authorization", ""))
        return found and found[1]


@dataclass
class Response:
    status: int = 200
    body: bytes | str = b""
    headers: dict[str, str] = field(default_factory=dict)
    # If this is set, the connection is closed after so many bytes of the body.
    cut_at: int | None = None


def as_json(value):
    return Response(200, json.dumps(value), {"Content-Type": "application/json"})


class Handler(BaseHTTPRequestHandler):
    def serve(self):
        url = urlsplit(self.path)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = Request(self.command, unquote(url.path), dict(parse_qsl(url.query, keep_blank_values=True)), self.headers, body)
        self.server.requests.append(request)
        response = self.server.respond(request)
        body = response.body.encode() if isinstance(response.body, str) else response.body
        self.send_response(response.status)
        for name, value in {**response.headers, "Content-Length": len(body), "Connection": "close"}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[: response.cut_at])

    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = serve

    def log_message(self, *_):
        pass


class Mock(ThreadingHTTPServer):
    """An HTTP server that records its requests. As a proxy it responds by itself, and never forwards or tunnels."""

    request_queue_size = 128

    def __init__(self, respond, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.respond, self.tls, self.requests = respond, tls, []
        self.address = f"127.0.0.1:{self.server_port}"
        self.url = f"{'https' if tls else 'http'}://{self.address}"

    def finish_request(self, connection, client):
        try:
            with self.tls.wrap_socket(connection, server_side=True) if self.tls else connection as stream:
                super().finish_request(stream, client)
        except OSError:
            pass  # Clients reject certificates, and are killed at the end of a test.


@pytest.fixture(name="mock")
def mock_fixture():
    """Starts mocks, and stops them after the test."""
    started = []

    def start(respond=lambda _: Response(404), tls=None):
        started.append(Mock(respond, tls))
        threading.Thread(target=started[-1].serve_forever, args=(0.1,), daemon=True).start()
        return started[-1]

    yield start
    for server in started:
        server.shutdown()
        server.server_close()


class Store:
    """Enough of the XML API of S3 and Google Cloud Storage for a node to start. Its listings are always empty."""

    HEADERS = {"ETag": '"1"', "Last-Modified": "Mon, 02 Jan 2006 15:04:05 GMT"}

    def __init__(self):
        self.objects = {}

    def __call__(self, request):
        if "list-type" in request.query or "uploads" in request.query:
            return Response(200, "<ListBucketResult></ListBucketResult>")
        if "delete" in request.query:
            keys = re.findall("<Key>(.*?)</Key>", request.body.decode())
            for key in keys:
                self.objects.pop(f"{request.path.rstrip('/')}/{key}", None)
            return Response(200, f"<DeleteResult>{''.join(f'<Deleted><Key>{key}</Key></Deleted>' for key in keys)}</DeleteResult>")
        if request.method == "PUT":
            is_conditional = request.headers["If-None-Match"] == "*" or request.headers["x-goog-if-generation-match"] == "0"
            if is_conditional and request.path in self.objects:
                return Response(412)
            self.objects[request.path] = request.body
            return Response(200, b"", self.HEADERS)
        if request.path not in self.objects:
            return Response(404)
        content = self.objects[request.path]
        if wanted := re.fullmatch(r"bytes=(\d+)-(\d*)", request.headers.get("Range", "")):
            first, last = int(wanted[1]), min(int(wanted[2] or len(content)), len(content) - 1)
            return Response(206, content[first : last + 1], {**self.HEADERS, "Content-Range": f"bytes {first}-{last}/{len(content)}"})
        return Response(200, content, self.HEADERS)


class ListedStore(Store):
    """A store whose listings have its objects, each in one page."""

    def __call__(self, request):
        if "list-type" not in request.query:
            return super().__call__(request)
        bucket, prefix, entries = request.path.rstrip("/") + "/", request.query.get("prefix", ""), set()
        for path, content in self.objects.copy().items():
            if not path.startswith(bucket + prefix):
                continue
            folder, slash, _ = path.removeprefix(bucket + prefix).partition("/")
            if slash and "delimiter" in request.query:
                entries.add(f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            else:
                details = f"<Size>{len(content)}</Size><LastModified>2006-01-02T15:04:05Z</LastModified>"
                entries.add(f"<Contents><Key>{path.removeprefix(bucket)}</Key>{details}</Contents>")
        return Response(200, f"<ListBucketResult>{''.join(sorted(entries))}</ListBucketResult>")


def environment(home, cloud, **variables):
    """Returns a complete environment in which every cloud endpoint of any release is the plain HTTP mock `cloud`.

    Releases read different variables for the same endpoint, so all of them are set. Container credentials and Google's token URL
    have no default here: they are used only if a test names them. The proxy catches requests to any other host.
    """
    urls = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT", "AWS_EC2_METADATA_SERVICE_ENDPOINT", "GOOGLE_BASE_URL"]
    return {
        **dict.fromkeys([*urls, "HTTP_PROXY", "HTTPS_PROXY"], cloud.url),
        **dict.fromkeys(["GCE_METADATA_HOST", "GCE_METADATA_ROOT", "GCE_METADATA_IP"], cloud.address),
        "NO_PROXY": "127.0.0.1",
        "AWS_REGION": "us-east-1",
        "GOOGLE_ALLOW_HTTP": "true",
        "HOME": str(home),
        "PATH": "/usr/bin:/bin",
        **{name: str(value) for name, value in variables.items()},
    }


def starts(server):
    """Waits until the server is ready or has exited, and returns whether it is ready."""
    eventually("the node is ready or has exited", lambda: server.process.poll() is not None or server.ask("GET", "/-/ready")[0] == 200)
    return server.process.poll() is None


def notify(group, pharos, receiver, variables):
    """Starts a node whose only receiver has the settings `receiver`, and posts an alert to it."""
    path = group.folder / "alertmanager.yml"
    path.write_text(json.dumps({"route": {"receiver": "r", "group_wait": "0s"}, "receivers": [{"name": "r", **receiver}]}))
    server = group.pharos(pharos, ONE_PARTITION, f"--alertmanager.config.file={path}", environment=variables).ready()
    alerts, headers = json.dumps([{"labels": {"alertname": "Down"}}]).encode(), {"Content-Type": "application/json"}
    eventually("the alert is accepted", lambda: server.ask("POST", "/api/v2/alerts", alerts, headers)[0] == 200)
    return server


class Certificate:
    """A certificate for 127.0.0.1 and svc.example, which is self-signed unless it has an `issuer`.

    Like any result of `openssl req -x509`, a self-signed one is marked as an authority.
    """

    def __init__(self, folder, name, issuer=None, names="IP:127.0.0.1,DNS:svc.example", usage=None):
        self.file, self.key = str(folder / f"{name}.pem"), str(folder / f"{name}.key")
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2"]
        command += ["-subj", f"/CN={name}", "-addext", f"subjectAltName={names}", "-out", self.file]
        command += ["-keyout", self.key, "-addext", f"basicConstraints=critical,CA:{'FALSE' if issuer else 'TRUE'}"]
        # Python refuses an authority that does not say that it signs certificates.
        command += [] if issuer else ["-addext", "keyUsage=digitalSignature,keyCertSign"]
        command += ["-addext", f"extendedKeyUsage={usage}"] if usage else []
        subprocess.run(command + (["-CA", issuer.file, "-CAkey", issuer.key] if issuer else []), check=True, capture_output=True)

    def context(self):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.file, self.key)
        return context
