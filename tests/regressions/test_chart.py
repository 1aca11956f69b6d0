"""Renders the Helm chart in the directory that `PHAROS_CHART` names, by default the one in this repository."""

import base64
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from mocks import Certificate
from routes import ADMIN_ROUTES, routes, send
from samples import LIFECYCLE, ONE_PARTITION, now, output, run, series, total, url, write
from servers import eventually

CHART = Path(os.environ.get("PHAROS_CHART") or Path(__file__).parents[2] / "deploy/helm/pharos").resolve()
ALERTMANAGER = {"route": {"receiver": "r"}, "receivers": [{"name": "r", "pagerduty_configs": [{"routing_key": "hunter2"}]}]}
# The standard library cannot read YAML, so a second chart converts the manifests to JSON.
TO_JSON = '{{ range splitList "\\n---\\n" .Values.text }}\n---\n{{ fromYaml . | toJson }}\n{{ end }}'


@pytest.fixture(name="render")
def render_fixture(tmp_path):
    """Returns the objects that the chart makes of some values. No cluster is contacted."""
    helm = shutil.which("helm")
    assert helm, "helm must be on PATH"

    def template(chart, values):
        command = [helm, "template", "pharos", str(chart), "--values=-"]
        done = subprocess.run(command, input=json.dumps(values), env={"HOME": str(tmp_path)}, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    converter = tmp_path / "converter"
    (converter / "templates").mkdir(parents=True)
    (converter / "Chart.yaml").write_text("{apiVersion: v2, name: converter, version: 1.0.0}")
    (converter / "templates/objects.yaml").write_text(TO_JSON)

    def objects(chart=CHART, **values):
        text = template(chart, {"objectStore": {"url": "s3://bucket/prefix"}, **values})
        return [json.loads(line) for line in template(converter, {"text": text}).splitlines() if line.startswith('{"')]

    return objects


def of_kind(objects, kind):
    return [one for one in objects if one["kind"] == kind]


def pod(objects):
    (stateful_set,) = of_kind(objects, "StatefulSet")
    return stateful_set["spec"]["template"]


def test_pods_spread_only_over_machines_whose_taints_they_tolerate(render):
    """The release counted tainted machines as empty, which left pods pending."""
    constraints = pod(render())["spec"]["topologySpreadConstraints"]
    assert [one.get("nodeTaintsPolicy") for one in constraints if one["whenUnsatisfiable"] == "DoNotSchedule"] == ["Honor"]


def test_pods_can_be_labelled(render):
    """The release rejected podLabels, so pods could not use Azure's workload identity."""
    labels = pod(render(podLabels={"azure.workload.identity/use": "true"}))["metadata"]["labels"]
    assert labels["azure.workload.identity/use"] == "true"
    assert labels["app.kubernetes.io/name"] == "pharos"


def test_a_secret_can_be_mounted(render):
    """The release rejected extraVolumes and extraVolumeMounts, so no certificate or password file could be used."""
    volume, mount = {"name": "ca", "secret": {"secretName": "ca"}}, {"name": "ca", "mountPath": "/etc/ca"}
    spec = pod(render(extraVolumes=[volume], extraVolumeMounts=[mount]))["spec"]
    assert volume in spec["volumes"]
    assert mount in spec["containers"][0]["volumeMounts"]


def test_the_keys_of_receivers_are_only_in_a_secret(render):
    """The release put alertmanager.yml into a ConfigMap."""
    objects = render(alertmanager=ALERTMANAGER)
    assert [one["kind"] for one in objects if one["kind"] != "Secret" and "hunter2" in json.dumps(one)] == []

    def content(secret):
        encoded = secret.get("data", {}).get("alertmanager.yml", "")
        return secret.get("stringData", {}).get("alertmanager.yml") or base64.b64decode(encoded).decode()

    (name,) = [secret["metadata"]["name"] for secret in of_kind(objects, "Secret") if "hunter2" in content(secret)]
    assert json.dumps(name) in json.dumps(pod(objects)["spec"]["volumes"])


def test_notifications_are_configured_beside_an_existing_config_map(render):
    """The release left out the flag for alertmanager.yml, so nobody was notified."""
    arguments = pod(render(alertmanager=ALERTMANAGER, existingConfigMap="mine"))["spec"]["containers"][0]["args"]
    assert "--alertmanager.config.file=/etc/pharos/alertmanager.yml" in arguments


def test_the_pods_of_hooks_pass_quotas_and_taints(render):
    """The release gave them no resources, tolerations or node selector."""
    values = {"nodeSelector": {"pool": "monitoring"}, "tolerations": [{"operator": "Exists"}]}
    (job,) = of_kind(render(**values), "Job")
    spec = job["spec"]["template"]["spec"]
    assert {key: spec.get(key) for key in values} == values
    assert set(spec["containers"][0]["resources"]) == {"requests", "limits"}


def test_nodes_read_monitors_without_a_sidecar_and_secrets_only_in_listed_namespaces(render):
    """The release ran a sidecar, and could only allow the Secrets of all namespaces."""
    objects = render(monitors={"enabled": True, "selector": "release in (a, b)", "secretNamespaces": ["shop"]})
    (container,) = pod(objects)["spec"]["containers"]
    assert {"--kubernetes.read-objects", "--kubernetes.selector=release in (a, b)"} <= set(container["args"])
    readers = [one for one in objects if any("secrets" in rule.get("resources", []) for rule in one.get("rules", []))]
    assert [(one["kind"], one["metadata"]["namespace"]) for one in readers] == [("Role", "shop")]


def test_reused_values_without_the_newer_keys_keep_their_permissions_and_routes(render):
    added = dict.fromkeys(["namespaceSelector", "alertmanagerConfigs", "prometheus", "trustedNamespaces", "secretNamespaces", "tenants"])
    objects = render(monitors={"enabled": True, "credentials": True, **added})
    allowed = {(name, verb) for rule in of_kind(objects, "ClusterRole")[0]["rules"] for name in rule.get("resources", []) for verb in rule["verbs"]}
    assert {("secrets", "get"), ("secrets", "watch"), ("servicemonitors", "list")} <= allowed
    (kinds,) = [flag for flag in pod(objects)["spec"]["containers"][0]["args"] if flag.startswith("--kubernetes.kinds=")]
    assert "AlertmanagerConfig" not in kinds, "their routes would take alerts away from the root receiver"


def test_query_nodes_can_be_added_with_the_values_of_a_release_that_had_none(render):
    """`--reuse-values` omits the defaults of a newer chart, and the release failed on a nil pointer."""
    objects = render(web=None, queryNodes={"replicas": 2, "autoscaling": None, "resources": None})
    assert [one["spec"]["replicas"] for one in of_kind(objects, "StatefulSet")] == [3, 2]
    objects = render(queryNodes={"autoscaling": {"enabled": True, "minReplicas": None, "maxReplicas": None, "cpuPercent": None}})
    assert of_kind(objects, "HorizontalPodAutoscaler")[0]["spec"]["maxReplicas"] > 0


def test_probes_follow_an_external_url_in_the_extra_arguments(render):
    """The release probed the root, got 404, and had its pods killed."""
    for arguments, path in [([], "/prometheus/-/ready"), (["--web.route-prefix=/"], "/-/ready")]:
        container = pod(render(extraArgs=["--web.external-url=https://example.org/prometheus/", *arguments]))["spec"]["containers"][0]
        assert container["readinessProbe"]["httpGet"]["path"] == path


def test_probes_and_hooks_reach_a_node_with_tls_a_token_and_a_prefix(render, group, pharos, tmp_path):
    """The release had no such values. The test mounts the volumes and runs the commands as a kubelet would."""
    authority = Certificate(tmp_path, "ca")
    certificate = Certificate(tmp_path, "node", authority)
    files = {"tls.crt": certificate.file, "tls.key": certificate.key, "ca.crt": authority.file}
    secrets = {"web": {key: Path(file).read_text() for key, file in files.items()}, "operator": {"token": run(pharos, "auth", "token").stdout}}
    web = {"externalUrl": "https://example.org/pharos", "tls": {"existingSecret": "web", "serverName": "svc.example"}}
    objects = render(web=web, auth={"existingSecret": "operator", "required": True})
    node_pod, job_pod = pod(objects), of_kind(objects, "Job")[0]["spec"]["template"]
    container, root = node_pod["spec"]["containers"][0], mount(node_pod, secrets, tmp_path / "node")

    flags = [flag for flag in container["args"] if flag.startswith(("--web.", "--auth.")) and "shutdown-delay" not in flag]
    server = group.pharos(pharos, *(flag.replace("/etc/", root) for flag in flags))
    for probe in [container["readinessProbe"]["httpGet"], container["livenessProbe"]["httpGet"]]:
        address = f"{probe['scheme'].lower()}://127.0.0.1:{server.port}{probe['path']}"
        eventually(f"{address} responds", lambda: run("curl", "--fail", "--insecure", "--noproxy", "*", address).returncode == 0, 30)
    hooks = [(container["lifecycle"]["preStop"]["exec"]["command"][1:], root), (job_pod["spec"]["containers"][0]["args"], mount(job_pod, secrets, tmp_path / "job"))]
    for arguments, folder in hooks:
        output(pharos, *(re.sub(r"//\w+:9090", f"//127.0.0.1:{server.port}", word).replace("/etc/", folder) for word in arguments))
    config = next(one for one in of_kind(objects, "ConfigMap") if "prometheus.yml" in one["data"])["data"]["prometheus.yml"]
    assert all(line in config for line in ["metrics_path: /pharos/metrics", "scheme: https", "server_name: svc.example"])


def start_as_in_a_pod(objects, group, pharos, root, *more):
    """Starts a node with the chart's flags for access and its generated Secrets. Returns it and the text that replaces `/etc/`."""
    encoded = {one["metadata"]["name"]: one.get("data", {}) for one in of_kind(objects, "Secret")}
    secrets = {name: {key: base64.b64decode(value).decode() for key, value in data.items()} for name, data in encoded.items()}
    etc = mount(pod(objects), secrets, root)
    flags = [flag for flag in pod(objects)["spec"]["containers"][0]["args"] if flag.startswith(("--web.", "--auth.")) and "shutdown-delay" not in flag]
    return group.pharos(pharos, ONE_PARTITION, *(flag.replace("/etc/", etc) for flag in flags), *more), etc


def test_other_pods_reach_no_admin_route(render, group, pharos, tmp_path):
    """The release let them read a receiver's secret, delete all series and replace prometheus.yml."""
    # With the external URL, a node on loopback serves that name, as a pod serves any.
    features = [LIFECYCLE, "--web.enable-mimir-api", "--web.enable-pushgateway", "--web.external-url=http://pharos.example"]
    server = start_as_in_a_pod(render(), group, pharos, tmp_path / "node", *features)[0].ready()
    write(server, series("m", [now()]))
    document = "/api/v1/config/documents/alertmanager.yml"
    assert server.ask("PUT", f"{document}?expected=0", json.dumps(ALERTMANAGER).encode())[0] == 200
    forwarded = {"X-Forwarded-For": "192.0.2.1"}
    assert server.ask("GET", document, headers=forwarded)[0] == 401

    responses = {route: send(server, route, forwarded) for route in routes()}
    assert {route for route, (status, _) in responses.items() if status == 401} == ADMIN_ROUTES
    assert [route for route, (status, body) in responses.items() if status == 0 or b"hunter2" in body] == []
    assert total(server, "m") == 1
    assert [responses[f"POST /api/v1/{path}"][0] for path in ["write", "otlp/v1/metrics", "import"]] == [503, 503, 403]

    # A mode that only reports must not open what was closed.
    assert server.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", b"mode: report")[0] == 200
    other_token = {"Authorization": f"Bearer {run(pharos, 'auth', 'token').stdout.strip()}"}
    for headers in [forwarded, forwarded | other_token, {"Host": "pharos.example"}, {"X-Prometheus-Scrape-Timeout-Seconds": "10"}]:
        assert server.ask("GET", document, headers=headers)[0] == 401, headers
    assert b"hunter2" in server.ask("GET", document, headers=other_token)[1]


def test_values_open_the_receivers(render):
    def flags(**values):
        return [flag for flag in pod(render(**values))["spec"]["containers"][0]["args"] if flag.endswith("-receiver")]

    assert flags() == []
    assert flags(push={"remoteWrite": True}) == ["--web.enable-remote-write-receiver"]
    assert flags(push={"otlp": True}) == ["--web.enable-otlp-receiver"]


def test_hooks_and_holders_of_the_generated_token_reach_admin_routes(render, group, pharos, tmp_path):
    objects = render()
    (secret,) = [one for one in of_kind(objects, "Secret") if "token" in one.get("data", {})]
    assert secret["metadata"]["annotations"]["helm.sh/resource-policy"] == "keep"
    assert secret not in render(), "each installation has its own token"
    server, etc = start_as_in_a_pod(objects, group, pharos, tmp_path / "node")
    write(server.ready(), series("m", [now()]))

    hook = pod(objects)["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"]["command"][1:]
    output(pharos, *(word.replace("http://localhost:9090", url(server)).replace("/etc/", etc) for word in hook))
    headers = {"X-Forwarded-For": "192.0.2.1", "Authorization": f"Bearer {base64.b64decode(secret['data']['token']).decode()}"}
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=m", headers=headers)[0] == 204


def mount(template, secrets, root):
    """Writes the volumes with certificates and tokens below `root`, and returns the text that replaces `/etc/`."""
    volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
    for place in template["spec"]["containers"][0]["volumeMounts"]:
        if place["name"] not in ("web", "pharos-auth"):
            continue
        folder = root / place["mountPath"].removeprefix("/etc/")
        folder.mkdir(parents=True)
        for source in volumes[place["name"]]["projected"]["sources"]:
            for item in source.get("downwardAPI", {}).get("items", []):
                text = template["metadata"]["annotations"][item["fieldRef"]["fieldPath"].split("'")[1]]
                (folder / item["path"]).write_text(text.replace("/etc/", f"{root}/"))
            if "secret" in source:
                secret = secrets[source["secret"]["name"]]
                for item in source["secret"].get("items", [{"key": key, "path": key} for key in secret]):
                    (folder / item["path"]).write_text(secret[item["key"]])
    return f"{root}/"


def test_reads_are_recorded_only_on_request(render):
    for values, expected in [({}, False), ({"recordUsage": True}, True)]:
        assert ("--query.record-usage" in pod(render(**values))["spec"]["containers"][0]["args"]) == expected


def test_a_subchart_with_the_version_of_flux_has_valid_labels(render, tmp_path):
    parent = tmp_path / "parent"
    own = shutil.copytree(CHART, parent / "charts/pharos") / "Chart.yaml"
    own.write_text(re.sub(r"(?m)^version: .*", f"version: 1.0.0+{'a' * 49}.b", own.read_text()))
    dependency = {"name": "pharos", "version": "*", "condition": "pharos.enabled"}
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}))
    objects = render(parent, pharos={"enabled": True, "objectStore": {"url": "s3://bucket"}})
    assert {one["metadata"]["labels"]["helm.sh/chart"] for one in objects} == {f"pharos-1.0.0_{'a' * 49}"}
    assert pod(objects)["metadata"]["labels"]["helm.sh/chart"] == "pharos-1.0.0"


