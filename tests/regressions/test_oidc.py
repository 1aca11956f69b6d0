"""Tokens in the shapes that common providers issue, signed by a mock provider."""

import base64
import json
import subprocess
import time

import pytest
from mocks import Response, as_json, mock_fixture  # noqa: F401
from samples import ADMIN, ONE_PARTITION, compressed, now, series
from servers import WRITE_HEADERS

ZITADEL_ROLES = "urn:zitadel:iam:org:project:roles"


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Login:
    """A provider, and a node that can be told to trust it."""

    def __init__(self, group, pharos, mock):
        self.key, self.required_token = group.folder / "key.pem", None
        subprocess.run(["openssl", "genrsa", "-out", self.key, "2048"], check=True, capture_output=True)
        self.modulus = bytes.fromhex(self.openssl("rsa", "-in", self.key, "-noout", "-modulus").decode().split("=")[1])
        self.provider = mock(self.respond)
        token = group.folder / "operator.token"
        token.write_bytes(subprocess.run([pharos, "auth", "token"], check=True, capture_output=True).stdout)
        self.node = group.pharos(pharos, ONE_PARTITION, ADMIN, f"--auth.operator-token-file={token}").ready()

    def openssl(self, *arguments, text=""):
        return subprocess.run(["openssl", *arguments], input=text.encode(), check=True, capture_output=True).stdout

    def respond(self, request):
        if self.required_token and request.headers["Authorization"] != f"Bearer {self.required_token}":
            return Response(403)
        if request.path == "/keys":
            return as_json({"keys": [{"kty": "RSA", "kid": "1", "n": encoded(self.modulus), "e": "AQAB"}]})
        return as_json({"issuer": self.provider.url, "jwks_uri": f"{self.provider.url}/keys"})

    def trust(self, **keys):
        document = json.dumps({"oidc": [{"issuer": self.provider.url, "audience": "pharos", **keys}]})
        status, body = self.node.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", document.encode())
        assert status == 200, body
        return json.loads(body)

    def token(self, claims):
        claims = {"iss": self.provider.url, "aud": "pharos", "sub": "someone", "exp": int(time.time()) + 600, **claims}
        signed = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": "1"}, claims])
        return f"{signed}.{encoded(self.openssl('dgst', '-sha256', '-sign', self.key, text=signed))}"

    def ask(self, claims, path, tenant=""):
        token = self.token(claims)
        status, body = self.node.ask("GET", path, headers={"Authorization": f"Bearer {token}", "X-Scope-OrgID": tenant})
        return status, json.loads(body)

    def grants(self, claims):
        status, body = self.ask(claims, "/api/v1/status/identity")
        assert status == 200, body
        return {f"{grant['role']} {grant['tenant']}" for grant in body["data"]["identity"]["grants"]}

    def refusal(self, claims, tenant=""):
        status, body = self.ask(claims, "/api/v1/labels", tenant)
        assert status == 403, body
        return body["error"]


@pytest.fixture
def login(group, pharos, mock):
    return Login(group, pharos, mock)


def rule(claims, roles, tenant, **more):
    return {"claims": claims, "grants": [{"roles": roles.split(), "tenants": [tenant], **more}]}


