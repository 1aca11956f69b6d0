"""A node that starts without one of its flags or files keeps its data and stays closed, or names what is missing."""

import hashlib
import json

import pytest
from mocks import Certificate, starts
from nodes import log_of, store_flag
from samples import ADMIN, HOUR, QUICK_SEALS, compressed, now, run, series
from servers import WRITE_HEADERS, Server, eventually, free_port

TOKEN = "pharos_" + "A" * 43
AUTHORIZED = {"Authorization": f"Bearer {TOKEN}"}
GRANTS = [{"roles": ["operator"]}, {"roles": ["read", "write"], "tenants": ["*"]}]
DOCUMENTS = {
    "auth.yml": json.dumps({"identities": [{"name": "a", "token_sha256": hashlib.sha256(TOKEN.encode()).hexdigest(), "grants": GRANTS}]}),
    "prometheus.yml": "storage: {tsdb: {retention: {time: 2y}}}",
    "retention.yml": "retention: [{keep: 5y}]",
    "limits.yml": "default: {series_limit: 1000}",
}
# Other errors are about a flag that needs the missing one, or about the store.
NAMED_AS = {"storage.tsdb.path": "storage path", "cluster.initial-nodes": "cluster."}


class Member:
    """The only member of a cluster, with samples of 200 days ago."""

    def __init__(self, group, pharos: str) -> None:
        authority = Certificate(group.folder, "authority")
        certificate = Certificate(group.folder, "node", authority)
        files = {"web.yml": "http_server_config: {headers: {X-Frame-Options: deny}}", "gossip": "g" * 32, "operator": run(pharos, "auth", "token").stdout}
        for name, text in files.items():
            (group.folder / name).write_text(text)
        self.operator = {"Authorization": f"Bearer {files['operator'].strip()}"}

        peer = f"127.0.0.1:{free_port()}"
        self.server: Server = group.pharos(
            pharos,
            ADMIN,
            QUICK_SEALS,
            store_flag(group),
            "--storage.tsdb.retention.time=1y",
            "--cluster.partitions=1",
            "--cluster.name=test",
            f"--cluster.listen-address={peer}",
            f"--cluster.initial-nodes={peer}",
            f"--cluster.tls-cert-file={certificate.file}",
            f"--cluster.tls-key-file={certificate.key}",
            f"--cluster.tls-ca-file={authority.file}",
            f"--cluster.gossip-secret-file={group.folder}/gossip",
            f"--web.config.file={group.folder}/web.yml",
            f"--auth.operator-token-file={group.folder}/operator",
            "--auth.required",
        ).ready()
        self.push("auth.yml", 0, DOCUMENTS["auth.yml"])

        self.at = now()
        samples = compressed(series("m", [self.at - 200 * 24 * HOUR, self.at]))
        assert self.server.ask("POST", "/api/v1/write", samples, WRITE_HEADERS | AUTHORIZED | {"X-Scope-OrgID": "anonymous"})[0] == 204
        eventually("the old sample is in a file", lambda: list(group.folder.glob("objects/**/*.parquet")), 30)

    def push(self, name: str, version: int, text: str, force: bool = False) -> int:
        path = f"/api/v1/config/documents/{name}?expected={version}&force={str(force).lower()}"
        return self.server.ask("PUT", path, text.encode(), self.operator)[0]

    def assert_whole_and_closed(self) -> None:
        path = f"/api/v1/query?query=count_over_time(m[1y])&time={self.at / 1000}"
        status, body = self.server.ask("GET", path, headers=AUTHORIZED | {"X-Scope-OrgID": "anonymous"})
        assert status == 200 and json.loads(body)["data"]["result"][0]["value"][1] == "2", body
        status, headers, _ = self.server.exchange("GET", path, b"", {})
        assert (status, {name.lower(): value for name, value in headers.items()}.get("x-frame-options")) == (401, "deny")


@pytest.mark.long
def test_a_start_without_one_flag_loses_and_opens_nothing(group, pharos, tmp_path, monkeypatch):
    """The release started without its passwords, its operator token or its retention."""
    monkeypatch.chdir(tmp_path)
    member = Member(group, pharos)
    server = member.server
    whole = server.command

    for flag in whole[2:]:
        name = flag.removeprefix("--").partition("=")[0]
        server.kill()
        (server.folder / "log").write_text("")
        server.command = [word for word in whole if word != flag]
        server.start()
        if starts(server):
            member.assert_whole_and_closed()
        else:
            assert NAMED_AS.get(name, name) in log_of(server).splitlines()[-1], name

    server.kill()
    server.command = whole
    server.start()
    server.ready()
    member.assert_whole_and_closed()


@pytest.mark.long
def test_a_start_with_an_emptied_document_or_file_loses_and_opens_nothing(group, pharos):
    """An empty file in place of one with the retention deleted the history of the release."""
    member = Member(group, pharos)
    server = member.server

    def restarts() -> bool:
        server.kill()
        server.start()
        return starts(server)

    assert member.push("auth.yml", 1, "") == 400
    for name in ["prometheus.yml", "retention.yml", "limits.yml"]:
        assert [member.push(name, 0, DOCUMENTS[name]), member.push(name, 1, "", force=True)] == [200, 200], name
        assert restarts(), name
        member.assert_whole_and_closed()

    for file, flag in [(group.folder / "web.yml", "web.config.file"), (group.folder / "operator", "operator-token-file"), (group.folder / "gossip", "gossip")]:
        text = file.read_text()
        file.unlink()
        assert not restarts() and flag in log_of(server).splitlines()[-1], flag
        file.write_text(text)

    assert restarts()
    assert member.push("auth.yml", 1, "", force=True) == 200
    assert restarts()
    assert server.ask("GET", "/api/v1/labels")[0] == 503


def test_only_an_explicit_argument_gives_a_protection_up(group, pharos):
    """The release served everybody after one start without the flag."""
    server = group.pharos(pharos, "--cluster.partitions=1", "--auth.required").ready()
    common = server.command[:-1]
    for more, has_started in [([], False), (["--no-auth.required"], True), ([], True)]:
        server.kill()
        server.command = [*common, *more]
        server.start()
        assert starts(server) == has_started, more
    assert "start once with --no-auth.required" in log_of(server)
