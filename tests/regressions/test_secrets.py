"""Plants a secret in the settings that take one, makes each fail, and searches all output.

The mock repeats each request in its error. Every address is a mock or a closed port on loopback. Services whose address cannot be set are only checked, never run.
"""

import base64
import json
import re
from pathlib import Path
from urllib.parse import urlencode

from mocks import Certificate, Response, Store, environment, mock_fixture  # noqa: F401
from nodes import log_of, start_with, wait_until_shipped
from samples import ADMIN, LIFECYCLE, ONE_PARTITION, now, push_document, run, series, url, write
from servers import eventually, free_port
from test_debug import files_of
from test_oidc import encoded

ROOT = Path(__file__).parents[2]
# Some keys accept only a UUID.
SECRET = "5ec2e75e-c2e7-45ec-8e75-ec2e75ec2e75"
ID = "00000000-0000-0000-0000-000000000001"
AWS = {"region": "r", "access_key": "a", "secret_key": SECRET}


def echo(request):
    """Refuses a request as a careless gateway does. It repeats the parts that have the secret."""
    parts = [request.path, *request.query.values(), *request.headers.values()]
    parts += [f"{decoded(part)} from {part}" for part in parts if part.startswith("Basic ")]
    parts += re.findall(SECRET, request.body.decode(errors="replace"))
    # One of the copies crosses the length at which an error is cut.
    text = f"echo: {' '.join(part for part in parts if SECRET in part)}"
    return Response(403, json.dumps({"status": "error", "error": text + 30 * text.removeprefix("echo:"), "message": text}))


def decoded(text):
    """Replaces the credentials of basic authentication, even if they are cut off."""
    return re.sub(r"Basic ((?:[A-Za-z0-9+/]{4})+(?:\w{3}=|\w{2}==)?)", lambda found: str(base64.b64decode(found[1])), text)


def secret_url(address):
    return f"http://user:{SECRET}@{address}/path?p={SECRET}"


def clients(address):
    """The settings of an HTTP client that take a secret."""
    oauth2 = {"client_id": "c", "token_url": secret_url(address)}
    return [
        {"basic_auth": {"username": "u", "password": SECRET}},
        {"authorization": {"credentials": SECRET}},
        {"bearer_token": SECRET},
        {"oauth2": oauth2 | {"client_secret": SECRET, "endpoint_params": {"p": SECRET}}},
        {"oauth2": oauth2 | {"grant_type": "urn:ietf:params:oauth:grant-type:jwt-bearer", "client_certificate_key": SECRET}},
        {"http_headers": {"X-Own": {"secrets": [SECRET]}}},
        {"proxy_url": f"http://user:{SECRET}@{address}", "proxy_connect_header": {"X-Own": [SECRET]}},
    ]


def remotes(address):
    """Pairs of a URL and the other settings, for remote write, remote read and views."""
    return [(secret_url(address), {}), (f"http://{SECRET}@{address}", {}), *((f"http://{address}", it) for it in clients(address))]


def clouds():
    return [{"sigv4": AWS}, {"azuread": {"oauth": {"client_id": ID, "tenant_id": "t", "client_secret": SECRET}}}]


def discoveries(address):
    url = f"http://user:{SECRET}@{address}"
    return {
        "http": {"url": secret_url(address)},
        "consul": {"server": address, "token": SECRET, "username": "u", "password": SECRET},
        "kubernetes": {"role": "pod", "api_server": secret_url(address)},
        "docker": {"host": url},
        "marathon": {"servers": [url], "auth_token": SECRET},
        "puppetdb": {"url": url, "query": "q"},
        "uyuni": {"server": url, "username": "u", "password": SECRET},
        "openstack": {"identity_endpoint": url, "role": "instance", "region": "r", "userid": "u", "password": SECRET},
        "ovhcloud": {"endpoint": url, "service": "vps", "application_key": "a", "application_secret": SECRET, "consumer_key": SECRET},
        "scaleway": {"api_url": url, "role": "instance", "project_id": ID, "access_key": "SCW" + 17 * "X", "secret_key": SECRET},
        **{name: {"server": url} for name in ["eureka", "kuma", "nomad"]},
        **{name: AWS | {"endpoint": url} for name in ["ec2", "ecs", "elasticache", "lightsail", "msk", "outscale", "rds"]},
        "aws": AWS | {"endpoint": url, "role": "ec2"},
    }