def test_the_claims_of_each_provider_map_to_grants(login):
    """The release needed bare tenant IDs in one claim, applied each role in all of them, and accepted one audience."""
    guid, sender = "0b6f8a4e-52c1-4a6b-9d0e-3f1c2a7b9e55", "sender@example.iam.gserviceaccount.com"
    rules = [
        rule({"groups": "/{tenant}"}, "read", "{tenant}"),
        rule({"groups": "/{tenant}/admins"}, "read admin", "{tenant}"),
        rule({"groups": "acme:{tenant}", "aud": "grafana"}, "read", "{tenant}"),
        rule({"groups": guid}, "read", "shop"),
        rule({"roles": "Metrics.Write"}, "write", "shop"),
        rule({f"/{ZITADEL_ROLES}/viewer": "2891"}, "read", "shop"),
        rule({ZITADEL_ROLES: "sender", "groups": "/{tenant}"}, "write", "{tenant}"),
        rule({"email": sender}, "write", "billing"),
        rule({"sub": "system:serviceaccount:{tenant}:prometheus"}, "write", "{tenant}"),
    ]
    login.trust(audience=["pharos", "grafana"], claim_grants=rules)
    for claims, expected in [
        ({"groups": ["/a", "/a/admins", "/b"]}, {"read a", "admin a", "read b"}),
        ({"groups": ["/*", "/a/b", "/", "a"], "roles": ["/a"]}, set()),
        ({"groups": ["acme:a", "other:b"], "aud": "grafana"}, {"read a"}),
        ({"groups": ["acme:a"]}, set()),
        ({"groups": [guid]}, {"read shop"}),
        ({"roles": ["Metrics.Write"]}, {"write shop"}),
        ({ZITADEL_ROLES: {"viewer": {"2891": "shop.example"}}}, {"read shop"}),
        ({ZITADEL_ROLES: {"viewer": {"7": "other.example"}}}, set()),
        ({ZITADEL_ROLES: {"sender": {"7": "other.example"}}, "groups": ["/a"]}, {"read a", "write a"}),
        ({"email": sender, "email_verified": True}, {"write billing"}),
        ({"email": sender, "email_verified": False}, set()),
        ({"sub": "system:serviceaccount:a:prometheus"}, {"write a"}),
        ({"sub": "system:serviceaccount:a:default"}, set()),
    ]:
        assert login.grants(claims) == expected, claims
    assert login.ask({"aud": "other", "groups": ["/a"]}, "/api/v1/labels")[0] == 401
    assert 'the claim groups gave no grant for "/b/c"' in login.refusal({"groups": ["/a", "/b/c"]}, "b")


def test_the_matchers_of_several_groups_add_up(login):
    """The release had no matchers for OIDC."""
    body = compressed(*(series("up", [now()], team=team) for team in "abc"))
    assert login.node.ask("POST", "/api/v1/write", body, {**WRITE_HEADERS, "X-Scope-OrgID": "shared"})[0] == 204
    rules = [rule({"groups": "a"}, "read", "shared", matchers='{team="a"}'), rule({"groups": "b"}, "read", "*", matchers='{team="b"}')]
    login.trust(claim_grants=[*rules, rule({"groups": "job"}, "read", "shared", matchers='{job="j"}'), rule({"groups": "all"}, "read", "shared")])
    for groups, expected in [(["a"], ["a"]), (["b"], ["b"]), (["a", "b"], ["a", "b"]), (["a", "job", "all"], ["a", "b", "c"])]:
        assert login.ask({"groups": groups}, "/api/v1/label/team/values", "shared")[1]["data"] == expected, groups
    assert "cannot be combined" in login.refusal({"groups": ["b", "job"]}, "shared")


def test_a_role_mapping_grants_no_more_than_before_and_says_what_it_ignores(login):
    """The refusal of the release did not name the claim."""
    login.trust(tenants_claim="groups", roles_claim="roles", role_mapping={"viewer": ["read"]})
    assert login.grants({"roles": ["viewer"], "groups": ["/shop", "billing"]}) == {"read billing"}
    for claims, note in [
        ({"roles": ["viewer"], "groups": ["/shop"]}, 'the claim groups gave no tenant for "/shop"'),
        ({"roles": ["viewer"], "groups": {"shop": True}}, "the claim groups gave no tenant, because only claim_grants"),
        ({"roles": {"viewer": {"1": "example"}}, "groups": ["shop"]}, "the claim roles gave no role, because only claim_grants"),
        ({"groups": ["shop"]}, "no value in the claim roles"),
    ]:
        assert login.grants(claims) == set() and note in login.refusal(claims), claims


def test_a_push_warns_if_roles_spread_over_all_groups(login):
    """The release accepted this silently."""
    assert "use claim_grants" in str(login.trust(tenants_claim="groups", roles_claim="groups", role_mapping={"a-admins": ["admin"]}))


def test_keys_are_fetched_with_the_token_of_a_service_account(login, group):
    """The release sent no credentials, which a Kubernetes API server refuses by default."""
    login.required_token = "of-the-node"
    (group.folder / "token").write_text("of-the-node\n")
    login.trust(bearer_token_file=str(group.folder / "token"), claim_grants=[rule({"/kubernetes.io/namespace": "{tenant}"}, "write", "{tenant}")])
    assert login.grants({"aud": ["pharos"], "kubernetes.io": {"namespace": "shop"}}) == {"write shop"}
