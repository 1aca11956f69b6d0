"""The server reads the Prometheus Operator's objects. Releases left that to a sidecar, which wrote files."""

import base64
import json
import shutil

import pytest
from alerts import Receiver, serving, webhook
from api_server import ApiServer
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, log_of, owner_of, start_with, store_flag, store_of, wipe
from samples import ADMIN, LIFECYCLE, ONE_PARTITION, metric, output, push_document, query, reload, run, url
from servers import eventually

CONFIG = "global: {scrape_interval: 1s, evaluation_interval: 1s}"
ROUTE = "/api/v1/status/kubernetes"
TOKEN = {"name": "login", "key": "token"}


@pytest.fixture
def api(group):
    with serving(ApiServer(group.folder)) as server:
        yield server
        server.refuse({"*": 503})


@pytest.fixture(name="target")
def target_fixture(mock):
    return mock(lambda _: Response(200, "probe 1\n", {"Content-Type": "text/plain; version=0.0.4"}))


@pytest.fixture
def receiver():
    with serving(Receiver()) as started:
        yield started


def flags(api, *more):
    return ["--kubernetes.read-objects", f"--kubernetes.kubeconfig={api.kubeconfig}", "--kubernetes.own-namespace=own", *more]


def start(group, pharos, api, *more):
    return group.pharos(pharos, ONE_PARTITION, ADMIN, LIFECYCLE, *flags(api, *more), config=CONFIG).ready()


def notifying(group, text):
    (group.folder / "alertmanager.yml").write_text(text)
    return f"--alertmanager.config.file={group.folder / 'alertmanager.yml'}"


def service(api, namespace, target):
    api.put("Service", namespace, "web", {"app": "web"}, spec={})
    ports = [{"name": "http", "port": target.server_port}]
    api.put("Endpoints", namespace, "web", subsets=[{"addresses": [{"ip": "127.0.0.1"}], "ports": ports}])


def monitor(api, namespace, name, *endpoints, app="web"):
    endpoints = [{"port": "http", "path": f"/{name}/{at}", **one} for at, one in enumerate(endpoints or [{}])]
    api.put("ServiceMonitor", namespace, name, spec={"selector": {"matchLabels": {"app": app}}, "jobLabel": "none", "endpoints": endpoints})


def rule(api, namespace, name, expr="vector(1)", labels=None, alert="Always"):
    rules = [{"alert": alert, "expr": expr, "labels": {"namespace": namespace}}]
    api.put("PrometheusRule", namespace, name, labels, spec={"groups": [{"name": "g", "interval": "1s", "rules": rules}]})


def routing(api, namespace, name, **hook):
    route = {"receiver": "r", "groupWait": "0s", "groupInterval": "1s"}
    api.put("AlertmanagerConfig", namespace, name, spec={"route": route, "receivers": [{"name": "r", "webhookConfigs": [hook]}]})


def secret(api, namespace, value):
    api.put("Secret", namespace, "login", data={"token": base64.b64encode(value.encode()).decode()})


def objects(server):
    return {one["name"]: one for one in server.data(ROUTE)["objects"]}


def wait_for(server, **states):
    eventually(f"the states are {states}", lambda: {name: one["state"] for name, one in objects(server).items()} == states, 20)
    return objects(server)


def scrapes(target, path):
    return [request for request in list(target.requests) if request.path == path]


def evaluates(server, times):
    def newest():
        return max((float(one["value"][1]) for one in query(server, "timestamp(ALERTS)")), default=0)

    for _ in range(times):
        before = newest()
        eventually("the rule is evaluated", lambda: newest() > before, 30)


def test_a_bad_object_affects_only_itself_and_prometheus_yml_affects_none(group, pharos, api, target):
    """One monitor with a timeout blocked every reload, and one rule with a long name stopped every sidecar."""
    service(api, "shop", target)
    monitor(api, "shop", "slow", {"scrapeTimeout": "20s"})
    monitor(api, "own", "no-ca", {"tlsConfig": {"caFile": str(group.folder / "missing.pem")}})
    monitor(api, "shop", "bad", {"relabelings": [{"regex": "("}]})
    api.put("Probe", "shop", "deep", spec=json.loads('{"a":' * 200 + "1" + "}" * 200))
    rule(api, "shop", "r" * 220)
    server = start(group, pharos, api)
    found = wait_for(server, slow="accepted", bad="rejected", deep="rejected", **{"no-ca": "accepted", "r" * 220: "accepted"})
    eventually("the missing file is reported", lambda: "missing.pem" in str(objects(server)["no-ca"]["problems"]), 10)
    assert found["bad"]["reason"] and found["bad"]["appliedGeneration"] is None
    reload(server, CONFIG + "\nscrape_configs: [{job_name: file}]")
    assert {"file", "serviceMonitor/shop/slow/0"} <= set(server.data("/api/v1/scrape_pools")["scrapePools"])

    (server.folder / "config").write_text("global: {scrape_interval: often}")
    assert server.ask("POST", "/-/reload")[0] == 500
    monitor(api, "shop", "good")
    eventually("the good monitor is scraped", lambda: scrapes(target, "/good/0"), 20)
    evaluates(server, 1)
    assert [metric(server, f'pharos_kubernetes_objects{{state="{state}"}}') for state in ["accepted", "failing", "rejected"]] == [3, 1, 2]
    eventually("the Events are created", lambda: api.reasons("good"), 10)
    assert (api.reasons("bad"), api.reasons("no-ca")) == (["Rejected"], ["Accepted", "Failing"])


