"""Clusters that `--init` and `--join` create. Release 0.3.0 had neither flag."""

import http.client
import json
import re
import shutil
import ssl
import subprocess
import tempfile
import time
from pathlib import Path

import pytest
import routes
from alerts import Receiver, serving, webhook
from mocks import STATIC_KEYS, Certificate, ListedStore, Response, as_json, environment, mock_fixture  # noqa: F401
from nodes import log_of, owner_of, start_with, status, store_flag, store_of, wait_until_earlier_writes_are_shipped
from outages import repeating
from samples import ONE_PARTITION, compressed, now, query, series, total, write
from servers import Server, eventually, free_port

SHORT_CERTIFICATES = "--cluster.certificate-lifetime=30s"
OTHER_KEY = Path(__file__).parents[2] / "node/authority/testdata/format-1/secrets/recovery.key"
RULES = {"groups": [{"name": "g", "interval": "1s", "rules": [{"alert": "Always", "expr": "vector(1)"}]}]}


class Node(Server):
    """A node that is reached with Python's default TLS settings, and with the admin token unless a request has other credentials."""

    def secret(self, name):
        return self.folder / "data/secrets" / name

    def exchange(self, method, path, body, headers):
        try:
            context = ssl.create_default_context(cafile=self.secret("ca.pem"))
            sent = {"Authorization": f"Bearer {self.secret('admin.token').read_text().strip()}", **headers}
            connection = http.client.HTTPSConnection("127.0.0.1", self.port, timeout=60, context=context)
            try:
                connection.request(method, path, body, {name: value for name, value in sent.items() if value})
                response = connection.getresponse()
                return response.status, dict(response.getheaders()), response.read()
            finally:
                connection.close()
        except (OSError, http.client.HTTPException) as error:
            return 0, {}, str(error).encode()

    def printed(self, kind):
        eventually(f"the node prints a {kind}", lambda: f"pharos-{kind}1-" in log_of(self) or self.process.poll() is not None)
        return re.findall(rf"pharos-{kind}1-[\w-]+", log_of(self))[-1]

    def refusal(self):
        assert self.process.wait(60) != 0
        return log_of(self)

    def is_untouched(self):
        return not (self.folder / "data").exists()

    def drop_flags(self, *names):
        self.command = [word for word in self.command if word.partition("=")[0] not in names]


