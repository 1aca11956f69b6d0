"""TLS between nodes, and towards buckets, targets, API servers and mail servers."""

import json
import ssl
from pathlib import Path

import pytest
from alerts import addresses
from mocks import CLAIM, ONE_PARTITION, STATIC_KEYS, Certificate, Response, Store, environment, mock_fixture, notify, starts  # noqa: F401
from nodes import status, store_flag
from outages import kill, revive
from samples import ADMIN
from servers import eventually

RELOADED = "pharos_rpc_certificates_last_reload_successful"


@pytest.fixture
def authority(group):
    return Certificate(group.folder, "authority")


@pytest.fixture
def tls(group, authority):
    """The settings of a server whose certificate `authority` has issued."""
    return Certificate(group.folder, "server", authority).context()


@pytest.fixture
def variables(group, mock):
    return environment(group.folder, mock(), **STATIC_KEYS)


def claims_bucket(group, pharos, store, variables, scheme="s3"):
    account = {"gcs_base_url": store.url, "disable_oauth": True, "client_email": "", "private_key": "", "private_key_id": ""}
    variables = variables | {"AWS_ENDPOINT_URL": store.url, "GOOGLE_BASE_URL": store.url, "GOOGLE_SERVICE_ACCOUNT_KEY": json.dumps(account)}
    server = group.pharos(pharos, ONE_PARTITION, f"--object-store={scheme}://right/p", environment=variables)
    return starts(server) and CLAIM in store.respond.objects


def test_the_bucket_trusts_the_authority_in_aws_ca_bundle(group, pharos, mock, authority, tls, variables):
    """The release ignored the variable, and exited with UnknownIssuer."""
    assert claims_bucket(group, pharos, mock(Store(), tls), variables | {"AWS_CA_BUNDLE": authority.file})


def test_the_bucket_trusts_the_authority_in_the_profile(group, pharos, mock, authority, tls, variables):
    """The release ignored ca_bundle, and exited with UnknownIssuer."""
    (group.folder / ".aws").mkdir()
    (group.folder / ".aws/config").write_text(f"[default]\nca_bundle = {authority.file}\n")
    assert claims_bucket(group, pharos, mock(Store(), tls), variables)


@pytest.mark.parametrize("scheme", ["s3", "gs"])
def test_the_bucket_trusts_a_self_signed_certificate_in_ssl_cert_file(group, pharos, mock, authority, variables, scheme):
    """The release exited with CaUsedAsEndEntity."""
    assert claims_bucket(group, pharos, mock(Store(), authority.context()), variables | {"SSL_CERT_FILE": authority.file}, scheme)


def scrape(group, pharos, variables, **job):
    config = {"scrape_configs": [{"job_name": "j", "scrape_interval": "1s", "scheme": "https", **job}]}
    return group.pharos(pharos, ONE_PARTITION, config=json.dumps(config), environment=variables).ready()


def mail(group, pharos, variables, relay, tls_config):
    """Sends an alert to a relay with implicit TLS. Only the handshake matters, so the relay need not speak SMTP."""
    email = {"to": "to@example.org", "from": "from@example.org", "smarthost": relay.address, "force_implicit_tls": True}
    return notify(group, pharos, {"email_configs": [{**email, "tls_config": tls_config}]}, variables)


@pytest.fixture
def first_server_name(tls):
    """Waits for a handshake with `tls`, and returns the name that the client asked for, or None."""
    names = []
    tls.sni_callback = lambda _socket, name, _context: names.append(name)

    def wait():
        eventually("a client has begun a handshake", lambda: names, 30)
        return names[0]

    return wait


def test_a_scrape_sends_server_name_in_the_handshake(group, pharos, mock, authority, tls, variables, first_server_name):
    """The release sent no name to a target that was given by its address."""
    target = mock(lambda _: Response(), tls)
    tls_config = {"ca_file": authority.file, "server_name": "svc.example"}
    scrape(group, pharos, variables, tls_config=tls_config, static_configs=[{"targets": [target.address]}])
    assert first_server_name() == "svc.example"
    eventually("the target is scraped", lambda: target.requests, 30)
    assert target.requests[0].headers["Host"] == target.address


def test_kubernetes_discovery_sends_tls_server_name_in_the_handshake(group, pharos, mock, authority, tls, variables, first_server_name):
    """The release sent no name to an API server that was given by its address."""
    cluster = {"server": mock(tls=tls).url, "certificate-authority": authority.file, "tls-server-name": "svc.example"}
    kubeconfig = {
        "current-context": "x",
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": cluster}],
        "users": [{"name": "u", "user": {"token": "t"}}],
    }
    path = group.folder / "kubeconfig"
    path.write_text(json.dumps(kubeconfig))
    scrape(group, pharos, variables, kubernetes_sd_configs=[{"role": "pod", "kubeconfig_file": str(path)}])
    assert first_server_name() == "svc.example"