def test_a_restart_of_all_nodes_needs_no_api_server_and_resolves_no_alert(group, pharos, api, receiver):
    """The server started before the sidecar had written the rules."""
    rule(api, "shop", "web")
    nodes = cluster(group, pharos, 3, "--cluster.partitions=2", notifying(group, webhook(receiver)), *flags(api))
    receiver.wait_until_notified("Always", "firing")
    rule(api, "shop", "web", "vector(")
    for node in nodes:
        assert wait_for(node, web="rejected")["web"]["appliedGeneration"] == 1
    eventually("the rejection is reported", lambda: api.reasons("web") == ["Accepted", "Rejected"], 10)

    api.refuse({"*": 503})
    for node in nodes:
        node.kill()
    for node in nodes:
        node.start()
    for node in nodes:
        assert objects(node.ready())["web"]["appliedGeneration"] == 1
    eventually("the outage is reported", lambda: metric(nodes[0], "pharos_kubernetes_watches_failing") > 0, 30)
    evaluates(nodes[0], 3)
    api.refuse({})
    eventually("the leader lists again", lambda: metric(nodes[0], "pharos_kubernetes_watches_failing") == 0, 60)
    assert not receiver.notified("Always", "resolved")
    assert api.reasons("web") == ["Accepted", "Rejected"]
    api.delete("PrometheusRule", "shop", "web")
    receiver.wait_until_notified("Always", "resolved")


@pytest.mark.parametrize("has_key", [True, False])
def test_a_restore_has_the_objects_that_the_api_server_cannot_return(group, pharos, api, has_key):
    """No rule was evaluated after a restore once the adopted object had been deleted, or while the API server was down."""
    (group.folder / "key").write_text("ab" * 32)
    key = [f"--object-store.state-key-file={group.folder / 'key'}"] * has_key
    rule(api, "own", "rule")
    api.put("Prometheus", "own", "k8s", spec={"ruleSelector": {}, "externalLabels": {"private": "hunter2"}})
    server = start(group, pharos, api, "--kubernetes.prometheus=own/k8s", store_flag(group), *key)
    wait_for(server, k8s="accepted", rule="accepted")

    def backup():
        return max(store_of(group).glob("state/*.jsonl"), default=api.kubeconfig).read_text()

    eventually("the objects are backed up", lambda: "PrometheusRule/own/rule" in backup() and '"is_complete":true' in backup(), 10)
    wipe(server)
    assert "hunter2" not in backup()
    api.delete("Prometheus", "own", "k8s")
    api.refuse({"*": 503} if has_key else {})
    start_with(server, f"--object-store.restore-from={owner_of(store_of(group))}", "--object-store.restore-force").ready()
    evaluates(server, 2)
    assert set(objects(server)) == ({"k8s", "rule"} if has_key else {"rule"})


def test_a_single_node_keeps_the_alerts_of_its_sidecar_although_its_first_list_fails(group, pharos, api, receiver):
    rule(api, "shop", "web")
    output(pharos, "convert", f"--kubeconfig={api.kubeconfig}", f"--output={group.folder / 'monitors'}")
    config = f"rule_files: ['{group.folder}/monitors/rules/*.yaml']"
    server = group.pharos(pharos, ONE_PARTITION, notifying(group, webhook(receiver)), config=config).ready()
    receiver.wait_until_notified("Always", "firing")
    evaluates(server, 1)
    server.kill()
    shutil.rmtree(group.folder / "monitors")
    api.refuse({"prometheusrules": 503})
    start_with(server, *flags(api))
    eventually("the list has failed twice", lambda: api.refused >= 2, 20)
    api.refuse({})
    assert [one["file"] for one in server.ready().data("/api/v1/rules")["groups"]] == ["prometheusRule/shop/web"]
    evaluates(server, 3)
    assert not receiver.notified("Always", "resolved")