def receivers(address):
    url, hook = secret_url(address), f"http://{address}/{SECRET}"
    return {
        "webhook": {"url": hook},
        "slack": {"api_url": hook},
        "email": {"to": "a@b", "from": "c@d", "smarthost": address, "auth_username": "u", "auth_password": SECRET, "auth_secret": SECRET},
        "pagerduty": {"url": url, "routing_key": SECRET},
        "opsgenie": {"api_url": url, "api_key": SECRET},
        "wechat": {"api_url": url, "api_secret": SECRET, "corp_id": "c"},
        "victorops": {"api_url": url, "api_key": SECRET, "routing_key": "r"},
        "sns": {"api_url": url, "topic_arn": "arn:aws:sns:r:1:t", "sigv4": AWS},
        "telegram": {"api_url": url, "bot_token": SECRET, "chat_id": 1},
        "webex": {"api_url": url, "room_id": "r", "http_config": {"authorization": {"credentials": SECRET}}},
        "jira": {"api_url": url, "project": "p", "issue_type": "t"},
        "rocketchat": {"api_url": url, "token": SECRET, "token_id": SECRET},
        "incidentio": {"url": url, "alert_source_token": SECRET},
        **{name: {"webhook_url": hook} for name in ["discord", "mattermost", "msteams", "msteamsv2"]},
    }


def other_receivers(folder, address):
    """Receivers whose secret is an alternative setting, in `global`, in a file or in the settings of their HTTP client."""
    url = f"http://{address}/"
    (folder / "secret").write_text(SECRET)
    return [
        ("pagerduty", {"url": url, "routing_key_file": f"{folder}/secret"}),
        ("slack", {"app_url": url, "app_token": SECRET}),
        ("opsgenie", {"api_url": url}),
        ("webhook", {"url": url, "http_config": {"authorization": {"credentials_file": f"{folder}/secret"}}}),
        *(("webhook", {"url": url, "http_config": it}) for it in clients(address)),
    ]


def configuration(folder, addresses):
    jobs, writes, reads = [], [], []
    # A response has only the first warnings, which should be those with an echo.
    for address in reversed(addresses):
        jobs += [{"static_configs": [{"targets": [address]}], **it} for it in clients(address)]
        jobs += [{"static_configs": [{"targets": [f"user:{SECRET}@{address}"]}], "params": {"p": [SECRET]}}]
        jobs += [{f"{name}_sd_configs": [it]} for name, it in discoveries(address).items()]
        # The URLs of these have no password, which would mask the same text in their other settings.
        plain = json.loads(json.dumps(discoveries(address)).replace(f"user:{SECRET}@", ""))
        jobs += [{f"{name}_sd_configs": [plain[name]]} for name in ["marathon", "openstack", "ovhcloud", "scaleway", "uyuni"]]
        application = {"password": "", "application_credential_id": "a", "application_credential_secret": SECRET}
        jobs += [{"openstack_sd_configs": [plain["openstack"] | application]}]
        reads += [{"url": f"http://{address}", "headers": {"X-Own": SECRET}}]
        reads += [{"url": url, **it} for url, it in remotes(address)]
        writes += [{"url": f"http://{address}", **it} for it in clouds()]
    queue = {"batch_send_deadline": "100ms", "min_backoff": "5s"}
    return {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s", "scrape_failure_log_file": f"{folder}/failures"},
        "rule_files": [f"{folder}/rules.yml"],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [f"user:{SECRET}@{it}" for it in addresses]}]}]},
        "scrape_configs": [{"job_name": f"job{at}", **it} for at, it in enumerate(jobs)],
        "remote_write": [{"name": f"write{at}", "queue_config": queue, **it} for at, it in enumerate(writes + reads)],
        "remote_read": [{"name": f"read{at}", "read_recent": True, **it} for at, it in enumerate(reads)],
    }


