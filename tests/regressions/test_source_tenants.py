"""A rule group reads other tenants only for as long as its author may."""

import hashlib
import json

import pytest
from mocks import mock_fixture  # noqa: F401
from samples import ADMIN, ONE_PARTITION
from servers import eventually
from test_oidc import Login

LIMITS = b"default: {ruler_min_rule_evaluation_interval: 1s}"
GROUP = json.dumps({"name": "g", "interval": "1s", "source_tenants": ["billing"], "rules": [{"record": "copy", "expr": "revenue"}]}).encode()
TOKENS = {name: "pharos_" + name.ljust(43, "A") for name in ["root", "author"]}


def identity(name, grants):
    return {"name": name, "token_sha256": hashlib.sha256(TOKENS[name].encode()).hexdigest(), "grants": grants}


@pytest.mark.parametrize("kind", ["token", "jwt"])
def test_a_rule_stops_reading_when_the_grant_of_its_author_is_revoked(group, pharos, mock, kind):
    """The release checked the grant only at the upload."""
    login = Login(group, pharos, mock)
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--web.enable-mimir-api").ready()
    root = {"Authorization": f"Bearer {TOKENS['root']}", "X-Scope-OrgID": "team"}
    token = TOKENS["author"] if kind == "token" else login.token({"groups": ["finance"]})

    def grant(version, *tenants):
        grants = [{"roles": ["admin", "write"], "tenants": ["team"]}, {"roles": ["read"], "tenants": ["team", *tenants]}]
        policy = {
            "identities": [identity("root", [{"roles": ["operator"]}, {"roles": ["read"], "tenants": ["team"]}]), identity("author", grants)],
            "oidc": [{"issuer": login.provider.url, "audience": "pharos", "claim_grants": [{"claims": {"groups": "finance"}, "grants": grants}]}],
        }
        status, body = server.ask("PUT", f"/api/v1/config/documents/auth.yml?expected={version}", json.dumps(policy).encode(), root)
        assert status == 200, body

    def rules():
        groups = json.loads(server.ask("GET", "/mimir/prometheus/api/v1/rules", headers=root)[1])["data"]["groups"]
        return [(rule["health"], "may no longer read" in rule.get("lastError", "")) for it in groups for rule in it["rules"]]

    assert server.ask("PUT", "/api/v1/config/documents/limits.yml?expected=0", LIMITS)[0] == 200
    grant(0, "billing")
    author = {"Authorization": f"Bearer {token}", "X-Scope-OrgID": "team"}
    eventually("the group is accepted", lambda: server.ask("POST", "/mimir/prometheus/config/v1/rules/a%2Fb", GROUP, author)[0] == 202, 10)
    eventually("the rule runs", lambda: rules() == [("ok", False)], 20)

    grant(1)
    eventually("the rule fails", lambda: rules() == [("err", True)], 20)
    grant(2, "billing")
    eventually("the rule runs again", lambda: rules() == [("ok", False)], 20)
