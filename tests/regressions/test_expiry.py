"""Identities and certificates that expire."""

import hashlib
import json
import ssl
import subprocess
import time
from contextlib import closing
from datetime import UTC, datetime
from http.client import HTTPSConnection

from mocks import Certificate
from nodes import log_of
from samples import ADMIN, ONE_PARTITION, compressed, now, series
from servers import WRITE_HEADERS, eventually

DAY_SECONDS = 86400
# The bcrypt hash of no known password.
PASSWORD_HASH = "$2b$04$" + "." * 53


def token(name: str) -> str:
    return f"pharos_{name:A<43}"


def login(name: str) -> dict[str, str]:
    return {"Authorization": f"Bearer {token(name)}"}


def identity(name: str, grant: dict[str, list[str]], expires: int | None = None) -> dict[str, object]:
    entry: dict[str, object] = {"name": name, "token_sha256": hashlib.sha256(token(name).encode()).hexdigest(), "grants": [grant]}
    return entry if expires is None else entry | {"expires": datetime.fromtimestamp(expires, UTC).isoformat()}


def test_an_expiry_is_announced_and_its_sender_keeps_the_samples(group, pharos, tmp_path):
    """The release responded with 401, after which Prometheus drops the samples, and named the identity nowhere."""
    web = tmp_path / "web.yml"
    web.write_text("")
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, f"--web.config.file={web}").ready()
    start = int(time.time())
    write = {"roles": ["write"], "tenants": ["a"]}
    others = [identity("ops", {"roles": ["operator"]}), identity("soon", write, start + DAY_SECONDS), identity("reader", {"roles": ["read"], "tenants": ["b"]})]

    def set_expiry(version: int, expires: int) -> None:
        document = json.dumps({"identities": [*others, identity("sender", write, expires)]}).encode()
        assert server.ask("PUT", f"/api/v1/config/documents/auth.yml?expected={version}", document, login("ops"))[0] == 200

    def push(name: str) -> tuple[int, bytes]:
        return server.ask("POST", "/api/v1/write", compressed(series("m", [now()])), {**WRITE_HEADERS, "X-Scope-OrgID": "a", **login(name)})

    def read(path: str) -> str:
        return server.ask("GET", path, b"", login("ops"))[1].decode()

    set_expiry(0, start - 60)
    eventually("the policy applies", lambda: server.ask("GET", "/api/v1/labels")[0] == 401, 10)
    for passwords in [{}, {"ann": PASSWORD_HASH}]:
        web.write_text(json.dumps({"basic_auth_users": passwords}))
        status, body = push("sender")
        assert status == 503 and b"identity sender have expired" in body, body
        assert server.ask("GET", "/api/v1/labels", b"", login("sender"))[0] == 401
        assert [push("reader")[0], push("stranger")[0]] == [403, 401]
    assert server.ask("GET", "/-/ready", b"", login("sender"))[0] == 401, "an expired token replaces no password"

    refusals = json.loads(read("/api/v1/status/refusals"))["data"]
    assert sorted((it["tenant"], it["identity"], it["reason"]) for it in refusals) == [("a", "sender", "expired_identity"), ("b", "reader", "not_allowed")]
    assert any("a request is not allowed" in line and "identity sender" in line for line in log_of(server).splitlines())
    assert 'pharos_auth_refused_pushes_total{identity="sender",reason="expired_identity",tenant="a"} 2\n' in read("/metrics")
    assert f'pharos_auth_identity_expiry_timestamp_seconds{{identity="soon"}} {start + DAY_SECONDS}\n' in read("/metrics")
    assert "The identity sender expired at" in read("/api/v1/status/cluster")
    assert "The identity soon expires at" in read("/api/v1/status/cluster")

    set_expiry(1, start + 365 * DAY_SECONDS)
    eventually("the push is accepted", lambda: push("sender")[0] == 204, 10)
    assert "The identity sender" not in read("/api/v1/status/cluster")


def test_the_expiry_of_the_web_certificate_is_announced(group, pharos, tmp_path):
    """The release had no metric for it."""
    certificate = Certificate(tmp_path, "web")
    # The copy expires in the second in which it is signed.
    subprocess.run(["openssl", "x509", "-in", certificate.file, "-key", certificate.key, "-days", "0", "-out", str(tmp_path / "short.pem")], check=True, capture_output=True)
    web = tmp_path / "web.yml"
    web.write_text(json.dumps({"tls_server_config": {"cert_file": "short.pem", "key_file": certificate.key}}))
    server = group.pharos(pharos, ONE_PARTITION, f"--web.config.file={web}")
    unverified = ssl.create_default_context()
    unverified.check_hostname = False
    unverified.verify_mode = ssl.CERT_NONE

    def read(path: str) -> str:
        try:
            with closing(HTTPSConnection("127.0.0.1", server.port, context=unverified, timeout=60)) as connection:
                connection.request("GET", path)
                return connection.getresponse().read().decode()
        except OSError:
            return ""

    eventually("the status names the certificate", lambda: "has a web certificate (--web.config.file) that expired at" in read("/api/v1/status/cluster"), 60)
    assert "\npharos_http_certificate_expiry_timestamp_seconds " in read("/metrics")
