"""Long URLs, tenant headers, foreign origins and secrets."""

import hashlib
import json
import os
import stat
from urllib.parse import urlencode

import pytest
from routes import routes, send
from samples import ADMIN, LIFECYCLE, ONE_PARTITION, compressed, now, push_document, query, series, total, url, write
from servers import COMMON_FLAGS, WRITE_HEADERS, eventually

FORM = {"Content-Type": "application/x-www-form-urlencoded"}
DELETE = "/api/v1/admin/tsdb/delete_series"
FORWARDED = {"X-Forwarded-For": "192.0.2.1"}
ALERTMANAGER_CONFIG = "route: {receiver: nobody}\nreceivers: [{name: nobody}]\n"


@pytest.fixture
def server(group, pharos):
    return group.pharos(pharos, ONE_PARTITION, ADMIN).ready()


@pytest.mark.parametrize("pods", [2_500, 4_500])
def test_a_url_may_select_thousands_of_pods_by_name(server, pods):
    """The release answered 414, with an empty body, to a URL of more than 65,534 bytes."""
    names = [f"checkout-7d9f8b6c5d-{pod:05}" for pod in range(pods)]
    write(server, series("m", [now()], pod=names[-1]), series("m", [now()], pod="other"))
    path = "/api/v1/query?" + urlencode({"query": f'm{{pod=~"{"|".join(names)}"}}'})
    assert 65_600 < len(path) < 500_000

    status, body = server.ask("GET", path)
    assert status == 200, body[:300]
    assert [element["metric"]["pod"] for element in json.loads(body)["data"]["result"]] == names[-1:]


@pytest.mark.parametrize(("route", "parameter"), [("/api/v1/query", "query"), ("/api/v1/series", "match[]"), ("/federate", "match[]")])
def test_a_url_may_have_500_000_bytes(server, route, parameter):
    """The release answered 414, with an empty body, to a URL of more than 65,534 bytes."""
    write(server, series("wanted", [now()]))
    status, body = server.ask("GET", f"{route}?" + urlencode({parameter: " " * 500_000 + "wanted"}))
    assert status == 200 and b"wanted" in body, (status, body[:300])


def test_the_alertmanager_answers_its_health_checks_with_ok(group, pharos):
    """The release answered with the sentences of Prometheus."""
    flags = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    server = group.start([pharos, "alertmanager", *flags, "--cluster.listen-address="], ALERTMANAGER_CONFIG).ready()
    assert [server.ask("GET", path) for path in ["/-/ready", "/-/healthy"]] == [(200, b"OK")] * 2


def statuses_of_read_write_and_delete(server, headers):
    return [
        server.ask("GET", "/api/v1/query?query=m", b"", headers)[0],
        server.ask("POST", "/api/v1/write", compressed(series("stray", [now()])), WRITE_HEADERS | headers)[0],
        server.ask("POST", DELETE, b"match[]=m", FORM | headers)[0],
    ]


@pytest.mark.parametrize("tenant", ["büro", "team-b\N{NO-BREAK SPACE}"], ids=["umlaut", "no-break space"])
def test_a_tenant_name_outside_ascii_is_refused(server, tenant):
    """The release read, wrote and deleted the series of the tenant `anonymous` instead."""
    write(server, series("m", [now()]))
    assert statuses_of_read_write_and_delete(server, {"X-Scope-OrgID": tenant.encode()}) == [400, 400, 400]
    assert (total(server, "m"), total(server, "stray")) == (1, 0)


def test_two_tenant_headers_that_differ_are_refused(server):
    """The release used the first, so a client could override the header that a proxy appended."""
    write(server, series("m", [now()]))
    # The keys differ in case so that both are sent.
    assert statuses_of_read_write_and_delete(server, {"X-Scope-OrgID": "anonymous", "x-scope-orgid": "team-b"}) == [400, 400, 400]
    assert (total(server, "m"), total(server, "stray")) == (1, 0)


SILENCE = {
    "matchers": [{"name": "alertname", "value": ".+", "isRegex": True}],
    "startsAt": "2020-01-01T00:00:00Z",
    "endsAt": "2100-01-01T00:00:00Z",
    "createdBy": "page",
    "comment": "all alerts",
}
CHANGES = {
    "delete": (DELETE, b"match[]=m", FORM),
    "push": ("/pushgateway/metrics/job/page", b"pushed 1\n", {"Content-Type": "text/plain"}),
    "silence": ("/api/v2/silences", json.dumps(SILENCE).encode(), {"Content-Type": "application/json"}),
    "quit": ("/-/quit", b"", FORM),
}


