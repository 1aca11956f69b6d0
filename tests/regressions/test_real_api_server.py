"""What the mock in `api_server.py` cannot show: permissions, validation and the watches of a real API server."""

import json
import re
import signal

import pytest
from control_plane import OPERATOR_KINDS, control_plane, definition, operator_object, path_of
from mocks import mock_fixture  # noqa: F401
from samples import ADMIN, LIFECYCLE, ONE_PARTITION, metric, reload
from servers import eventually
from test_chart import of_kind, pod, render_fixture  # noqa: F401
from test_kubernetes import CONFIG, ROUTE, TOKEN, notifying, objects, scrapes, target_fixture, wait_for  # noqa: F401
from workloads import add_node, add_pod, add_service, core

pytestmark = pytest.mark.xdist_group("api-server")

# The chart is rendered for the namespace `default`.
OWN = "default"
DROP = [{"action": "drop"}]


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("kubernetes"), "--disable-admission-plugins=ServiceAccount") as started:
        started.apply(*(core("Namespace", "", name) for name in [OWN, "shop", "other"]))
        yield started


@pytest.fixture
def create(api):
    """Applies objects, and deletes them after the test."""
    paths = set()

    def apply(*items):
        paths.update(map(path_of, items))
        api.apply(*items)

    yield apply
    for path in paths:
        api.ask("DELETE", path)


def start(group, pharos, kubeconfig, *flags):
    alertmanager = notifying(group, "{route: {receiver: r}, receivers: [{name: r}]}")
    return group.pharos(pharos, ONE_PARTITION, ADMIN, LIFECYCLE, alertmanager, f"--kubernetes.kubeconfig={kubeconfig}", *flags, config=CONFIG).ready()


def start_as_chart(group, pharos, api, create, rendered):
    """Starts a node with the chart's service account and its flags for Kubernetes."""
    for item in rendered:
        if re.fullmatch("ServiceAccount|Role(Binding)?", item["kind"]):
            item["metadata"].setdefault("namespace", OWN)
    create(*(item for item in rendered if re.fullmatch("ServiceAccount|(Cluster)?Role(Binding)?", item["kind"])))
    spec = pod(rendered)["spec"]
    kubeconfig = api.write_kubeconfig("chart", api.token_of(OWN, spec["serviceAccountName"]))
    return start(group, pharos, kubeconfig, *(flag for flag in spec["containers"][0]["args"] if flag.startswith("--kubernetes.")))


def rule(namespace, name, expr="vector(1)"):
    return operator_object("PrometheusRule", namespace, name, {"groups": [{"name": "g", "rules": [{"record": "r", "expr": expr}]}]})


def secret(namespace, value):
    return core("Secret", namespace, "login", stringData={"token": value})


def pod_monitor(namespace, name):
    endpoint = {"port": "http", "path": f"/{name}", "authorization": {"credentials": TOKEN}}
    return operator_object("PodMonitor", namespace, name, {"selector": {}, "podMetricsEndpoints": [endpoint]})


def serve(api, namespace, target):
    """Replaces the pod of the namespace, because its port cannot change."""
    api.ask("DELETE", f"/api/v1/namespaces/{namespace}/pods/web?gracePeriodSeconds=0")
    add_pod(api, namespace, "web", {}, "127.0.0.1", {"http": target.server_port})


def wait_for_token(target, path, value):
    eventually(f"{value} is sent", lambda: any(one.headers["Authorization"] == f"Bearer {value}" for one in scrapes(target, path)), 60)


def warnings(server):
    return json.loads(server.ask("GET", ROUTE)[1]).get("warnings")


def events(api, item):
    """Returns the reasons of the Events that `kubectl describe` shows."""
    metadata = api.get(path_of(item))["metadata"]
    selector = f"involvedObject.uid={metadata['uid']},involvedObject.name={metadata['name']},involvedObject.kind={item['kind']}"
    return sorted(one["reason"] for one in api.get(f"/api/v1/namespaces/{metadata['namespace']}/events?fieldSelector={selector}")["items"])