def output_of_a_node(group, pharos, addresses, variables):
    folder, config = group.folder, configuration(group.folder, addresses)
    # An HTTP mock would never greet an SMTP client.
    integrations = [(name, it) for address in addresses for name, it in receivers(address).items() if name != "email" or address == addresses[0]]
    integrations += other_receivers(folder, addresses[1])
    named = [{"name": f"receiver{at}", f"{name}_configs": [it]} for at, (name, it) in enumerate(integrations)]
    route = {"receiver": "receiver0", "group_wait": "0s", "routes": [{"receiver": it["name"], "continue": True} for it in named]}
    (folder / "alertmanager.yml").write_text(json.dumps({"global": {"opsgenie_api_key": SECRET}, "route": route, "receivers": named}))
    (folder / "rules.yml").write_text("groups: [{name: g, rules: [{alert: Always, expr: vector(1)}, {record: copy, expr: x}]}]")
    flags = [ADMIN, LIFECYCLE, ONE_PARTITION, "--log.level=debug", f"--alertmanager.config.file={folder}/alertmanager.yml"]
    server = group.pharos(pharos, *flags, config=json.dumps(config), environment=variables).ready()
    sources = [{"urls": [url], **it} for address in addresses for url, it in remotes(address)]
    push_document(server, "views.yml", json.dumps({"views": {"global": {"label": "region", "sources": dict(enumerate(sources))}}}))
    write(server, series("x", [now()]))

    def get(path, **headers):
        return server.ask("GET", path, headers=headers)[1].decode()

    def has_failed(name):
        lines = "".join(re.findall(r"level=(?:WARN|ERROR).*\n", log_of(server))) + (folder / "failures").read_text()
        return re.search(rf"\b{name}\b", lines)

    eventually("a scrape fails", (folder / "failures").exists, 60)
    # Jobs share the watches of Consul and Kubernetes, so their errors name no job.
    jobs = [it["job_name"] for it in config["scrape_configs"] if not it.keys() & {"consul_sd_configs", "kubernetes_sd_configs"}]
    for name in [*(it["name"] for it in named + config["remote_write"]), *jobs, "Consul", "list and watch", "sending alerts"]:
        eventually(f"{name} fails", lambda: has_failed(name), 60)
    for at in range(len(sources)):
        parameters = urlencode(dict.fromkeys(["query", "match[]"], f'x{{region="{at}"}}'))
        for path in ["query", "labels"]:
            error = get(f"/api/v1/{path}?{parameters}", **{"X-Scope-OrgID": "global"})
            assert f"source {at} of view global" in error
            yield "view", error
    yield "remote read", get("/api/v1/query?query=x")
    # The configuration shows the servers of most discovery mechanisms as they are written.
    routes = (ROOT / "docs/manual/http-api.md").read_text()
    statuses = set(re.findall(r"`(/api/v1/status/[\w/]+)`", routes)) - {"/api/v1/status/config"}
    for path in [*statuses, "/metrics", "/api/v1/targets", "/api/v1/rules", "/api/v1/alertmanagers", "/api/v1/notifications", "/api/v2/alerts", "/api/v2/status"]:
        yield path, get(path)
    assert "/metrics?p=xxxxx" in "".join(it["lastError"] for it in server.data("/api/v1/targets")["activeTargets"])
    collected = run(pharos, "debug", f"--url={url(server)}", f"--file={folder}/debug.tar.gz")
    assert collected.returncode == 0, collected.stderr
    yield from ((f"{name} of pharos debug", content.decode()) for name, content in files_of(folder / "debug.tar.gz").items())
    (server.folder / "config").write_text(f"remote_write: [{{url: '{secret_url(addresses[0])}', headers: {{X-Api-Key: {SECRET}}}, typo: 1}}]")
    yield "reload", server.ask("POST", "/-/reload")[1].decode()
    server.kill()
    yield from [("log", log_of(server)), ("scrape failures", (folder / "failures").read_text())]


def azure(address):
    return {"AZURE_STORAGE_ACCOUNT": "a", "AZURE_STORAGE_ENDPOINT": f"http://{address}", "AZURE_STORAGE_SAS_TOKEN": f"sv=1&sig={SECRET}"}


def output_of_stores(group, pharos, address, variables):
    aws = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": SECRET, "AWS_ENDPOINT_URL": f"http://u:{SECRET}@{address}"}
    for store in ["az://c/p", f"az://c/p?sig={SECRET}", "s3://b/p", f"s3://a:{SECRET}@b/p"]:
        server = group.pharos(pharos, ONE_PARTITION, f"--object-store={store}", environment=variables | azure(address) | aws)
        assert server.process.wait(60) != 0
        yield "start", log_of(server)
    account = {"AZURE_STORAGE_ACCOUNT": "a", "AZURE_STORAGE_ENDPOINT": f"http://{address}"}
    for store, credentials in [
        ("s3://b/p", aws | {"AWS_ENDPOINT_URL": f"http://{address}"}),
        ("az://c/p", account | {"AZURE_STORAGE_KEY": SECRET}),
        ("az://c/p", account | {"AZURE_CLIENT_ID": ID, "AZURE_TENANT_ID": "t", "AZURE_CLIENT_SECRET": SECRET}),
        ("gs://b/p", {"GOOGLE_SERVICE_ACCOUNT_KEY": json.dumps({"private_key": SECRET, "private_key_id": "i", "client_email": "e"})}),
    ]:
        server = group.pharos(pharos, ONE_PARTITION, f"--object-store={store}", environment=variables | credentials)
        assert server.process.wait(60) != 0
        yield "start", log_of(server)