@pytest.mark.parametrize("cors", [[], [r"--web.cors.origin=https://ops\.example"]], ids=["default", "another origin allowed"])
def test_a_page_of_another_origin_cannot_change_state(group, pharos, tmp_path, cors):
    """The release deleted series, stored pushes and silences, and shut down, whatever the request's origin was."""
    (tmp_path / "alertmanager.yml").write_text(ALERTMANAGER_CONFIG)
    features = [ADMIN, LIFECYCLE, "--web.enable-pushgateway", f"--alertmanager.config.file={tmp_path}/alertmanager.yml"]
    server = group.pharos(pharos, ONE_PARTITION, *features, *cors).ready()
    write(server, series("m", [now()]))

    def statuses(origin):
        return {name: server.ask("POST", path, body, kind | {"Origin": origin})[0] for name, (path, body, kind) in CHANGES.items()}

    assert statuses("http://other.example") == dict.fromkeys(CHANGES, 403)
    assert total(server, "m") == 1
    assert server.ask("GET", "/api/v2/silences")[1].strip() == b"[]"
    assert b"pushed" not in server.ask("GET", "/pushgateway/metrics")[1]
    assert statuses(url(server)) == {"delete": 204, "push": 200, "silence": 200, "quit": 200}


def test_the_tenant_header_of_thanos_is_not_ignored(server):
    """The release stored the samples of all such tenants in the same series."""
    body = compressed(series("m", [now()]))
    status, text = server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | {"THANOS-TENANT": "a"})
    assert status == 503 and b"X-Scope-OrgID: a" in text
    assert server.ask("GET", "/api/v1/labels", headers={"THANOS-TENANT": "a"})[0] == 400
    assert query(server, "m") == []
    for headers in [{"THANOS-TENANT": "a", "X-Scope-OrgID": "a"}, {"THANOS-TENANT": "default-tenant"}]:
        assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | headers)[0] == 204


@pytest.mark.parametrize(("flags", "of_alerts"), [([], 200), (["--web.enable-mimir-api"], 503)], ids=["one Alertmanager", "several"])
def test_a_change_for_a_tenant_is_not_stored_for_anonymous(group, pharos, tmp_path, flags, of_alerts):
    """The release ignored X-Scope-OrgID at /api/v2 and the Pushgateway."""
    (tmp_path / "alertmanager.yml").write_text(ALERTMANAGER_CONFIG)
    features = ["--web.enable-pushgateway", f"--alertmanager.config.file={tmp_path}/alertmanager.yml"]
    server = group.pharos(pharos, ONE_PARTITION, *features, *flags).ready()

    def post(path, body, kind, tenant="team-a"):
        return server.ask("POST", path, body, kind | {"X-Scope-OrgID": tenant})

    status, text = post(*CHANGES["silence"])
    assert status == 400 and b"/mimir/alertmanager/api/v2" in text
    assert server.ask("GET", "/api/v2/silences")[1].strip() == b"[]"
    assert post(*CHANGES["push"])[0] == 503
    assert post("/api/v2/alerts", b'[{"labels": {"alertname": "A"}}]', {"Content-Type": "application/json"})[0] == of_alerts
    assert [post(*CHANGES[name], "anonymous")[0] for name in ["silence", "push"]] == [200, 200]


@pytest.mark.parametrize("command", ["server", "alertmanager"])
def test_only_pages_of_an_allowed_origin_get_cors_headers(group, pharos, command):
    """The release let any page read, and `pharos alertmanager` exited on the flag."""

    def start(*flags):
        config = ALERTMANAGER_CONFIG if command == "alertmanager" else ""
        partitions = [ONE_PARTITION] if command == "server" else []
        common = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
        return group.start([pharos, command, *common, *partitions, *flags], config).ready()

    def cors(server, method, path, origin):
        status, headers, _ = server.exchange(method, path, b"", {"Origin": origin, "Access-Control-Request-Method": "DELETE"})
        assert status != 0
        return {name.lower().removeprefix("access-control-"): value for name, value in headers.items() if "access-control" in name.lower()}

    requests = [(method, path) for method in ["GET", "OPTIONS"] for path in ["/api/v1/query?query=1", "/api/v2/silences"]]
    default = start()
    assert [cors(default, *request, "https://ops.example") for request in requests] == [{}] * 4
    allowing = start(r"--web.cors.origin=https://ops\.example")
    assert [cors(allowing, *request, "https://other.example") for request in requests] == [{}] * 4
    assert [cors(allowing, *request, "https://ops.example")["allow-origin"] for request in requests] == ["https://ops.example"] * 4
    assert "DELETE" in cors(allowing, "OPTIONS", "/api/v2/silence/x", "https://ops.example")["allow-methods"]