def test_the_permissions_of_the_chart_suffice_and_exclude_other_secrets(group, pharos, api, create, render, target):
    add_node(api, "first", "127.0.0.1", target.server_port)
    # Endpoints cannot have a loopback address, so the monitors of this Service drop their targets in the last step.
    add_service(api, "shop", "web", {"app": "web"}, {"http": 80}, {"web": "192.0.2.1"})
    of_service = {"selector": {"matchLabels": {"app": "web"}}, "attachMetadata": {"node": True}, "endpoints": [{"port": "http", "relabelings": DROP}]}
    of_kubelets = {"selector": {"matchLabels": {"k8s-app": "kubelet"}}, "namespaceSelector": {"any": True}, "endpoints": [{"port": "https-metrics"}]}
    paths = [{"path": "/", "pathType": "Exact", "backend": {"resource": {"kind": "Bucket", "name": "a"}}}]
    kinds = ["serviceMonitor", "podMonitor", "probe", "scrapeConfig", "rule"]
    selectors = {f"{kind}{part}Selector": {} for kind in kinds for part in ["", "Namespace"]}
    invalid, foreign = rule("shop", "r" * 220, "vector(" + "x" * 2000), pod_monitor("other", "foreign")
    for namespace in ["shop", "other"]:
        serve(api, namespace, target)
        create(secret(namespace, f"of-{namespace}"))
    create(
        core("Ingress", "shop", "web", {}, "networking.k8s.io/v1", spec={"rules": [{"host": "localhost", "http": {"paths": paths}}]}),
        operator_object("Prometheus", "other", "k8s", {**selectors, "scrapeInterval": "1s"}),
        operator_object("ServiceMonitor", "shop", "endpoints", of_service),
        operator_object("ServiceMonitor", "shop", "slices", {**of_service, "serviceDiscoveryRole": "EndpointSlice"}),
        operator_object("ServiceMonitor", OWN, "kubelet", of_kubelets),
        operator_object("Probe", "shop", "probe", {"prober": {"url": target.address}, "targets": {"ingress": {"selector": {}}}}),
        operator_object("ScrapeConfig", "shop", "static", {"staticConfigs": [{"targets": [target.address]}]}),
        operator_object("AlertmanagerConfig", "shop", "routing", {"route": {"receiver": "r"}, "receivers": [{"name": "r"}]}),
        pod_monitor("shop", "pods"),
        foreign,
        invalid,
    )
    monitors = {"enabled": True, "alertmanagerConfigs": True, "prometheus": "other/k8s", "secretNamespaces": ["shop"]}
    server = start_as_chart(group, pharos, api, create, render(monitors=monitors))
    with_targets = ["endpoints", "slices", "kubelet", "probe", "static", "pods"]
    wait_for(server, **dict.fromkeys([*with_targets, "k8s", "routing", "foreign"], "accepted"), **{"r" * 220: "rejected"})
    for name in with_targets:
        eventually(f"{name} finds its port", lambda: (objects(server)[name]["jobs"][0]["targets"] or {}).get("port") == 1, 20)
    wait_for_token(target, "/pods", "of-shop")
    eventually("the Secret is refused", lambda: "forbidden" in str(objects(server)["foreign"]["problems"]), 20)
    assert not scrapes(target, "/foreign") and not warnings(server)
    eventually("the Events are created", lambda: (events(api, invalid), set(events(api, foreign))) == (["Rejected"], {"Accepted", "Failing"}), 20)
    assert metric(server, "pharos_kubernetes_events_dropped_total") == 0


def test_the_permissions_of_the_chart_suffice_for_a_single_namespace(group, pharos, api, create, render, target):
    serve(api, OWN, target)
    own = pod_monitor(OWN, "own")
    create(own, secret(OWN, "first"), rule("shop", "foreign"))
    rendered = render(rbac={"clusterWide": False}, monitors={"enabled": True, "secretNamespaces": [OWN]})
    assert not of_kind(rendered, "ClusterRole")
    server = start_as_chart(group, pharos, api, create, rendered)
    wait_for(server, own="accepted")
    for value in ["first", "rotated"]:
        create(secret(OWN, value))
        wait_for_token(target, "/own", value)
    eventually("the Event is created", lambda: "Accepted" in events(api, own), 20)
    assert not warnings(server)


