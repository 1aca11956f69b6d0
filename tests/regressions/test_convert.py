"""`pharos convert`, and the configuration that the Prometheus Operator generates."""

import json

from mocks import Response, as_json, mock_fixture  # noqa: F401
from samples import ONE_PARTITION, output, run
from servers import eventually

GENERATED = """
global: {external_labels: {prometheus_replica: $(POD_NAME)}}
scrape_configs:
  - job_name: generated
    static_configs: [{targets: ['ADDRESS']}]
    relabel_configs:
      - {target_label: __tmp_current_shard, replacement: $(SHARD)}
      - {source_labels: [__tmp_current_shard], regex: 0|1, action: keep}
      - {source_labels: [__address__], target_label: __tmp_hash, modulus: 2, action: hashmod}
      - {source_labels: [__tmp_hash, __tmp_disable_sharding], regex: '$(SHARD);|.+;.+', action: keep}
"""


def one(kind, spec):
    return {"kind": kind, "metadata": {"namespace": "shop", "name": "web"}, "spec": spec}


def test_the_operators_own_configuration_keeps_its_targets(group, pharos, mock):
    server = group.pharos(pharos, ONE_PARTITION, config=GENERATED.replace("ADDRESS", mock().address)).ready()

    def data(path):
        return json.loads(server.ask("GET", f"/api/v1/{path}")[1])["data"]

    assert "prometheus_replica" not in data("status/config")["yaml"]
    eventually("the target is active", lambda: data("targets")["activeTargets"], 10)


def test_no_kind_is_skipped_without_a_message(pharos, tmp_path):
    objects = [one("ScrapeConfig", {"dnsSDConfigs": [{"names": ["web.invalid"]}]}), one("AlertmanagerConfig", {})]
    (tmp_path / "objects.json").write_text(json.dumps({"kind": "List", "items": objects}))
    (tmp_path / "prometheus.yml").write_text("scrape_config_files: [out/scrape_configs.yml]")

    done = run(pharos, "convert", tmp_path / "objects.json", f"--output={tmp_path}/out")
    assert done.returncode == 1 and "skipped: AlertmanagerConfig shop/web" in done.stderr
    assert "web.invalid" in (tmp_path / "out/scrape_configs.yml").read_text()
    output(pharos, "check", "config", tmp_path / "prometheus.yml")


def test_a_role_of_the_release_suffices_to_read_monitors_and_their_secrets(pharos, mock, tmp_path):
    monitor = one("ServiceMonitor", {"endpoints": [{"bearerTokenSecret": {"name": "login", "key": "token"}}]})
    secret = {"kind": "Secret", "metadata": {"namespace": "shop", "name": "login"}, "data": {"token": "c2VzYW1l"}}

    def respond(request):
        if request.path == "/apis/monitoring.coreos.com/v1/servicemonitors":
            page = {"items": [monitor]} if request.query.get("continue") else {"metadata": {"continue": "more"}}
            return as_json({"kind": "ServiceMonitorList", **page})
        if request.path == "/api/v1/namespaces/shop/secrets/login":
            return as_json(secret)
        return Response(403 if "v1alpha1" in request.path else 404)

    api = mock(respond)
    kubeconfig = {
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "users": [{"name": "u", "user": {"token": "t"}}],
        "clusters": [{"name": "c", "cluster": {"server": api.url}}],
    }
    (tmp_path / "kubeconfig").write_text(json.dumps(kubeconfig))
    output(pharos, "convert", f"--kubeconfig={tmp_path}/kubeconfig", "--selector=release=stack", f"--output={tmp_path}/out")
    assert "bearer_token: sesame" in (tmp_path / "out/scrape_configs.yml").read_text()
    assert api.requests[0].query["labelSelector"] == "release=stack"


def convert(pharos, folder, objects, *flags):
    (folder / "objects.json").write_text(json.dumps({"kind": "List", "items": objects}))
    (folder / "prometheus.yml").write_text("{scrape_config_files: [out/scrape_configs.yml], rule_files: [out/rules/*.yaml]}")
    done = run(pharos, "convert", folder / "objects.json", f"--output={folder}/out", *flags)
    output(pharos, "check", "config", folder / "prometheus.yml")
    return done, (folder / "out/scrape_configs.yml").read_text()


def test_no_object_overwrites_another(pharos, tmp_path):
    names = [{"name": "alerts"}] * 2 + [{"namespace": "a-b", "name": "c"}, {"namespace": "a", "name": "b-c"}, {"name": "x/y"}]
    groups = [{"groups": [{"name": f"g{at}", "rules": [{"alert": "A", "expr": "up"}]}]} for at in range(len(names))]
    rules = [{"kind": "PrometheusRule", "metadata": name, "spec": spec} for name, spec in zip(names, groups)]
    assert convert(pharos, tmp_path, rules + rules)[0].returncode == 0
    texts = [file.read_text() for file in (tmp_path / "out/rules").iterdir()]
    assert len(texts) == len(set(texts)) == len(names)

    done, _ = convert(pharos, tmp_path, [one("ServiceMonitor", {"endpoints": [{"port": port}]}) for port in "ab"])
    assert done.returncode == 1 and "ServiceMonitor shop/web: the input has another" in done.stderr


