"""Renders the Helm chart in the directory that `PHAROS_CHART` names, by default the one in this repository."""

import base64
import json
import os
import shutil
import subprocess
from pathlib import Path

import pytest

CHART = Path(os.environ.get("PHAROS_CHART") or Path(__file__).parents[2] / "deploy/helm/pharos").resolve()
ALERTMANAGER = {"route": {"receiver": "r"}, "receivers": [{"name": "r", "pagerduty_configs": [{"routing_key": "hunter2"}]}]}
# The standard library cannot read YAML, so a second chart converts the manifests to JSON.
TO_JSON = '{{ range splitList "\\n---\\n" .Values.text }}\n---\n{{ fromYaml . | toJson }}\n{{ end }}'


@pytest.fixture
def render(tmp_path):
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

    def objects(**values):
        text = template(CHART, {"objectStore": {"url": "s3://bucket/prefix"}, **values})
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
