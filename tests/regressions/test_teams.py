"""The tools around a cluster know its tenants, and who has changed what."""

import hashlib
import json
from urllib.parse import urlsplit

import pytest
from alerts import Receiver, config, serving
from samples import ADMIN, ONE_PARTITION, output, push_document, run, url
from servers import Server, eventually
from test_expiry import token
from test_mimir import LOOSE

ALL_ROLES = ["read", "write", "admin"]
GRANTS = {
    "admin": [{"roles": ["operator"]}, {"roles": ALL_ROLES, "tenants": ["*"]}],
    "ann": [{"roles": ALL_ROLES, "tenants": ["team-a"]}],
}


def ask(node: Server, name: str, method: str, path: str, body: object = None) -> tuple[int, bytes]:
    headers = {"Authorization": f"Bearer {token(name)}", "Content-Type": "application/json"}
    return node.ask(method, path, b"" if body is None else json.dumps(body).encode(), headers)


@pytest.fixture
def hook():
    with serving(Receiver()) as receiver:
        yield receiver


@pytest.fixture
def node(group, pharos, hook):
    """A node with enforced roles, on which `team-a` has an Alertmanager."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--web.enable-mimir-api").ready()
    push_document(server, "limits.yml", json.dumps({"default": LOOSE}))
    identities = []
    for name, grants in GRANTS.items():
        (server.folder / name).write_text(token(name))
        identities.append({"name": name, "token_sha256": hashlib.sha256(token(name).encode()).hexdigest(), "grants": grants})
    push_document(server, "auth.yml", json.dumps({"identities": identities}))
    eventually("roles are enforced", lambda: server.ask("GET", "/api/v1/labels")[0] == 401, 30)

    upload = {"alertmanager_config": config("webhook", {"url": hook.url})}
    eventually("the team has an Alertmanager", lambda: ask(server, "ann", "POST", "/mimir/api/v1/alerts", upload)[0] == 201, 30)
    return server


def flags(node: Server, name: str) -> list[str]:
    return [f"--url={url(node)}", f"--token-file={node.folder / name}"]


def test_commands_reach_the_alertmanager_of_a_team(pharos, node):
    """Release 0.3.0 refused the team's token with 403, and had no `--tenant`."""
    silence = output(pharos, "silence", "add", "job=db", "--comment=disks", *flags(node, "ann")).strip()
    output(pharos, "alert", "add", "Posted", "--tenant=team-a", *flags(node, "admin"))

    assert "Posted" in output(pharos, "alert", "query", *flags(node, "ann"))
    assert silence in output(pharos, "silence", "query", "--tenant=team-a", *flags(node, "admin"))
    assert silence not in output(pharos, "silence", "query", "--tenant=team-b", *flags(node, "admin"))
    assert "403" in run(pharos, "silence", "query", "--tenant=team-b", *flags(node, "ann")).stderr


def test_the_links_of_a_team_carry_its_tenant(node, hook):
    """In release 0.3.0, they opened the tenant that the browser had used last."""
    rule = {"alert": "A", "expr": "vector(1)", "annotations": {"rules": "{{ $externalURL }}/rules"}}
    assert ask(node, "ann", "POST", "/mimir/prometheus/config/v1/rules/n", {"name": "g", "interval": "1s", "rules": [rule]})[0] == 202
    alert = hook.wait_until_notified("A", "firing")

    def follow(link: str) -> tuple[int, str | None]:
        parts = urlsplit(link)
        status, headers, _ = node.exchange("GET", f"{parts.path}?{parts.query}".rstrip("?"), b"", {})
        return status, {name.lower(): value for name, value in headers.items()}.get("location")

    external = hook.requests[0].json()["externalURL"]
    assert follow(alert["generatorURL"]) == (302, "/graph?tenant=team-a&g0.expr=vector%281%29&g0.tab=1")
    assert follow(alert["annotations"]["rules"]) == (302, "/rules?tenant=team-a")
    assert follow(external) == follow(f"{external}/#/alerts") == (302, "/query?tenant=team-a")
    assert follow(f"{external}/no-page") == (404, None)


def test_documents_and_silences_name_their_verified_authors(pharos, node):
    """Release 0.3.0 kept no author of a document, and believed that of a silence."""
    assert ask(node, "admin", "PUT", "/api/v1/config/documents/limits.yml?expected=1", {"default": LOOSE, "tenants": {}})[0] == 200
    assert ask(node, "admin", "POST", "/api/v1/config/documents/limits.yml/rollback?expected=2&to=1")[0] == 200
    history = json.loads(output(pharos, "cluster", "config", "history", "limits.yml", "-o", "json", *flags(node, "admin")))
    assert [version.get("author") for version in history["versions"]] == [None, "admin", "admin"]

    matchers = [{"name": "job", "value": "db", "isRegex": False}]
    times = {"startsAt": "2020-01-01T00:00:00Z", "endsAt": "2099-01-01T00:00:00Z"}
    silence = {"matchers": matchers, **times, "createdBy": "bob", "comment": "c", "annotations": {"verified_author": "bob"}}
    assert ask(node, "ann", "POST", "/mimir/alertmanager/api/v2/silences", silence)[0] == 200
    assert "bob (as ann)" in output(pharos, "silence", "query", *flags(node, "ann"))