def test_a_monitor_without_a_namespace_does_not_discover_all(pharos, tmp_path):
    monitor = {**one("ServiceMonitor", {"endpoints": [{"prot": "a"}]}), "metadata": {"name": "web"}}
    done, _ = convert(pharos, tmp_path, [monitor])
    assert done.returncode == 1 and "--default-namespace" in done.stderr
    done, jobs = convert(pharos, tmp_path, [monitor], "--default-namespace=shop")
    assert done.returncode == 0 and "serviceMonitor/shop/web" in jobs and "prot is ignored" in done.stderr


def test_the_classes_and_limits_of_a_prometheus_object_apply(pharos, tmp_path):
    classes = [{"name": name, "default": name == "usual", "relabelings": [{"targetLabel": f"of_{name}"}]} for name in ["usual", "mutual"]]
    server = one("Prometheus", {"scrapeClasses": classes, "scrapeInterval": "7s", "enforcedSampleLimit": 9, "externalLabels": {"a": "b"}})
    objects = [
        server,
        one("ServiceMonitor", {"scrapeClass": "mutual", "endpoints": [{}]}),
        one("PodMonitor", {"podMetricsEndpoints": [{}]}),
    ]
    done, jobs = convert(pharos, tmp_path, objects)
    assert done.returncode == 0 and "externalLabels is not converted" in done.stderr
    assert [jobs.count(text) for text in ["of_usual", "of_mutual", "scrape_interval: 7s", "sample_limit: 9"]] == [1, 1, 2, 2]

    objects.append({**server, "metadata": {"namespace": "shop", "name": "other"}})
    assert "--prometheus" in convert(pharos, tmp_path, objects)[0].stderr
    assert convert(pharos, tmp_path, objects, "--prometheus=shop/web")[1] == jobs


def test_each_document_is_converted_or_named(pharos, tmp_path):
    def converted(text):
        (tmp_path / "input").write_text(text)
        done = run(pharos, "convert", tmp_path / "input", f"--output={tmp_path}/out")
        return done.returncode, (tmp_path / "out/scrape_configs.yml").read_text().count("- job_name:"), done.stderr

    first = json.dumps(one("ServiceMonitor", {"endpoints": [{}]}))
    second = first.replace("web", "other")
    for text in [f"[{first}, {second}]", *(first + between + second for between in ["\n", "\r---\r", "\n...\n", "\n--- # next\n"])]:
        assert converted(text) == (0, 2, ""), text
    failed_exports = [("", "the input is empty"), ("{kind: List, items: []}", "no monitor"), ("error: not logged in", "no monitor")]
    for text, reason in [*failed_exports, (f"{first}\n{second[:-1]}", "line 2,"), (f"{first}\n---\na: b\na: c", "line 4,")]:
        code, jobs, said = converted(text)
        assert (code, jobs) == (1, 2) and reason in said
    for other, expected, reason in [
        (second.replace("Monitor", "monitor"), 1, 'other: its kind "Servicemonitor" is unknown'),
        (second.replace("spec", "sepc"), 1, "shop/other: spec"),
        (json.dumps(one("PrometheusRule", {"group": [{"name": "g"}]})), 1, "spec.group"),
        ("groups: []", 1, "it has no kind"),
        (f"{{kind: Template, objects: [{second}]}}", 1, "oc process"),
        ("{apiVersion: apps/v1, kind: Deployment}", 0, "not converted: Deployment"),
    ]:
        code, jobs, said = converted(f"{first}\n---\n{other}")
        assert (code, jobs) == (expected, 1) and reason in said


def test_a_failed_export_of_one_kind_removes_no_file(pharos, tmp_path):
    def converted(**texts):
        for name, text in texts.items():
            (tmp_path / name).write_text(text)
        done = run(pharos, "convert", *(tmp_path / name for name in texts), f"--output={tmp_path}/out")
        jobs = (tmp_path / "out/scrape_configs.yml").read_text().count("- job_name:")
        return (done.returncode, jobs, len(list((tmp_path / "out/rules").iterdir()))), done.stderr

    monitors = json.dumps(one("ServiceMonitor", {"endpoints": [{}]}))
    rules = json.dumps(one("PrometheusRule", {"groups": []}))
    assert converted(monitors=monitors, rules=rules, again=rules, secrets=json.dumps(one("Secret", None)))[0] == (0, 1, 1)
    for text in ["{kind: List, items: []}", "error: not logged in", "{kind: Status, apiVersion: v1, metadata: {}, code: 401}"]:
        result, said = converted(monitors=monitors, rules=text)
        assert result == (1, 1, 1) and f"{tmp_path}/rules: " in said and "leave this file out" in said
    result, said = converted(monitors=monitors.replace("spec", "sepc"))
    assert result == (1, 1, 1) and "skipped: ServiceMonitor" in said and "left as it is" in said
    assert converted(monitors=monitors)[0] == (0, 1, 0)