def test_mail_sends_server_name_in_the_handshake(group, pharos, mock, authority, tls, variables, first_server_name):
    """The release sent no name to a smarthost that was given by its address."""
    mail(group, pharos, variables, mock(tls=tls), {"ca_file": authority.file, "server_name": "svc.example"})
    assert first_server_name() == "svc.example"


@pytest.fixture
def cbc_server(mock, tls):
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.set_ciphers("ECDHE-ECDSA-AES128-SHA")
    return mock(tls=tls)


def test_the_error_of_a_target_with_only_cbc_suites_names_the_supported_ones(group, pharos, authority, variables, cbc_server):
    """The release reported only HandshakeFailure."""
    server = scrape(group, pharos, variables, tls_config={"ca_file": authority.file}, static_configs=[{"targets": [cbc_server.address]}])

    def error():
        return "".join(target["lastError"] for target in server.data("/api/v1/targets")["activeTargets"])

    eventually("the scrape has failed", error, 30)
    assert "HandshakeFailure" in error()
    assert "AES-GCM" in error()


def test_the_error_of_a_mail_relay_with_only_cbc_suites_names_the_supported_ones(group, pharos, authority, variables, cbc_server):
    """The release logged only HandshakeFailure."""
    server = mail(group, pharos, variables, cbc_server, {"ca_file": authority.file})

    def errors():
        return [line for line in (server.folder / "log").read_text().split("\n")[:-1] if "HandshakeFailure" in line]

    eventually("the failure is logged", errors, 30)
    assert "AES-GCM" in errors()[0]


def test_certificates_that_would_lock_a_node_out_are_refused(group, pharos, authority):
    """The release loaded them, showed no problem, and let the node stop."""
    good = Certificate(group.folder, "good", authority)
    other_authority = Certificate(group.folder, "other")
    foreign = Certificate(group.folder, "foreign", other_authority)
    listed = addresses(2)
    names = ["cert", "key", "ca"]
    secret = group.folder / "gossip.secret"
    secret.write_text("0123456789abcdef" * 4)

    def install(address, certificate, *trusted):
        for name, sources in zip(names, [[certificate.file], [certificate.key], [it.file for it in trusted]]):
            (group.folder / f"{address}.{name}").write_text("".join(Path(source).read_text() for source in sources))

    def start(address):
        install(address, good, authority)
        files = [f"--cluster.tls-{name}-file={group.folder}/{address}.{name}" for name in names]
        member = ["--cluster.name=test", f"--cluster.listen-address={address}", f"--cluster.initial-nodes={','.join(listed)}"]
        return group.pharos(pharos, ADMIN, ONE_PARTITION, store_flag(group), f"--cluster.gossip-secret-file={secret}", *member, *files)

    def request_stop(server):
        """This also reloads the files."""
        return server.ask("POST", "/api/v1/cluster/stop_lease?duration=1m")

    def reconnect():
        kill([peer])
        revive([peer])
        eventually("the nodes have a quorum", lambda: peer.ask("GET", "/api/v1/query?query=up")[0] == 200)

    node, peer = [server.ready() for server in [start(address) for address in listed]]
    eventually("the cluster is at rest", lambda: not status(node)["problems"])
    for certificate, trusted, reason in [
        (foreign, [authority], "no authority"),
        (good, [other_authority], "no authority"),
        (Certificate(group.folder, "host", authority, names="DNS:svc.example"), [authority], "not valid for name"),
        (Certificate(group.folder, "usage", authority, usage="serverAuth"), [authority], "client authentication"),
        (foreign, [authority, other_authority], f"new connections to {listed[1]} would fail"),
        (foreign, [other_authority], f"new connections to {listed[1]} would fail"),
    ]:
        install(listed[0], certificate, *trusted)
        code, body = request_stop(node)
        assert node.metric(RELOADED) == 0
        assert code == 409 and reason in body.decode(), body
        assert reason in " ".join(status(peer)["problems"])
    kill([peer])
    request_stop(node)
    assert node.metric(RELOADED) == 0, "the files stay refused while the peer is down"
    reconnect()

    install(listed[1], foreign, other_authority)
    eventually("both have the new authority", lambda: all([request_stop(it) and it.metric(RELOADED) for it in (node, peer)]))
    assert any(request_stop(server)[0] == 200 for server in (node, peer))
    reconnect()
    assert node.metric("pharos_rpc_certificate_authority_expiry_timestamp_seconds") > 0
