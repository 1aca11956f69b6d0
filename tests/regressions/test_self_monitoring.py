"""Rules as documents, and a cluster that monitors its own members."""

import hashlib
import json

from alerts import Receiver, serving, webhook
from nodes import cluster, join_as_query_node, status
from samples import ADMIN, ONE_PARTITION, output, push_document, query, run, url
from servers import Server, eventually

FAST = "global: {scrape_interval: 1s, evaluation_interval: 1s, sample_limit: 5}\n"
SELF = "--cluster.self-monitoring"
TOKEN = "pharos_" + "A" * 43


def rule_file(alert: str) -> str:
    return json.dumps({"groups": [{"name": "g", "rules": [{"alert": alert, "expr": "vector(1)"}]}]})


def rule_names(server: Server) -> list[str]:
    return [rule["name"] for group in server.data("/api/v1/rules")["groups"] for rule in group["rules"]]


def address(server: Server) -> str:
    return next(word for word in server.command if word.startswith("--cluster.listen-address=")).partition("=")[2]


def test_a_rule_document_is_evaluated_in_place_of_its_file(group, pharos, tmp_path):
    """The release stored such a document, and never read it."""
    (group.folder / "rules").mkdir()
    (group.folder / "rules/a.yml").write_text(rule_file("OfFile"))
    (group.folder / "prometheus.yml").write_text(FAST + "rule_files: [rules/*.yml]\n")
    flags = [f"--config.file={group.folder}/prometheus.yml", "--storage.tsdb.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    server = group.start([pharos, "server", *flags, ONE_PARTITION, ADMIN]).ready()
    file = tmp_path / "a.yml"
    push = [pharos, "cluster", "config", "push", "rules/a.yml", file, f"--url={url(server)}"]

    with serving(Receiver()) as receiver:
        push_document(server, "alertmanager.yml", webhook(receiver, group_by=["alertname"]))
        file.write_text(rule_file("OfDocument"))
        output(*push)
        receiver.wait_until_notified("OfDocument", "firing")
    assert rule_names(server) == ["OfDocument"]
    assert status(server)["problems"] == []

    for text, reason in [(rule_file("A").replace("vector(1)", "sum("), "parse error"), ("", "--force")]:
        file.write_text(text)
        done = run(*push)
        assert done.returncode == 1 and reason in done.stderr, done

    server.kill()
    server.start()
    eventually("the document is in effect after a start", lambda: rule_names(server.ready()) == ["OfDocument"], 30)
    output(*push, "--force")
    eventually("the file is back", lambda: rule_names(server) == ["OfFile"], 30)


def test_a_cluster_scrapes_its_current_members_without_credentials(group, pharos):
    """The release needed a list of targets and a token, and paged for a node that had been removed."""
    config = FAST + "scrape_configs: [{job_name: pharos, static_configs: [{targets: ['127.0.0.1:{port}']}]}]\n"
    nodes = cluster(group, pharos, 2, SELF, "--cluster.partitions=2", config=config)
    first = nodes[0]

    def up() -> dict[str, str]:
        return {it["metric"]["instance"]: it["value"][1] for it in query(first, 'up{job="pharos"}')}

    members = {address(node): "1" for node in nodes}
    eventually("the members are scraped", lambda: up() == members, 60)
    eventually("the shipped alerts are loaded", lambda: rule_names(first).count("PharosDown") == 1, 30)
    assert len(query(first, 'pharos_build_info{job="pharos"}')) == 2

    added = join_as_query_node(group, pharos, first, SELF, config=config)
    eventually("the new member is scraped", lambda: up() == {**members, address(added): "1"}, 60)
    added.kill()
    eventually("it is down", lambda: up() == {**members, address(added): "0"}, 60)
    [gone] = [node["id"] for node in status(first)["nodes"] if node["peer"] == address(added)]
    output(pharos, "cluster", "remove", gone, "--yes", f"--url={url(first)}")
    eventually("it is no target", lambda: up() == members, 60)

    push_document(first, "rules%2Fown.yml", rule_file("PharosDown"))

    def expressions() -> list[str]:
        return [rule["query"] for it in first.data("/api/v1/rules")["groups"] for rule in it["rules"] if rule["name"] == "PharosDown"]

    eventually("a rule replaces the shipped alert", lambda: expressions() == ["vector(1)"], 30)

    grants = [{"roles": ["operator"]}, {"roles": ["read"], "tenants": ["anonymous"]}]
    push_document(first, "auth.yml", json.dumps({"identities": [{"name": "a", "token_sha256": hashlib.sha256(TOKEN.encode()).hexdigest(), "grants": grants}]}))
    eventually("the web port is closed", lambda: all(node.ask("GET", "/metrics")[0] == 401 for node in nodes), 30)

    def refusals() -> list[object]:
        body = first.ask("GET", "/api/v1/query?query=count+by(instance)(pharos_auth_refused_total>0)", headers={"Authorization": f"Bearer {TOKEN}"})[1]
        return list(json.loads(body)["data"]["result"])

    eventually("the refusals of both nodes are scraped", lambda: len(refusals()) == 2, 30)