def test_a_node_on_loopback_serves_only_its_own_names(group, pharos):
    """With the release, a page whose name resolved to 127.0.0.1 could read and change everything."""
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--web.external-url=https://metrics.example").ready()
    write(server, series("m", [now()]))
    rebound = {"Host": f"rebound.example:{server.port}", "Origin": f"http://rebound.example:{server.port}"}
    status, body = server.ask("POST", DELETE, b"match[]=m", FORM | rebound)
    assert status == 403 and b"--web.external-url" in body
    assert {send(server, route, rebound)[0] for route in routes()} == {403, 503}
    assert server.ask("POST", "/api/v1/write", compressed(series("n", [now()])), WRITE_HEADERS | rebound)[0] == 503
    assert total(server, 'count({__name__=~"m|n"})') == 1
    for host in ["localhost", "[::1]:1234", "metrics.example"]:
        assert server.ask("GET", "/api/v1/labels", headers={"Host": host})[0] == 200, host


def push_statuses(server, headers):
    """Returns the statuses of remote write, OTLP, an import and a backfill. The last two lack their parameters."""
    responses = [
        server.ask("POST", "/api/v1/write", compressed(series("m", [now()])), WRITE_HEADERS | headers),
        server.ask("POST", "/otlp/v1/metrics", b"{}", {"Content-Type": "application/json"} | headers),
        server.ask("GET", "/api/v1/import", headers=headers),
        server.ask("POST", "/api/v1/rules/backfills", headers=headers),
    ]
    assert all(b"-receiver" in body for status, body in responses if status in (403, 404, 503)), responses
    return [status for status, _ in responses]


def test_other_hosts_push_only_with_an_enforced_policy(server):
    """The release stored the samples of anybody."""
    assert push_statuses(server, FORWARDED) == [503, 503, 403, 403]
    assert query(server, "m") == []
    assert push_statuses(server, {}) == [204, 200, 400, 400]

    token = "pharos_" + "A" * 43
    grants = [{"roles": ["operator"]}, {"roles": ["write", "admin"], "tenants": ["*"]}]
    policy = {"identities": [{"name": "a", "token_sha256": hashlib.sha256(token.encode()).hexdigest(), "grants": grants}]}
    sender = FORWARDED | {"Authorization": f"Bearer {token}"}
    push_document(server, "auth.yml", json.dumps(policy | {"mode": "report"}))
    assert push_statuses(server, sender) == [503, 503, 403, 403]
    assert server.ask("PUT", "/api/v1/config/documents/auth.yml?expected=1", json.dumps(policy).encode())[0] == 200
    eventually("the policy is enforced", lambda: push_statuses(server, sender) == [204, 200, 400, 400], 30)


def test_the_link_prometheus_opens_only_the_receivers_that_its_flags_name(group, pharos, tmp_path):
    """The release opened all of them."""
    link = tmp_path / "prometheus"
    link.symlink_to(pharos)
    server = group.start([str(link), *COMMON_FLAGS, ONE_PARTITION, "--web.enable-otlp-receiver"]).ready()
    assert push_statuses(server, FORWARDED) == [404, 200, 403, 403]
    assert push_statuses(server, {}) == [404, 200, 400, 400]


@pytest.mark.parametrize(
    "config",
    [
        "remote_write: [{url: 'http://127.0.0.1:{port}/unused', headers: {X-Api-Key: hunter2}}]",
        "scrape_configs: [{job_name: j, params: {api_key: [hunter2]}}]",
        "scrape_configs: [{job_name: j, static_configs: [{targets: ['user:hunter2@127.0.0.1:{port}']}]}]",
    ],
    ids=["header", "parameter", "target"],
)
def test_the_status_masks_credentials_outside_secret_fields(group, pharos, config):
    """The release showed them to everyone who may query."""
    server = group.pharos(pharos, ONE_PARTITION, config=config).ready()
    assert "hunter2" not in server.data("/api/v1/status/config")["yaml"]


def test_the_password_of_a_target_is_not_stored_in_its_instance_label(group, pharos):
    """The release copied the whole address into the label."""
    config = "scrape_configs: [{job_name: j, scrape_interval: 1s, static_configs: [{targets: ['user:hunter2@127.0.0.1:{port}']}]}]"
    server = group.pharos(pharos, ONE_PARTITION, config=config + "\nglobal: {sample_limit: 1}").ready()
    eventually("the target is scraped", lambda: query(server, "up"), 30)
    assert "hunter2" not in query(server, "up")[0]["metric"]["instance"]


def test_files_that_hold_the_passwords_of_documents_are_closed_to_other_users(group, pharos):
    """The release created the log segments that hold them with mode 644."""
    umask = os.umask(0o022)
    try:
        server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    finally:
        os.umask(umask)
    push_document(server, "prometheus.yml", "scrape_configs: [{job_name: j, basic_auth: {username: u, password: hunter2}}]")
    server.kill()

    holders = [path for path in (server.folder / "data").rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]
    assert holders
    assert [path for path in holders if path.stat().st_mode & stat.S_IROTH] == []


def test_an_oversized_import_gets_413(server):
    """The release answered 400, with "error parsing form values"."""
    status, body = server.ask("POST", "/api/v1/import", b"", {"Content-Length": str(65 << 20)})
    assert status == 413, body
    assert b"form values" not in body