def test_a_missing_definition_removes_nothing(group, pharos, api):
    rule(api, "shop", "web")
    server = start(group, pharos, api)
    wait_for(server, web="accepted")
    api.refuse({"prometheusrules": 404})
    eventually("it is reported", lambda: b"PrometheusRule is not installed" in server.ask("GET", ROUTE)[1], 20)
    assert list(objects(server)) == ["web"]


def test_the_status_says_where_the_targets_of_a_monitor_are_lost(group, pharos, api, target):
    service(api, "shop", target)
    monitor(api, "empty", "namespace")
    monitor(api, "shop", "labels", app="other")
    monitor(api, "shop", "port", {"port": "metrics"})
    monitor(api, "shop", "relabeling", {"relabelings": [{"action": "drop"}]})
    monitor(api, "shop", "good")
    rule(api, "shop", "other", labels={"release": "other"})
    server = start(group, pharos, api, "--kubernetes.selector=PrometheusRule:release=mine")

    def counts():
        return {name: job["targets"] and list(job["targets"].values()) for name, one in objects(server).items() for job in one["jobs"]}

    expected = {"namespace": [0, 0, 0, 0], "labels": [1, 0, 0, 0], "port": [1, 1, 0, 0], "relabeling": [1, 1, 1, 0], "good": [1, 1, 1, 1]}
    eventually("the targets are counted", lambda: counts() == expected, 20)
    table = output(pharos, "kubernetes", "status", f"--url={url(server)}", "--namespace=shop")
    assert "1 > 1 > 0 > 0" in table and "not_selected" in table and "release=mine" in table and "empty" not in table
    assert len(json.loads(run(pharos, "kubernetes", "status", f"--url={url(server)}", "-o", "json").stdout)["objects"]) == 6

    api.refuse({"endpoints": 503})
    monitor(api, "new", "unknown")
    eventually("the monitor is accepted", lambda: "unknown" in counts(), 10)
    assert counts()["unknown"] is None

    empty = group.pharos(pharos, ONE_PARTITION).ready()
    eventually("the target is active", lambda: server.data("/api/v1/targets")["activeTargets"], 10)
    compared = [run(pharos, "kubernetes", "compare", url(server), f"--url={url(ours)}") for ours in [server, empty]]
    assert [one.returncode for one in compared] == [0, 1] and "only in Prometheus: target" in compared[1].stdout


def test_a_secret_is_read_in_the_objects_namespace_and_its_value_is_stored_nowhere(group, pharos, api, target, receiver):
    service(api, "shop", target)
    secret(api, "other", "of-another-namespace")
    monitor(api, "shop", "web", {"authorization": {"credentials": TOKEN}}, {})
    routing(api, "own", "hook", urlSecret=TOKEN)
    rule(api, "own", "rule")
    server = start(group, pharos, api, f"--object-store=file://{store_of(group)}", notifying(group, "{route: {receiver: r}, receivers: [{name: r}]}"))
    eventually("the other job is scraped", lambda: scrapes(target, "/web/1"), 20)
    eventually("the notification fails", lambda: b"own/login" in server.ask("GET", "/api/v1/status/notifications")[1], 20)
    assert objects(server)["web"]["problems"] == ["serviceMonitor/shop/web/0: Secret shop/login does not exist"]
    assert not scrapes(target, "/web/0") and not receiver.requests

    secret(api, "own", f"{receiver.url}/hunter3")
    for value in ["hunter1", "hunter2"]:
        secret(api, "shop", value)
        eventually(f"{value} is sent", lambda: any(one.headers["Authorization"] == f"Bearer {value}" for one in scrapes(target, "/web/0")), 20)
    receiver.wait_until_notified("Always", "firing")
    routes = [ROUTE, "/api/v1/status/config", "/api/v1/scrape_pools/config?scrapePool=serviceMonitor/shop/web/0", "/api/v2/status"]
    texts = [server.ask("GET", route)[1] for route in routes] + [json.dumps(api.events).encode(), log_of(server).encode()]
    server.kill()
    texts += [file.read_bytes() for folder in [server.folder / "data", store_of(group)] for file in folder.rglob("*") if file.is_file()]
    assert any(b"ServiceMonitor/shop/web" in text for text in texts)
    assert not any(b"hunter" in text or base64.b64encode(b"hunter") in text for text in texts)


