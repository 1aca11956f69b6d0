"""A cluster with enforced roles, in which one sender feeds the tenants `team-*` by the label `team`."""

import json
from collections.abc import Mapping
from functools import partial
from urllib.parse import urlencode

from nodes import cluster
from samples import compressed, run
from servers import WRITE_HEADERS, Server, Servers, eventually

FALLBACK = "unassigned"
TEAMS = {"tenant_patterns": ["team-*"]}
IDENTITIES: dict[str, dict] = {
    "admin": {"grants": [{"roles": ["operator"]}, {"roles": ["read", "write"], "tenants": ["*"]}]},
    "sender": {"tenant_label": "team", "fallback_tenant": FALLBACK, "grants": [{"roles": ["write"], "tenants": [FALLBACK], **TEAMS}]},
    "bounded": {
        "tenant_label": "team",
        "fallback_tenant": FALLBACK,
        "max_tenants": 3,
        "grants": [{"roles": ["write"], "tenants": [FALLBACK, "named"], "tenant_patterns": ["few-*"]}],
    },
    "grafana": {"grants": [{"roles": ["read"], "tenants": ["global"], **TEAMS}]},
}
VIEWS = {"views": {"global": {"label": "tenant", **TEAMS}}}


class Teams:
    def __init__(self, group: Servers, pharos: str, limits: dict) -> None:
        """`limits` must make the fallback tenant accept HA pairs, which shows when they apply."""
        self.nodes = cluster(group, pharos, 3, "--cluster.partitions=4")
        made = {name: run(pharos, "auth", "token") for name in IDENTITIES}
        self.tokens = {name: done.stdout.strip() for name, done in made.items()}
        identities = [{"name": name, "token_sha256": made[name].stderr.split()[-1], **keys} for name, keys in IDENTITIES.items()]
        self.auth = {"public_metrics": True, "identities": identities}

        for name, document in [("limits.yml", limits), ("views.yml", VIEWS), ("auth.yml", self.auth)]:
            eventually(f"{name} is accepted", partial(self.is_pushed, name, document), 60)
        for node in self.nodes:
            eventually("the documents apply", partial(self.has_documents, node), 30)

    def is_pushed(self, name: str, document: dict) -> bool:
        status, body = self.push(name, document, 0)
        # A new cluster takes a moment to agree on its protocol version.
        assert status == 200 or b"upgrade all nodes" in body, body
        return status == 200

    def has_documents(self, node: Server) -> bool:
        limits = node.ask("GET", "/api/v1/user_limits", headers=self.headers("admin", FALLBACK))[1]
        return node.ask("GET", "/api/v1/labels")[0] == 401 and b'"accept_ha_samples":true' in limits

    def headers(self, identity: str, tenant: str = "") -> dict[str, str]:
        return {"Authorization": f"Bearer {self.tokens[identity]}", "X-Scope-OrgID": tenant}

    def push(self, name: str, document: dict, expected: int) -> tuple[int, bytes]:
        path = f"/api/v1/config/documents/{name}?expected={expected}"
        return self.nodes[0].ask("PUT", path, json.dumps(document).encode(), self.headers("admin"))

    def write(self, *encoded: bytes, identity: str = "sender", node: int = 0, headers: Mapping[str, str] = {}) -> tuple[int, bytes]:
        return self.nodes[node].ask("POST", "/api/v1/write", compressed(*encoded), {**WRITE_HEADERS, **self.headers(identity), **headers})

    def get(self, tenant: str, path: str, identity: str = "admin", node: int = 1, **parameters: object) -> tuple[int, dict]:
        status, body = self.nodes[node].ask("GET", f"/api/v1/{path}?{urlencode(parameters)}", headers=self.headers(identity, tenant))
        return status, json.loads(body)

    def data(self, tenant: str, path: str, identity: str = "admin", node: int = 1, **parameters: object):
        status, response = self.get(tenant, path, identity, node, **parameters)
        assert status == 200 and "warnings" not in response, response
        return response["data"]

    def by(self, label: str, tenant: str, expression: str, identity: str = "admin", node: int = 1) -> dict[str, float]:
        """Returns the sums of an instant query by a label."""
        result = self.data(tenant, "query", identity, node, query=f"sum by ({label}) ({expression})")["result"]
        return {element["metric"].get(label, ""): float(element["value"][1]) for element in result}