def output_of_flags(group, pharos):
    """Gives each flag that names a file with a secret one that it cannot use."""
    own = Certificate(group.folder, "node")
    (group.folder / "gossip").write_text(SECRET)
    of_cluster = {"tls-cert-file": own.file, "tls-ca-file": own.file, "tls-key-file": own.key, "gossip-secret-file": group.folder / "gossip"}
    web = [{"basic_auth_users": {"u": SECRET}}, {"basic_auth_users": {"u": SECRET}, "typo": 1}, {"tls_server_config": {"cert": "c", "key": SECRET}}]
    names = re.findall(r"(?m)^\| `--(\S+-(?:key|secret|token)-file)=", (ROOT / "docs/manual/flags.md").read_text())
    for name, content in [*((name, f"{SECRET[:9]} é") for name in set(names)), *(("web.config.file", json.dumps(it)) for it in web)]:
        (group.folder / "unusable").write_text(content)
        files = {f"cluster.{key}": file for key, file in of_cluster.items()} | {name: group.folder / "unusable"}
        flags = [f"--cluster.listen-address=127.0.0.1:{free_port()}", f"--object-store=file://{group.folder}/objects"]
        server = group.pharos(pharos, ONE_PARTITION, *flags, *(f"--{flag}={file}" for flag, file in files.items()))
        assert server.process.wait(60) != 0
        yield name, log_of(server)


