"""A new installation of this tree's chart that requires TLS and tokens from the start, and the objects that teams then create."""

import pytest
from client import Client, Protocol, new_token
from cluster import wait_until
from control_plane import operator_object
from release import CHART, TIMEOUT, Release
from shop import monitor, rule


HOST = "pharos.fresh.svc"


@pytest.fixture(scope="module")
def operator_token():
    return new_token()


@pytest.fixture(scope="module")
def release(api, shop, operator_token):
    release = Release(api, "fresh")
    release.create_secret("pharos-operator", {"token": operator_token})
    values = shop.values() | {
        "web": {"routePrefix": "/pharos", "tls": {"existingSecret": release.create_certificate(HOST)}},
        "auth": {"existingSecret": "pharos-operator", "required": True},
        "serviceMonitor": {"enabled": True},
        # The chart's own monitor would otherwise leave the nodes to the job `pharos`.
        "monitors": {"enabled": True, "scrapeTwice": True, "secretNamespaces": ["fresh"]},
    }
    release.install(CHART, "new", **values)
    yield release
    release.remove()


@pytest.fixture(scope="module")
def client(release, operator_token):
    client = Client(release.service_address())
    client.protocols, client.token = [Protocol("/pharos", release.api.authority.certificate, HOST)], new_token()
    assert client.ask("GET", "/api/v1/labels")[0] == 503
    client.enforce_auth(operator_token)
    return client


def states(client):
    return {one["name"]: one["state"] for one in client.data("/api/v1/status/kubernetes")["objects"]}


def test_the_chart_s_own_monitor_scrapes_the_nodes(step, client):
    with step():
        wait_until("all nodes are scraped", lambda: len(client.query('up{service="pharos", namespace="fresh"} == 1')) == 3)


def test_kubelets_are_scraped_without_the_operator_s_service(api, client):
    account = "/var/run/secrets/kubernetes.io/serviceaccount"
    common = {"scheme": "https", "tlsConfig": {"caFile": f"{account}/ca.crt"}, "bearerTokenFile": f"{account}/token"}
    paths = ["/metrics", "/metrics/cadvisor", "/metrics/probes", "/metrics/slis", "/metrics/resource"]
    relabelings = [{"sourceLabels": ["__metrics_path__"], "targetLabel": "metrics_path"}]
    spec = {
        "jobLabel": "k8s-app",
        "namespaceSelector": {"matchNames": ["kube-system"]},
        "selector": {"matchLabels": {"k8s-app": "kubelet"}},
        "endpoints": [{"port": "https-metrics", "path": path, "relabelings": relabelings, **common} for path in paths],
    }
    kubelets = operator_object("ServiceMonitor", "fresh", "kubelet", spec)
    api.apply(kubelets)

    def scraped():
        return {(one["metric"]["node"], one["metric"]["metrics_path"]) for one in client.query('up{job="kubelet"} == 1')}

    wait_until("all kubelets are scraped", lambda: scraped() == {(f"machine-{number}", path) for number in (1, 2, 3) for path in paths})
    assert len(client.query('container_memory_working_set_bytes{metrics_path="/metrics/cadvisor", container="pharos"}')) == 3
    api.delete(kubelets)


def test_an_odd_object_affects_only_itself_even_after_a_restart(api, step, release, client):
    """In the release, the timeout or the missing file blocked every reload, and the long name stopped every sidecar."""
    no_ca = monitor("no-ca", tlsConfig={"caFile": "/missing.crt"})
    odd = [monitor("slow", scrapeTimeout="20s"), no_ca, rule("r" * 220, {"LongName": "vector(1)"})]
    expected = {"slow": "accepted", "no-ca": "rejected", "r" * 220: "accepted"}
    with step():
        api.apply(*odd)
        wait_until("the objects have their states", lambda: expected.items() <= states(client).items())
        release.kubectl("delete", "pod", "pharos-0", TIMEOUT)
        release.wait_for_rollout()
        later = rule("later", {"Later": "vector(1)"})
        api.apply(later)
        wait_until("the new rules fire", lambda: len(client.query('ALERTS{alertname=~"LongName|Later", alertstate="firing"}')) == 2)
        targets = client.data("/api/v1/targets", scrapePool="serviceMonitor/shop/slow/0")["activeTargets"]
        assert [(target["scrapeInterval"], target["scrapeTimeout"]) for target in targets] == [("30s", "20s")]
    assert "no-ca" in release.run("kubectl", "get", "events", "--namespace=shop", "--field-selector=type=Warning")
    api.delete(*odd, later)
