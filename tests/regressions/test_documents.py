"""A mistake in a document, or a crash, opens no access and removes no limit."""

import hashlib

import pytest
from samples import ADMIN, ONE_PARTITION, output, push_document, run, url
from servers import eventually, free_port

LIMITS = "default:\n  series_limit: 1000\ntenants:\n  a:\n    series_limit: 5000\n"
RETENTION = "retention:\n- keep: 3d\n- keep: 5y\n  tenant: billing\n"
REPORTING = "mode: report\nidentities:\n- name: a\n  user: a\n  expires: 2030-01-01T00:00:00Z\n"
TOKENS = {name: "pharos_" + name.ljust(43, "A") for name in ["kept", "revoked"]}


def bearer(name):
    return {"Authorization": f"Bearer {TOKENS[name]}"}


def version(server, name):
    return server.data(f"/api/v1/config/documents/{name}")["version"]


@pytest.mark.parametrize("name, text, cut", [("auth", REPORTING, "  expires"), ("limits", LIMITS, "0\ntenants"), ("retention", RETENTION, "ing\n")], ids=["auth", "limits", "retention"])
def test_an_empty_or_truncated_document_needs_force(group, pharos, tmp_path, name, text, cut):
    """The release printed only the number of the new version, and opened access or removed limits and rules."""
    server, file = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), tmp_path / f"{name}.yml"
    push = [pharos, "cluster", "config", "push", file.name, file, f"--url={url(server)}"]
    push_document(server, file.name, text)
    for broken in [text[: text.index(cut)], ""]:
        file.write_text(broken)
        done = run(*push)
        assert done.returncode == 1 and "--force" in done.stderr, done
        assert server.ask("PUT", f"/api/v1/config/documents/{file.name}?expected=1", broken.encode())[0] == 400
    assert version(server, file.name) == 1
    assert "warning: it is empty, which removes" in output(*push, "--force")
    assert version(server, file.name) == 2


def test_a_push_names_the_limits_that_it_removes(group, pharos, tmp_path):
    """The release removed them without a word."""
    server, file = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), tmp_path / "limits.yml"
    push_document(server, file.name, LIMITS)
    file.write_text(LIMITS[: LIMITS.index("tenants")])
    assert "removes series_limit of tenant a" in output(pharos, "cluster", "config", "push", file.name, file, f"--url={url(server)}")


def test_a_document_that_no_node_reads_is_refused(group, pharos, tmp_path):
    """The release stored auth.yaml, and stayed open to everyone."""
    server, file = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), tmp_path / "auth.yaml"
    file.write_text(REPORTING)
    done = run(pharos, "cluster", "config", "push", "--force", file.name, file, f"--url={url(server)}")
    assert done.returncode == 1 and "auth.yml" in done.stderr, done
    assert server.data("/api/v1/config/documents")["documents"] == []


def test_a_value_that_would_be_misread_is_refused(group, pharos, tmp_path):
    """The release read 1.500 as 1, 0.5 as no limit, and an empty `expires` as no expiry."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    for name, text, reason in [
        ("limits", "default: {max_global_series_per_user: 1.500}", "whole number"),
        ("limits", "default: {max_global_series_per_user: 0.5}", "whole number"),
        ("auth", REPORTING.replace("2030-01-01T00:00:00Z", ""), "has no value"),
    ]:
        status, body = server.ask("PUT", f"/api/v1/config/documents/{name}.yml?expected=0", text.encode())
        assert status == 400 and reason in body.decode(), body
        (tmp_path / "file").write_text(text)
        assert reason in run(pharos, "check", name, tmp_path / "file").stdout


def test_a_revoked_token_stays_revoked_after_a_crash_of_all_nodes(group, pharos):
    """A node of the release that restarted without a quorum went back to the previous version of the document."""
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [ONE_PARTITION, ADMIN, "--cluster.name=test", f"--cluster.initial-nodes={','.join(peers)}", f"--object-store=file://{group.folder}/objects"]
    nodes = [group.pharos(pharos, *flags, f"--cluster.listen-address={peer}") for peer in peers]

    def push(expected, *tokens):
        identities = [f"{{name: {it}, token_sha256: '{hashlib.sha256(TOKENS[it].encode()).hexdigest()}', grants: [{{roles: [operator]}}]}}" for it in tokens]
        text = f"identities: [{', '.join(identities)}]".encode()
        return nodes[0].ask("PUT", f"/api/v1/config/documents/auth.yml?expected={expected}", text, bearer("kept"))[0]

    def status(node, token):
        return node.ask("GET", "/api/v1/status/flags", headers=bearer(token))[0]

    eventually("the nodes serve", lambda: all(status(node, "kept") == 200 for node in nodes), 60)
    eventually("the tokens are accepted", lambda: push(0, "kept", "revoked") == 200, 30)
    assert push(1, "kept") == 200
    eventually("the token is revoked", lambda: all(status(node, "revoked") == 401 for node in nodes), 30)
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
        eventually("the node serves", lambda node=node: status(node, "kept") == 200, 60)
        assert status(node, "revoked") == 401
        node.kill()