def test_an_annotated_pod_is_scraped_once_with_or_without_a_monitor(group, pharos, api, create, render, target):
    serve(api, OWN, target)
    annotations = {"prometheus.io/scrape": "true", "prometheus.io/port": str(target.server_port)}
    api.call("PATCH", f"/api/v1/namespaces/{OWN}/pods/web", {"metadata": {"annotations": annotations}}, "application/merge-patch+json")
    create(core("ServiceAccount", OWN, "existing"))
    rendered = render(monitors={"enabled": True}, serviceAccount={"create": False, "name": "existing"}, serviceMonitor={"enabled": True})
    server = start_as_chart(group, pharos, api, create, rendered)
    config = of_kind(rendered, "ConfigMap")[0]["data"]["prometheus.yml"].replace("own_namespace: true", f"names: [{OWN}]")
    reload(server, config.replace("role: pod", f"role: pod\n    kubeconfig_file: {api.folder}/chart.kubeconfig"))

    def wait_for_pool(name):
        eventually(f"only {name} scrapes", lambda: [it["scrapePool"] for it in server.data("/api/v1/targets")["activeTargets"]] == [name], 30)

    # Endpoints cannot have a loopback address, so a PodMonitor stands in for the chart's ServiceMonitor.
    endpoints = of_kind(rendered, "ServiceMonitor")[0]["spec"]["endpoints"]
    of_chart = operator_object("PodMonitor", OWN, "chart", {"selector": {}, "podMetricsEndpoints": endpoints})
    monitor = operator_object("PodMonitor", OWN, "web", {"selector": {}, "podMetricsEndpoints": [{"port": "http"}]})
    wait_for_pool("pods")
    create(of_chart, monitor)
    wait_for(server, chart="accepted", web="accepted")
    wait_for_pool(f"podMonitor/{OWN}/web/0")
    api.delete(of_chart, monitor)
    wait_for_pool("pods")


def test_changes_that_the_watches_miss_are_listed_after_a_restart_of_the_api_server(group, pharos, api, create, target, mock):
    serve(api, "shop", target)
    create(pod_monitor("shop", "pods"), secret("shop", "before"), rule("shop", "deleted"))
    server = start(group, pharos, api.kubeconfig, "--kubernetes.read-objects")
    wait_for(server, pods="accepted", deleted="accepted")
    wait_for_token(target, "/pods", "before")

    # The second restart leaves the API server without the history from which the node would resume.
    moved = mock()
    server.process.send_signal(signal.SIGSTOP)
    api.stop("kube-apiserver")
    api.start_api_server()
    api.delete(rule("shop", "deleted"))
    create(rule("shop", "added"), secret("shop", "after"))
    serve(api, "shop", moved)
    api.stop("kube-apiserver")
    api.start_api_server()
    server.process.send_signal(signal.SIGCONT)
    wait_for_token(moved, "/pods", "after")
    wait_for(server, pods="accepted", added="accepted")
    assert re.search(b'apiserver_request_total{code="200"[^}]*resource="prometheusrules"[^}]*verb="LIST"', api.ask("GET", "/metrics")[1])
    create(rule("shop", "watched"))
    wait_for(server, pods="accepted", added="accepted", watched="accepted")


def test_a_definition_can_be_installed_while_the_node_runs(group, pharos, api, create):
    api.delete(definition("PrometheusRule"))
    listing = f"/apis/monitoring.coreos.com/{OPERATOR_KINDS['PrometheusRule']}/prometheusrules"
    eventually("the definition is gone", lambda: api.ask("GET", listing)[0] == 404)
    try:
        server = start(group, pharos, api.kubeconfig, "--kubernetes.read-objects")
        eventually("it is reported", lambda: "PrometheusRule is not installed" in str(warnings(server)), 20)
    finally:
        api.define("PrometheusRule")
    create(rule("shop", "web"))
    wait_for(server, web="accepted")
    assert not warnings(server)


@pytest.mark.parametrize("count", [120, pytest.param(2000, marks=pytest.mark.long)])
def test_discovery_follows_more_watches_than_one_connection_can_carry(group, pharos, api, create, count):
    """The release queued the requests beyond 100 for minutes, and reported no failure."""
    namespaces = [f"watched-{number}-of-{count}" for number in range(count)]
    entry = {"role": "service", "kubeconfig_file": str(api.kubeconfig), "namespaces": {"names": namespaces}}
    job = {"job_name": "j", "kubernetes_sd_configs": [entry], "relabel_configs": DROP}
    server = group.pharos(pharos, ONE_PARTITION, config=json.dumps({"scrape_configs": [job]})).ready()
    create(*(core("Namespace", "", name) for name in namespaces))
    create(*(core("Service", name, "web", spec={"clusterIP": "None", "ports": [{"port": 80}]}) for name in namespaces))
    eventually("all services are found", lambda: metric(server, "prometheus_sd_discovered_targets") == len(namespaces), 40)
