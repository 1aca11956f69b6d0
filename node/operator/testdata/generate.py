"""Prints a list of random objects that the operator's CRD schemas admit, and the Secrets that they refer to.

    python3 generate.py OPERATOR/example/prometheus-operator-crd 150 >generated.json

A third argument is the seed. All addresses are on loopback, but some discovery mechanisms and receivers have defaults.
"""

import functools
import json
import random
import re
import sys
from pathlib import Path
from typing import Any

import yaml

Json = Any
KINDS = ["ServiceMonitor", "PodMonitor", "Probe", "ScrapeConfig", "PrometheusRule", "AlertmanagerConfig"]
UUID = "11111111-2222-3333-4444-555555555555"
SECRET = {"word": UUID, "url": "https://127.0.0.2/a", "cert": "CERT", "key": "KEY"}
# The probability that a value is chosen to be wrong.
FAULTS = 0.01
LABELS = ["app", "app.kubernetes.io/name", "tier"]
# The values of fields whose schema does not say what they mean, by a pattern for their path. The first match counts.
VALUES = {
    r"(relabelings|relabelingConfigs)\.sourceLabels$": ["__address__", "namespace", "job", "__meta_kubernetes_pod_name", "absent"],
    r"\.targetLabel$": ["team", "job", "instance", "namespace", "__param_module", "a.b", "$1"],
    r"(relabelings|relabelingConfigs)\.regex$": [".*", "(.+)", "(.*):.*", "web.*", "__meta_kubernetes_pod_label_(.+)"],
    r"\.replacement$": ["$1", "x_${1}", "fixed", ""],
    r"\.(matchExpressions\.key|jobLabel|targetLabels|podTargetLabels)$": LABELS,
    r"\.matchExpressions\.operator$": ["In", "NotIn", "Exists", "DoesNotExist"],
    r"\.(matchExpressions\.values|matchLabels)$": ["web", "web", "front"],
    r"\.(matchNames|namespaces\.names)$": ["shop", "batch"],
    r"endpoints\.(port|targetPort)$": ["http", "http", "metrics", "http|metrics"],
    r"timeout$|groupWait$": ["5s", "10s", "20s"],
    r"(interval|[._]for|offset|retry|expire|ttl)$": ["15s", "30s", "1m", "1h30m"],
    r"bodySizeLimit$": ["10MB", "512KiB"],
    r"Factor$": ["1.5", "1100m", 2],
    r"\.(prober\.url|targets|static|smarthost|consulSDConfigs\.server)$": ["localhost:9115", "127.0.0.3:80"],
    r"(url|server|host|endpoint)$": ["https://127.0.0.4", "http://localhost:8080/c"],
    r"\.(ca|cert)File$": ["/run/cert"],
    r"file$": ["/run/key"],
    r"(path|files)$": ["/a.json", "/b/c.yml"],
    r"scalewaySDConfigs\.accessKey$": ["SCW" + "A" * 17],
    r"\.projectID$": [UUID],
    r"\.selectors\.field$": ["metadata.name=web"],
    r"\.selectors\.label$": ["app=web"],
    r"\.(matchers|sourceMatch|targetMatch)\.name$|\.(groupBy|equal)$": ["job", "team", "a.b", "größe"],
    r"\.expr$": ["up == 0", 'sum by (job) (rate(a{namespace="other"}[5m]))', "vector(1)", 1, "absent(b) or c offset 1h"],
    r"\.(annotations|title|text|message)$": ["{{ .Labels }}", 'two\n"lines"', "on"],
    r"\.partial_response_strategy$": ["warn"],
    r"\.(route\.receiver|receivers\.name|(mute|active)TimeIntervals(\.name)?)$": ["main"],
    r"\.startTime$": ["08:00"],
    r"\.endTime$": ["17:30", "24:00"],
    r"\.weekdays$": ["monday:friday", "Sunday"],
    r"\.months$": ["january:march", "5"],
    r"\.years$": ["2030", "2030:2031"],
    r"\.start$": [1, 2],
    r"\.end$": [5, -1],
    r"wechatConfigs\.messageType$": ["text", "markdown"],
    r"\.(from|to)$": ["a@example.org"],
    r"\.(matchers|sourceMatch|targetMatch)\.value$": ["web", 'a"b\\\\c', ""],
}
# Optional fields that would otherwise be too rare or too frequent for most objects to be valid.
CHANCES = {
    r"\.kubernetesSDConfigs$": 0.4,
    r"\.(basicAuth|authorization|oauth2|bearerToken\w+|proxy\w+|noProxy|scrapeClass|\w+File|topicARN|targetARN)$": 0.06,
    r"\.(apiServer|cert|keySecret|m..Version|modulus|selectors|monospace|updateMessage|matchers\.regex|Match\.regex)$": 0.06,
    r"(SDConfigs|receivers\.\w+Configs)$": 0.07,
    r"\.(groups|rules|receivers|route|prober|timeIntervals|targets|static|podMetricsEndpoints|credentials|receiver|.*Time|start|end)$": 0.98,
    r"\.(targetLabel|alert|phoneNumber|to|webhookConfigs\.url|routingKey|webhookURL|botToken|userKey|token)$": 0.95,
    r"\.(basicAuth\.\w+|slackConfigs\.apiURL|apiKey|apiSecret|corpID|responders\.name|actions\.url|tenantID|client(ID|Secret))$": 0.95,
    r"\.(staticConfig|ingress|staticConfigs|endpoints\.port|Endpoints\.port|spec\.muteTimeIntervals)$|webex.*(httpConfig|authorization)$": 0.7,
    r"\.record$": 0.1,
    r"\.kubernetesSDConfigs\.(tlsConfig|followRedirects|enableHTTP2)$": 0.06,
}


