"""Sends requests to the Service. Each has its own connection, so that kube-proxy picks a pod for it."""

import hashlib
import http.client
import json
import os
import ssl
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

# The default of Prometheus' remote write and of Grafana.
TIMEOUT_SECONDS = 30
# With one suitable pod among three, all of these attempts miss it once in 10^10 requests.
ATTEMPTS_MAX = 60


@dataclass(frozen=True)
class Protocol:
    """How a pod is reached: over HTTP, or over HTTPS with a certificate that this authority has issued for this name."""

    prefix: str = ""
    authority: Path | None = None
    server_name: str = ""


class OtherProtocol(Exception):
    """The pod speaks HTTPS where the client speaks HTTP, or the reverse."""


def new_token() -> str:
    return subprocess.check_output([os.environ["PHAROS"], "auth", "token"], stderr=subprocess.DEVNULL, text=True).strip()


class Client:
    def __init__(self, address: str) -> None:
        self.address = address
        self.token = ""
        # There are two only while a rollout turns on TLS.
        self.protocols = [Protocol()]

    def ask(self, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] = {}) -> tuple[int, bytes]:
        """Returns the status and the body. The status is 0 if there is no response."""
        protocols = self.protocols
        for attempt in range(ATTEMPTS_MAX if len(protocols) > 1 else 1):
            try:
                return self._exchange(protocols[attempt % len(protocols)], method, path, body, headers)
            except OtherProtocol:
                continue
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error).encode()
        return 0, b"the pods speak another protocol"

    def _exchange(self, protocol: Protocol, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> tuple[int, bytes]:
        credentials = {"Authorization": f"Bearer {self.token}"} if self.token else {}
        connection = http.client.HTTPConnection(self.address, 9090, timeout=TIMEOUT_SECONDS)
        try:
            connection.connect()
            if protocol.authority:
                context = ssl.create_default_context(cafile=protocol.authority)
                connection.sock = context.wrap_socket(connection.sock, server_hostname=protocol.server_name)
            connection.request(method, protocol.prefix + path, body, {**credentials, **headers})
            response = connection.getresponse()
            status, content = response.status, response.read()
        except ssl.SSLError as error:
            raise OtherProtocol if error.reason == "WRONG_VERSION_NUMBER" else error
        finally:
            connection.close()
        if status == 400 and b"HTTPS" in content:
            raise OtherProtocol
        return status, content

    def data(self, path: str, **parameters: object) -> Any:
        status, body = self.ask("GET", f"{path}?{urlencode(parameters)}")
        assert status == 200, (path, parameters, status, body)
        return json.loads(body)["data"]

    def query(self, expression: str, **parameters: object) -> list[Any]:
        return list(self.data("/api/v1/query", query=expression, **parameters)["result"])

    def enforce_auth(self, operator_token: str) -> None:
        """Pushes the first auth.yml, which admits only this client's token."""
        grants = [{"roles": ["operator"]}, {"roles": ["read", "write"], "tenants": ["anonymous"]}]
        identity = {"name": "tests", "token_sha256": hashlib.sha256(self.token.encode()).hexdigest(), "grants": grants}
        document = json.dumps({"mode": "enforce", "public_metrics": True, "identities": [identity]}).encode()
        status, body = self.ask(
            "PUT", "/api/v1/config/documents/auth.yml?expected=0", document, {"Authorization": f"Bearer {operator_token}"}
        )
        assert status == 200, body