def output_of_logins(group, pharos, address):
    """Plants the secret in auth.yml, in the token for a provider, and in the credentials of requests."""
    token, operator = group.folder / "provider.token", group.folder / "operator.token"
    token.write_text(SECRET)
    operator.write_text(run(pharos, "auth", "token").stdout)
    as_operator = {"Authorization": f"Bearer {operator.read_text().strip()}"}
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, "--log.level=debug", f"--auth.operator-token-file={operator}").ready()
    grants = [{"roles": ["read"], "tenants": ["a"]}]
    provider = {"issuer": f"http://{address}", "audience": "pharos", "claim_grants": [{"claims": {"sub": "s"}, "grants": grants}]}
    wrong = [{"identities": [{"name": "n", key: SECRET, "grants": grants}]} for key in ["token", "token_sha256"]]
    wrong += [{"oidc": [provider | {"issuer": f"htp://user:{SECRET}@{address}"}]}]
    right = {"oidc": [provider | {"bearer_token_file": str(token)}]}
    for document in [*wrong, right]:
        status, body = server.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", json.dumps(document).encode(), as_operator)
        assert (status == 200) == (document is right), body
        yield "auth.yml", body.decode()

    claims = {"iss": provider["issuer"], "aud": "pharos", "sub": "s", "exp": now() // 1000 + 600}
    unsigned = ".".join(encoded(json.dumps(part).encode()) for part in [{"alg": "RS256", "kid": "1"}, claims])
    for credentials in [f"Bearer {SECRET}", f"Bearer {unsigned}.{SECRET}", f"Basic {base64.b64encode(f'u:{SECRET}'.encode()).decode()}"]:
        status, body = server.ask("GET", "/api/v1/labels", headers={"Authorization": credentials})
        assert status in (401, 503), body
        yield "login", body.decode()
    eventually("the provider's refusal is logged", lambda: re.search(rf"{address}.*403", log_of(server)), 30)
    yield "status with a provider", server.ask("GET", "/api/v1/status/cluster", headers=as_operator)[1].decode()
    server.kill()
    yield "log of logins", log_of(server)


def secret_keys(folder):
    """Reads the keys from the source, so that a new one cannot be forgotten here."""
    declared = "".join(file.read_text() for file in (ROOT / folder).rglob("*.rs"))
    keys = set(re.findall(r"(?m)^ +(\w+)(?: \[.*\])?: .*\b(?:Secret|SecretUrl|TemplateUrl)>*,$", declared))
    assert len(keys) > 15
    return sorted(keys)


def output_of_syntax_errors(folder, pharos):
    for kind, source in [("config", "common/config/src"), ("alertmanager", "alerting/alertmanager/src/config")]:
        files = {key: folder / f"{kind}-{key}.yml" for key in secret_keys(source)}
        for key, file in files.items():
            file.write_text(f"global:\n  {key}: {SECRET}: [\n")
        done = run(pharos, "check", kind, *files.values())
        assert (done.stdout + done.stderr).count("line 2") >= len(files), done
        yield f"syntax of {kind}", done.stdout + done.stderr


def output_of_a_refused_deletion(group, pharos, mock, variables):
    """Azure's batch request is the one whose URL the library does not mark as sensitive."""

    def respond(request):
        if request.query.get("comp") != "list":
            return Response(403) if request.query.get("comp") == "batch" else store(request)
        sizes = {path.removeprefix("/c/"): len(content) for path, content in store.objects.copy().items()}
        details = f"<Last-Modified>{Store.HEADERS['Last-Modified']}</Last-Modified><Content-Type>x</Content-Type>"
        blobs = [
            f"<Blob><Name>{name}</Name><Properties>{details}<Content-Length>{size}</Content-Length></Properties></Blob>"
            for name, size in sorted(sizes.items())
            if name.startswith(request.query["prefix"])
        ]
        return Response(200, f"<EnumerationResults><Blobs>{''.join(blobs)}</Blobs></EnumerationResults>")

    store = Store()
    server = group.pharos(pharos, ADMIN, ONE_PARTITION, "--object-store=az://c/p", "--object-store.ship-interval=1s", environment=variables | azure(mock(respond).address))
    write(server.ready(), series("x", [now()]))
    wait_until_shipped(server)
    server.kill()
    # A node that does not ship its WAL deletes what it has shipped.
    start_with(server, "--object-store.ship-interval=0s").ready()
    eventually("the refusal is logged", lambda: "sig=" in log_of(server), 20)
    yield from [("log of a deletion", log_of(server)), ("shipping", server.ask("GET", "/api/v1/status/shipping")[1].decode())]
    server.kill()


def output_of_commands(folder, pharos, addresses):
    commands = [[*words, f"--url=http://u:{SECRET}@{it}"] for it in addresses for words in [["cluster", "status"], ["check", "ready"]]]
    (folder / "token").write_text(SECRET)
    commands.append(["cluster", "status", f"--url=http://{addresses[1]}", f"--token-file={folder}/token"])
    jobs = [
        {"static_configs": [{"targets": [secret_url(addresses[0])]}]},
        {"tls_config": {"cert": "c", "key": SECRET}},
        *({f"{name}_sd_configs": [{key: SECRET, "typo": 1}]} for name, key in [("azure", "client_secret"), ("oci", "key_passphrase"), ("stackit", "private_key"), ("stackit", "service_account_key")]),
    ]
    files = [("config", {"scrape_configs": [{"job_name": "j", **it}]}) for it in jobs]
    certificate = {"client_id": ID, "tenant_id": "t", "certificate_password": SECRET}
    files += [("config", {"remote_write": [{"url": f"http://{addresses[0]}", "azuread": {"certificate": certificate}}]})]
    files += [("views", {"views": {"v": {"label": "l", "sources": {"s": {"urls": [secret_url(addresses[0])], "typo": 1}}}}})]
    wrong_urls = [f"htp://h/{SECRET}", f"https://user:{SECRET}/x@host"]
    files += [("config", {"remote_write": [{"url": wrong_urls[1]}]})]
    for receiver in [{"pushover_configs": [{"user_key": SECRET, "token": SECRET, "typo": 1}]}, *({"slack_configs": [{"api_url": it}]} for it in wrong_urls)]:
        files += [("alertmanager", {"route": {"receiver": "r"}, "receivers": [{"name": "r", **receiver}]})]
    for at, (kind, content) in enumerate(files):
        (folder / f"{at}.yml").write_text(json.dumps(content))
        commands.append(["check", kind, folder / f"{at}.yml"])
    for command in commands:
        done = run(pharos, *command)
        assert done.returncode == 1, done
        yield " ".join(command[:2]), done.stdout + done.stderr


def test_no_secret_reaches_a_log_an_error_or_a_status(group, pharos, mock):
    """The release masked only the passwords of URLs, and not everywhere."""
    refusing = mock(echo)
    addresses = [f"127.0.0.1:{free_port()}", refusing.address]
    variables = environment(group.folder, refusing, AZURE_AUTHORITY_HOST=refusing.url)
    outputs = [
        *output_of_commands(group.folder, pharos, addresses),
        *output_of_syntax_errors(group.folder, pharos),
        *output_of_flags(group, pharos),
        *output_of_logins(group, pharos, refusing.address),
        *output_of_stores(group, pharos, refusing.address, variables),
        *output_of_a_node(group, pharos, addresses, variables),
        *output_of_a_refused_deletion(group, pharos, mock, variables),
    ]
    assert {"cluster status", "start", "view", "remote read", "log"} <= {source for source, text in outputs if "echo: " in text}
    lines = [(source, decoded(line)) for source, text in outputs for line in text.splitlines()]
    leaks = [f"{source}: {line[max(0, at - 200) : at + 8]}" for source, line in lines if (at := line.find(SECRET[:8])) >= 0]
    assert not leaks, "\n".join(leaks)