@functools.cache
def first_match(patterns: tuple[str, ...], path: str) -> str | None:
    return next((pattern for pattern in patterns if re.search(pattern, path, re.IGNORECASE)), None)


def by_path(table: dict[str, Json], path: str, default: Json) -> Json:
    pattern = first_match(tuple(table), path)
    return default if pattern is None else table[pattern]


def generate(schema: Json, path: str) -> Json:
    properties = schema.get("properties", {})
    if set(properties) == {"key", "name", "optional"}:
        key = by_path({r"\.(ca|cert)\.": "cert", r"keySecret$": "key", r"url(Secret)?$": "url"}, path, "word")
        return {"name": "gone" if random.random() < FAULTS else "values", "key": key}
    if set(properties) == {"secret", "configMap"}:
        name = random.choice(list(properties))
        return {name: generate(properties[name], f"{path}.{name}")}
    if properties:
        return generate_object(schema, path)
    if schema.get("type") == "object":
        return {name: generate(schema["additionalProperties"], path) for name in random.sample(LABELS, 1)}
    if schema.get("type") == "array":
        items = [generate(schema["items"], path) for _ in range(random.choice([1, 1, 2]))]
        return list({json.dumps(item.get("name", item) if isinstance(item, dict) else item): item for item in items}.values())
    return generate_scalar(schema, path)


def generate_object(schema: Json, path: str) -> Json:
    made: dict[str, Json] = {}
    for name, field in schema["properties"].items():
        if name == "routes" and random.random() < 0.4:
            made[name] = [generate_object(schema, path)]
        elif name != "routes" and (name in schema.get("required", []) or random.random() < by_path(CHANCES, f"{path}.{name}", 0.25)):
            made[name] = generate(field, f"{path}.{name}")
        elif "default" in field:
            made[name] = field["default"]
    # Most of the time, respect the rules between fields that the schemas do not express.
    if random.random() < 0.9:
        if "operator" in made:
            made["values"] = ["web", "api"] if made["operator"].endswith("In") else []
        if made.get("action", "").lower() in ("labeldrop", "labelkeep", "keepequal", "dropequal", "lowercase", "uppercase"):
            kept = ["action", "regex"] if made["action"].lower().startswith("label") else ["action", "sourceLabels", "targetLabel"]
            made = {name: made[name] for name in kept if name in made}
        # If several labels are mapped to one name, Prometheus keeps any of their values.
        if made.get("action", "").lower() == "labelmap":
            made.update(regex="__meta_kubernetes_pod_label_(.+)", replacement=made.get("replacement", "$1").replace("fixed", "$1"))
        if made.get("action", "").lower() == "hashmod":
            made["modulus"] = 4
        if "proxyUrl" in schema["properties"] and ("noProxy" in made or "proxyConnectHeader" in made):
            made["proxyUrl"] = "http://127.0.0.5:3128"
        if "record" in made:
            made = {name: made[name] for name in ("record", "expr", "labels") if name in made}
        if path.endswith("tlsConfig") and ("cert" in made or "keySecret" in made):
            made.update({name: generate(schema["properties"][name], f"{path}.{name}") for name in ("cert", "keySecret")})
    return made


def generate_scalar(schema: Json, path: str) -> Json:
    if "enum" in schema:
        return random.choice(schema["enum"])
    if schema.get("type") == "boolean":
        return random.random() < 0.5
    if schema.get("type") == "integer":
        numbers = [number for number in (0, 1, 100, 8080, 8080) if number >= schema.get("minimum", 0)]
        return random.choice([value for value in by_path(VALUES, path, []) if isinstance(value, int)] or numbers)
    values = ["(", "a b", "{{", "0"] + [""] * ("minLength" not in schema) if random.random() < FAULTS else []
    for choices in (values, by_path(VALUES, path, ["alpha", "beta", "gamma"]) + [8080] * path.endswith("targetPort")):
        if choices := [value for value in choices if re.search(schema.get("pattern", "").replace("(?i)", ""), str(value), re.IGNORECASE)]:
            return random.choice(choices)
    raise ValueError(f"no value fits {path}")


def main() -> None:
    # PyYAML has no type for the plain scalar `=`.
    yaml.CSafeLoader.add_constructor("tag:yaml.org,2002:value", lambda _, node: node.value)
    folder, count, seed = [*sys.argv[1:], "1"][:3]
    random.seed(int(seed))
    crds = [yaml.load(Path(folder, f"monitoring.coreos.com_{kind.lower()}s.yaml").read_text(), yaml.CSafeLoader) for kind in KINDS]
    objects = []
    for metadata in ({"namespace": namespace, "name": "values"} for namespace in ("shop", "routing")):
        objects += [{"kind": "Secret", "metadata": metadata, "stringData": SECRET}, {"kind": "ConfigMap", "metadata": metadata, "data": SECRET}]
    for number in range(int(count)):
        schema = crds[number % len(KINDS)]["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
        # No alert has the namespace of the receivers, so a server that runs all objects notifies nobody.
        kind = KINDS[number % len(KINDS)]
        metadata = {"namespace": "routing" if kind == "AlertmanagerConfig" else "shop", "name": f"n{number}"}
        objects.append({"kind": kind, "metadata": metadata, "spec": generate(schema, ".spec")})
    print('{"kind": "List", "items": [', ",\n".join(map(json.dumps, objects)), "]}", sep="\n")


main()