def test_an_untrusted_object_stays_in_its_tenant_and_reaches_no_file_or_private_receiver(group, pharos, api, target, receiver):
    """The sidecar passed on any bearerTokenFile, and a relabeling to another tenant."""
    (group.folder / "token").write_text("of-the-node")
    for namespace in ["shop", "own"]:
        service(api, namespace, target)
        monitor(api, namespace, f"{namespace}-file", {"bearerTokenFile": str(group.folder / "token")})
    monitor(api, "shop", "tenant", {"relabelings": [{"action": "labelmap", "regex": "service", "replacement": "__tenant_id__"}]})
    rule(api, "shop", "rule", "probe")
    routing(api, "shop", "hook", url=receiver.url)
    server = start(group, pharos, api, "--kubernetes.tenants=namespace", "--web.enable-mimir-api", notifying(group, "{route: {receiver: r}, receivers: [{name: r}]}"))
    wait_for(server, tenant="accepted", rule="accepted", hook="accepted", **{"shop-file": "rejected", "own-file": "accepted"})

    def ask(tenant, path):
        return server.ask("GET", path, headers={"X-Scope-OrgID": tenant})[1]

    eventually("the firewall blocks the receiver", lambda: b"firewall" in ask("shop", "/mimir/prometheus/api/v1/status/notifications"), 30)
    eventually("the trusted monitor is scraped", lambda: query(server, "probe"), 10)
    assert [one["metric"]["namespace"] for one in query(server, "probe")] == ["own"]
    assert b'"result":[]' in ask("web", "/api/v1/query?query=probe")
    assert not receiver.requests and not scrapes(target, "/shop-file/0")
    push_document(server, "limits.yml", "tenants: {shop: {alertmanager_receivers_firewall_block_private_addresses: false}}")
    receiver.wait_until_notified("Always", "firing")

    server.kill()
    server.command.remove(ADMIN)
    start_with(server).ready()
    assert {one["namespace"] for one in json.loads(ask("shop", ROUTE))["data"]["objects"]} == {"shop"}
    assert json.loads(ask("web", ROUTE))["data"]["objects"] == []


def test_a_lost_machine_is_a_kubelet_target_only_until_its_address_is_reused(group, pharos, api, target):
    """The release scraped the new machine under both names."""
    spec = {"selector": {"matchLabels": {"k8s-app": "kubelet"}}, "namespaceSelector": {"matchNames": ["kube-system"]}}
    api.put("ServiceMonitor", "own", "kubelet", spec={**spec, "endpoints": [{"port": "https-metrics"}]})
    endpoints = {"kubeletEndpoint": {"Port": target.server_port}}
    machine = {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}], "daemonEndpoints": endpoints}
    server = start(group, pharos, api)

    def machines():
        return [found["labels"]["node"] for found in server.data("/api/v1/targets")["activeTargets"]]

    for name, ready in [("lost", "Unknown"), ("new", "False")]:
        api.put("Node", "", name, status={**machine, "conditions": [{"type": "Ready", "status": ready}]})
        eventually(f"{name} is the only target", lambda: machines() == [name], 20)


def test_the_adopted_settings_and_the_kubelet_targets_outlive_the_operator(group, pharos, api, target):
    spec = {"selector": {"matchLabels": {"k8s-app": "kubelet"}}, "namespaceSelector": {"matchNames": ["kube-system"]}}
    api.put("ServiceMonitor", "own", "kubelet", spec={**spec, "jobLabel": "k8s-app", "endpoints": [{"port": "https-metrics"}]})
    rule(api, "own", "rule")
    api.put("Prometheus", "own", "k8s", spec={"serviceMonitorSelector": {}, "scrapeInterval": "1s"})
    server = start(group, pharos, api, "--kubernetes.prometheus=own/k8s")
    wait_for(server, k8s="accepted", kubelet="accepted", rule="not_selected")
    api.delete("Prometheus", "own", "k8s")
    endpoints = {"kubeletEndpoint": {"Port": target.server_port}}
    api.put("Node", "", "new", status={"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}], "daemonEndpoints": endpoints})
    eventually("the new machine is scraped", lambda: query(server, 'probe{job="kubelet", node="new", namespace="kube-system"}'), 20)
    server.kill()
    start_with(server).ready()
    assert b'prometheus="own/k8s"' in server.ask("GET", "/federate?match[]=probe")[1]


def test_the_targets_of_an_untrusted_namespace_have_a_memory_budget(group, pharos, api, target, mock):
    found = json.dumps([{"targets": [target.address] * 1000, "labels": {"__large": "x" * 200_000}}])
    discovery = mock(lambda _: Response(200, found, {"Content-Type": "application/json"}))
    api.put("ScrapeConfig", "greedy", "many", spec={"httpSDConfigs": [{"url": discovery.url}]})
    service(api, "shop", target)
    monitor(api, "shop", "web")
    server = start(group, pharos, api)
    failed = b'prometheus_target_sync_failed_total{scrape_job="scrapeConfig/greedy/many"} 1'
    eventually("targets are omitted", lambda: failed in server.ask("GET", "/metrics")[1], 20)
    eventually("the other namespace is scraped", lambda: scrapes(target, "/web/0"), 20)