class Site:
    """The machines of a test, and the home directory of their user."""

    def __init__(self, group, pharos, variables):
        self.group, self.pharos, self.variables = group, pharos, variables

    def node(self, *flags):
        own = ["--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}", f"--cluster.listen-address=127.0.0.1:{free_port()}"]
        folder = Path(tempfile.mkdtemp(dir=self.group.folder))
        self.group.started.append(Node(folder, [self.pharos, "server", *own, *flags], "", self.variables))
        return self.group.started[-1]

    def three(self, *flags):
        """The other two start before the first is ready."""
        first = self.node("--init", ONE_PARTITION, *flags)
        nodes = [first, *(self.node(f"--join={first.printed('join')}") for _ in range(2))]
        return at_rest(nodes)

    def attempt(self, *words):
        return subprocess.run([self.pharos, *words], env=self.variables, capture_output=True, text=True, timeout=120)

    def run(self, *words):
        done = self.attempt(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def push(self, name, text):
        (self.group.folder / "document").write_text(text)
        self.run("cluster", "config", "push", name, str(self.group.folder / "document"))


@pytest.fixture
def site(group, pharos, mock, monkeypatch):
    monkeypatch.chdir(group.folder)
    return Site(group, pharos, environment(group.folder, mock(), **STATIC_KEYS))


def at_rest(nodes):
    def is_at_rest(node):
        seen = status(node)
        return not seen["problems"] and sum(member["alive"] for member in seen["nodes"]) == len(nodes)

    for node in nodes:
        node.ready()
    eventually("the cluster is at rest", lambda: all(map(is_at_rest, nodes)))
    return nodes


def stores(node):
    at = now()
    return node.write(compressed(series("probe", [at])))[0] == 204 and total(node, "probe", at) == 1


def test_three_commands_make_a_closed_cluster(group, site, mock):
    nodes = site.three(store_flag(group))
    assert "on 3 nodes" in site.run("cluster", "status", "--check")
    assert stores(nodes[2])

    with_data = [route for route in routes.listed() if "/api/" in route or not route.startswith("GET ") or route.endswith("/metrics")]
    assert [route for route in with_data if routes.send(nodes[2], route, {"Authorization": ""})[0] not in (401, 403, 404)] == []
    for node in nodes:
        assert routes.send(node, "GET /api/v1/labels", {"Authorization": ""})[0] == 401
        assert Server.exchange(node, "GET", "/api/v1/query?query=1", b"", {})[0] != 200
        assert {path.stat().st_mode & 0o077 for path in [node.secret(""), *node.secret("").iterdir()]} == {0}
    assert nodes[1].data("/api/v1/status/flags")["join"] == "<secret>"

    # The client file serves all nodes of its cluster, and gives its token to no other server.
    site.run("query", "instant", f"https://127.0.0.1:{nodes[1].port}", "1")
    stranger = Certificate(group.folder, "stranger")
    site.variables["SSL_CERT_FILE"] = stranger.file
    for server in [mock(lambda _: as_json({})), mock(lambda _: as_json({}), Certificate(group.folder, "leaf", stranger).context())]:
        site.run("check", "ready", f"--url={server.url}")
        assert [request.headers["Authorization"] for request in server.requests] == [None]


@pytest.mark.long
def test_pushed_documents_lead_to_a_notification_and_the_members_are_scraped(group, site):
    nodes = site.three(store_flag(group))
    with serving(Receiver()) as receiver:
        site.push("alertmanager.yml", webhook(receiver, group_by=["alertname"]))
        site.push("rules/a.yml", json.dumps(RULES))
        # A new Alertmanager first waits for a round of the shipped alerts.
        eventually("the alert is notified", lambda: receiver.notified("Always", "firing"))
    assert "Always" in site.run("alert", "query")
    site.push("prometheus.yml", "global: {scrape_interval: 1s}")
    eventually("the members are scraped", lambda: len(query(nodes[0], 'up{job="pharos"} == 1')) == 3)


def test_a_bad_token_or_store_is_refused_with_its_cause_and_changes_nothing(group, site):
    first = site.node("--init", ONE_PARTITION, store_flag(group)).ready()
    token = first.printed("join")
    expired = site.run("cluster", "join-token", "--ttl=1s")
    eventually("the token has expired", lambda: b"expired" in first.ask("POST", "/api/v1/cluster/join", headers=bearer(expired))[1])
    (group.folder / "empty").mkdir()

    for flags, cause in [
        ([f"--join={token[:-1]}"], "incomplete or mistyped"),
        ([f"--join={first.printed('recovery')}"], "incomplete or mistyped"),
        ([f"--join={expired}"], "the join token expired at"),
        ([f"--join={token}", f"--object-store=file://{group.folder}/empty"], "does not have the data of the cluster"),
        ([f"--join={token}", "--cluster.allow-plaintext"], "your own authority"),
        (["--init", store_flag(group)], "pass --join"),
        (["--init"], "--object-store is required"),
    ]:
        node = site.node(*flags)
        assert cause in node.refusal() and node.is_untouched(), flags

    # Without access to the store, a token does not get the key.
    invitation = json.loads(first.ask("POST", "/api/v1/cluster/join", headers=bearer(token))[1])["data"]
    assert invitation["recovery_key"] is None
    assert first.ask("POST", "/api/v1/cluster/join", headers=bearer(token) | {"X-Pharos-Store-Mark": "wrong"})[0] == 403
    assert len(status(first)["nodes"]) == 1

    # Another cluster takes the address that the token names.
    first.kill()
    other = site.node("--init", ONE_PARTITION, f"--object-store=file://{group.folder}/other")
    foreign = other.ready().printed("join")
    other.kill()
    other.port = first.port
    start_with(other, f"--web.listen-address=127.0.0.1:{first.port}").ready()
    node = site.node(f"--join={token}")
    assert "belongs to another cluster" in node.refusal() and node.is_untouched()
    other.kill()

    first.drop_flags("--init")
    assert "belongs to another cluster" in start_with(first, f"--join={foreign}").refusal()
    assert stores(start_with(first, f"--join={expired}").ready())


def bearer(token):
    return {"Authorization": f"Bearer {token}"}


@pytest.mark.long
def test_members_restart_with_leftover_flags_or_none_while_the_bucket_is_down(site, mock):
    store, is_down = ListedStore(), False
    bucket = mock(lambda request: Response(503) if is_down else store(request))
    site.variables["AWS_ENDPOINT_URL"] = bucket.url
    first, second, third = site.three("--object-store=s3://b/p")
    at = now()
    write(first, series("kept", [at]))

    is_down = True
    for node in [first, second, third]:
        node.kill()
    third.drop_flags("--join", "--cluster.listen-address")
    for node in [first, second, third]:
        node.start()

    for node in [first, second, third]:
        eventually("the node stores samples", lambda: stores(node.ready()))
        assert total(node, "kept", at) == 1
        assert node.ask("GET", "/api/v1/query?query=1", headers={"Authorization": ""})[0] == 401
    assert log_of(first).count("pharos-recovery1-") == 1


@pytest.mark.long
def test_a_node_joins_while_the_bucket_is_down_and_a_query_node_restarts_without_its_token(group, site, mock):
    store, is_down = ListedStore(), False
    site.variables["AWS_ENDPOINT_URL"] = mock(lambda request: Response(503) if is_down else store(request)).url
    first = site.node("--init", ONE_PARTITION, "--object-store=s3://b/p").ready()
    assert stores(first)
    is_down = True
    eventually("the node has noticed the outage", lambda: status(first)["problems"])

    token = group.folder / "join.token"
    token.write_text(first.printed("join"))
    reader = site.node(f"--join=@{token}", "--cluster.role=query").ready()
    reader.kill()
    token.unlink()
    reader.drop_flags("--cluster.role")
    assert start_with(reader).ready().data("/api/v1/status/flags")["cluster.role"] == "query"
    assert total(reader, "probe", now()) == 1


def test_the_bucket_and_the_recovery_key_restore_everything(group, site):
    nodes = site.three(store_flag(group), "--object-store.ship-interval=1s")
    key = group.folder / "recovery.key"
    key.write_text(nodes[0].printed("recovery"))
    config = "global: {smtp_auth_password: s3cret}\nroute: {receiver: none}\nreceivers: [{name: none}]\n"
    site.push("alertmanager.yml", config)
    at = now()
    write(nodes[1], series("kept", [at]))
    wait_until_earlier_writes_are_shipped(nodes[0])
    eventually("the document is backed up", lambda: b"alertmanager.yml" in content_of(store_of(group) / "state"))
    site.run("backup", "verify", str(store_of(group)), f"--gossip-secret-file={key}")

    old_client_file = shutil.copy(nodes[0].secret("client.yml"), group.folder)
    for node in nodes:
        node.kill()
        shutil.rmtree(node.folder / "data")
    stored = content_of(store_of(group))
    assert b"s3cret" not in stored and key.read_bytes() not in stored

    restore = f"--object-store.restore-from={owner_of(store_of(group))}"
    first = start_with(nodes[0])
    assert restore in first.refusal() and first.is_untouched()
    assert "a restore needs --recovery-key-file" in start_with(first, restore).refusal() and first.is_untouched()
    assert "a key that this node lacks" in start_with(first, f"--recovery-key-file={OTHER_KEY}").refusal()
    assert content_of(store_of(group)) == stored
    start_with(first, f"--recovery-key-file={key}").ready()
    at_rest([first, *(start_with(node, f"--join={first.printed('join')}") for node in nodes[1:])])

    assert total(nodes[2], "kept", at) == 1
    # Clients keep their files, because the authority and the tokens are the same.
    site.variables["PHAROS_CLIENT_FILE"] = str(old_client_file)
    assert site.run("cluster", "config", "get", "alertmanager.yml") == config.strip()
    assert log_of(first).count("pharos-recovery1-") == 1


def content_of(folder):
    found = b""
    for path in sorted(folder.rglob("*")):
        try:
            found += path.read_bytes()
        except (FileNotFoundError, IsADirectoryError):
            pass
    return found


@pytest.mark.long
def test_certificates_renew_under_load_and_after_all_have_expired(group, site):
    nodes = site.three(store_flag(group), SHORT_CERTIFICATES)
    responses, times = [], []

    def push():
        times.append(now())
        responses.append(nodes[len(times) % 2].write(compressed(series("load", times[-1:]))))

    def outlast(node):
        expiry = node.metric("pharos_rpc_certificate_expiry_timestamp_seconds")
        assert 0 < expiry - time.time() <= 30
        # The node may have issued another certificate that it does not use yet.
        return lambda: eventually("the certificates have expired", lambda: time.time() > expiry + 15)

    with repeating(push, 0.05):
        wait = outlast(nodes[2])
        nodes[2].process.terminate()
        nodes[2].process.wait()
        wait()
        nodes[2].start()
        at_rest(nodes)
    assert set(responses) == {(204, b"")}
    assert query(nodes[2], "count_over_time(load[1h])")[0]["value"][1] == str(len(times))

    waits = list(map(outlast, nodes))
    for node in nodes:
        node.kill()
    for wait in waits:
        wait()
    for node in nodes:
        node.start()
    assert all(map(stores, at_rest(nodes)))


TWO_MACHINES = """
mount -t tmpfs none /run
ip link set lo up
ip netns add b
ip link add name eth0 type veth peer name eth0 netns b
ip address add 10.9.0.1/24 dev eth0 && ip link set eth0 up
ip -n b address add 10.9.0.2/24 dev eth0 && ip -n b link set eth0 up && ip -n b link set lo up
mkdir a b

# Without a default route, the first node cannot tell which address to advertise.
if (cd a && "$0" server --init "$1" 2>&1); then exit 1; fi
ip route add default via 10.9.0.2
(cd a && exec "$0" server --init "$1" --cluster.partitions=1 > ../printed) &
until grep -qs -e --join= printed; do sleep 0.1; done
(cd b && exec ip netns exec b "$0" server $(grep -o -e '--join=.*' ../printed)) &
until ip netns exec b "$0" cluster status --check > status 2>&1; do sleep 0.2; done
cat status
"""


def test_nodes_find_their_own_addresses(group, site):
    """The machines are network namespaces, which lead nowhere else."""
    isolated = ["unshare", "--map-root-user", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    variables = site.variables | {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "NO_PROXY": "*"}
    command = [*isolated, "sh", "-ec", TWO_MACHINES, site.pharos, store_flag(group)]
    done = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=120)

    assert done.returncode == 0, done.stderr
    assert "set --cluster.advertise-address" in done.stdout
    assert "10.9.0.1:9090" in done.stdout and "10.9.0.2:9090" in done.stdout