def test_the_platform_can_provide_the_user_and_the_service_account(render):
    assert pod(render())["spec"]["securityContext"]["runAsUser"] == 65532
    monitors = {"enabled": True, "secretNamespaces": ["shop"]}
    objects = render(podSecurityContext={"runAsNonRoot": True}, serviceAccount={"create": False, "name": "mine"}, monitors=monitors)
    for owner in of_kind(objects, "StatefulSet") + of_kind(objects, "Job"):
        assert set(owner["spec"]["template"]["spec"]["securityContext"]) == {"runAsNonRoot", "seccompProfile", "fsGroupChangePolicy"}
    assert not of_kind(objects, "ServiceAccount") and pod(objects)["spec"]["serviceAccountName"] == "mine"
    assert [subject["name"] for one in objects for subject in one.get("subjects", [])] == ["mine", "mine"]


def test_query_nodes_request_the_storage_of_their_cache(render):
    nodes = of_kind(render(queryNodes={"replicas": 1, "cacheGiB": 3}), "StatefulSet")[1]
    (container,) = nodes["spec"]["template"]["spec"]["containers"]
    assert "--storage.cache.size=3GiB" in container["args"] and container["resources"]["requests"]["ephemeral-storage"] == "4Gi"


def test_annotated_pods_are_left_to_the_monitors_of_an_adopted_prometheus(render):
    def jobs(**monitors):
        (config,) = of_kind(render(monitors={"enabled": True, **monitors}), "ConfigMap")
        return re.findall(r"job_name: (\w+)", config["data"]["prometheus.yml"])

    assert jobs(prometheus="stack/stack") == ["pharos"]
    assert jobs() == jobs(prometheus="stack/stack", annotatedPods=True) == ["pharos", "pods"]


def test_the_second_scrape_of_a_pod_can_be_kept(render):
    objects = render(monitors={"enabled": True, "scrapeTwice": True}, serviceMonitor={"enabled": True})
    assert 'replacement: "true"' not in of_kind(objects, "ConfigMap")[0]["data"]["prometheus.yml"]
    assert "relabelings" not in of_kind(objects, "ServiceMonitor")[0]["spec"]["endpoints"][0]
