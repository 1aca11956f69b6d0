#!/usr/bin/env python3
"""Compares Pharos with the Prometheus Operator, on kube-prometheus and on objects that are generated from the CRD schemas.

A real API server validates and holds the objects. Pharos adopts the `Prometheus` object of kube-prometheus, and then one
that enforces settings. Its verdicts, targets, jobs, rules and receivers must be those that `renew` gets from the code
of the operator, Prometheus and Alertmanager. The server gets no discovery mechanism but that of this cluster, so
`pharos convert` translates the complete `ScrapeConfig` objects.

Needs root, `ip`, PyYAML and the programs of `make peers`. It runs in its own network namespace, which has only loopback.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/compat"))

from control_plane import OPERATOR_GROUP, OPERATOR_KINDS, ControlPlane, Object, control_plane, operator_object, path_of, plural  # noqa: E402
from servers import Server, Servers, eventually, servers  # noqa: E402
from workloads import add_node, add_pod, add_service, core  # noqa: E402

TESTDATA = ROOT / "node/operator/testdata"
# A value from a Secret is printed as it is, as a placeholder or as the name of a file.
FROM_SECRET = re.compile("CERT|KEY|-----BEGIN|11111111-|https://secret.invalid/|/etc/alertmanager/certs/")
# The settings and the URL parameters whose values Pharos masks.
MASKED_SETTING = re.compile(r"\.(params\.(?!module\.|target\.)|endpoint_params\.)")
MASKED_PARAMETER = re.compile(r"(?<=[?&])(?!(?:module|target)=(?:(?!%40|%3F)[^&])*(?:&|$))([^=&]*=)[^&]+")
UNORDERED = (".group_by", ".equal", "matchers", ".filters", ".intervals")
STEP = {"sourceLabels": ["job"], "targetLabel": "of_class"}
ENFORCING = {
    **{f"{kind}{part}Selector": {} for kind in ["serviceMonitor", "podMonitor", "probe", "scrapeConfig", "rule"] for part in ["", "Namespace"]},
    "scrapeInterval": "1m",
    "scrapeTimeout": "15s",
    "sampleLimit": 50,
    "labelLimit": 9000,
    "enforcedSampleLimit": 500,
    "enforcedTargetLimit": 50,
    "enforcedLabelLimit": 60,
    "enforcedBodySizeLimit": "1MB",
    "enforcedNamespaceLabel": "owner",
    "excludedFromEnforcement": [{"resource": "podmonitors", "namespace": "shop"}],
    "ignoreNamespaceSelectors": True,
    "overrideHonorLabels": True,
    "overrideHonorTimestamps": True,
    "podTargetLabels": ["tier"],
    "scrapeClasses": [
        {"name": "alpha", "default": True, "relabelings": [STEP], "metricRelabelings": [STEP], "attachMetadata": {"node": True}},
        {"name": "beta", "tlsConfig": {"caFile": "/run/cert", "serverName": "of-class"}, "fallbackScrapeProtocol": "PrometheusText0.0.4"},
    ],
}
# The differences that the manual lists, by a pattern for their description.
DELIBERATE = {
    r'Pharos: accepted; operator: .*("gone"|can only be used with bot tokens)': "depend on a Secret",
    r'Pharos: accepted; operator: .*basic auth \w+: unable to get secret ""|operator: .*credentials are required': "lack credentials",
    r"Pharos: accepted; operator: (empty duration|missing name in mute|root route must)": "have an empty field",
    r"Pharos: accepted; operator: (targets.ingress.relabelConfigs|.. is not a valid label|.*invalid '\w*(href|url)')": "have a harmless fault",
    r"Pharos: accepted; operator: .*RocketchatAttachmentAction": "break the operator's configuration",
    r"convert verdict: Pharos: spec: (invalid project ID|at most one of).*operator: accepted": "have an invalid discovery mechanism",
    r"verdict: Pharos: spec: no global .*operator: accepted": "have an invalid receiver and no route",
    r"targets: .*a%20b": "have an address with a space",
    r"problems: .*(cannot be sent|invalid server_name)": "have an invalid header or server name",
    r"\.owner: Pharos: shop; operator: None|^ScrapeConfig .*honor_timestamps: Pharos: false": "get what is enforced",
    r"\.(azure_sd_configs\..*|sound|short|use_fips_sts_endpoint): .* operator: None|\.availability: ": "have a field that the operator loses",
    r"jobs: .0.scrape_interval: Pharos: 30s; operator: None": "name the default interval",
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("renew", help="the program of node/operator/testdata/renew.go")
    parser.add_argument("definitions", type=Path, help="the operator's folder example/prometheus-operator-crd")
    parser.add_argument("manifests", type=Path, help="the folder manifests of kube-prometheus")
    parser.add_argument("--count", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    isolate()
    flags = ["--disable-admission-plugins=ServiceAccount", "--allow-privileged"]
    with servers() as group, control_plane(group.folder, *flags, address="10.0.0.1", kinds=[]) as api:
        install(api, arguments.definitions, arguments.manifests)
        add_workloads(api)
        command = [sys.executable, str(TESTDATA / "generate.py"), arguments.definitions, str(arguments.count * 5 // 4), str(arguments.seed)]
        sources, complete = add_generated(api, json.loads(subprocess.check_output(command))["items"], arguments.count)
        api.apply(operator_object("Prometheus", "monitoring", "enforcing", ENFORCING))
        differences = report("pharos convert", compare_conversion(group, arguments, sources + complete))
        for name in ["k8s", "enforcing"]:
            differences += report(f"the Prometheus object {name}", compare_server(group, api, arguments, sources, name))
    sys.exit(f"{differences} differences are not deliberate" if differences else 0)


def isolate() -> None:
    """Starts this script again with its own network and its own `/run`, and with loopback as the name server."""
    if "PHAROS_ISOLATED" not in os.environ:
        setup = "ip link set lo up; ip address add 10.0.0.1/24 dev lo; mount --bind /dev/null /etc/resolv.conf; mount -t tmpfs none /run"
        command = ["unshare", "--net", "--mount", "sh", "-ec", f'{setup}; exec "$@"', "sh", sys.executable, "-B", *sys.argv]
        os.execvpe("unshare", command, {"PATH": os.environ["PATH"], "PHAROS_ISOLATED": "1"})


def read_objects(files: Iterable[Path]) -> Iterator[Object]:
    # PyYAML has no type for the plain scalar `=`.
    yaml.CSafeLoader.add_constructor("tag:yaml.org,2002:value", lambda _, node: node.value)
    for file in sorted(files):
        item = yaml.load(file.read_text(), yaml.CSafeLoader)
        yield from item.get("items", [item])


def install(api: ControlPlane, definitions: Path, manifests: Path) -> None:
    api.apply(*read_objects(definitions.glob("*.yaml")))
    for kind, version in {**OPERATOR_KINDS, "Alertmanager": "v1"}.items():
        api.wait_for(f"/apis/{OPERATOR_GROUP}/{version}/{plural(kind)}")
    api.apply(*(core("Namespace", "", name) for name in ["monitoring", "shop", "batch", "routing"]))
    # Nothing would serve the APIService.
    api.apply(*(item for item in read_objects(manifests.glob("*.yaml")) if item["kind"] != "APIService"))
    account = Path("/run/secrets/kubernetes.io/serviceaccount")
    account.mkdir(parents=True)
    (account / "token").write_text(api.token)
    for source, copy in [(api.authority.certificate, account / "ca.crt"), (api.certificate, Path("/run/cert")), (api.key, Path("/run/key"))]:
        shutil.copy(source, copy)


def add_workloads(api: ControlPlane) -> None:
    addresses = (f"10.0.0.{number}" for number in range(2, 255))

    def add(namespace: str, name: str, labels: Object, ports: dict[str, int], *phases: str) -> None:
        backends = {f"{name}-{phase.lower()}": next(addresses) for phase in ["Running", *phases]}
        for (pod, address), phase in zip(backends.items(), ["Running", *phases], strict=True):
            add_pod(api, namespace, pod, labels, address, ports, phase)
        add_service(api, namespace, name, labels, ports, backends)

    nodes = {name: next(addresses) for name in ["first", "second"]}
    for name, address in nodes.items():
        add_node(api, name, address)
    of_kubelet = {"k8s-app": "kubelet", "app.kubernetes.io/name": "kubelet", "app.kubernetes.io/managed-by": "prometheus-operator"}
    add_service(api, "kube-system", "kubelet", of_kubelet, {"https-metrics": 10250, "http-metrics": 10255, "cadvisor": 4194}, nodes, "Node")
    add("kube-system", "kube-dns", {"k8s-app": "kube-dns"}, {"metrics": 9153})
    for name in ["kube-scheduler", "kube-controller-manager"]:
        add("kube-system", name, {"app.kubernetes.io/name": name}, {"https-metrics": 10259})
    for service in api.get("/api/v1/namespaces/monitoring/services")["items"]:
        ports = {port["name"]: port["port"] for port in service["spec"]["ports"]}
        add("monitoring", service["metadata"]["name"], service["metadata"]["labels"], ports)
    rules = [{"host": "localhost", "http": {"paths": [{"path": "/a", "pathType": "Exact", "backend": {"resource": {"kind": "A", "name": "a"}}}]}}]
    for namespace, name, labels, phases in [
        ("shop", "web", {"app": "web", "app.kubernetes.io/name": "web", "tier": "front"}, ["Failed"]),
        ("shop", "bare", {}, []),
        ("batch", "api", {"app": "api", "tier": "web"}, []),
    ]:
        add(namespace, name, labels, {"http": 8080, "metrics": 100}, *phases)
        api.apply(core("Ingress", namespace, name, labels, "networking.k8s.io/v1", spec={"rules": rules}))


def add_generated(api: ControlPlane, items: list[Object], count: int) -> tuple[list[Object], list[Object]]:
    """Creates the first `count` objects that the API server admits. Returns the Secrets and ConfigMaps, and the complete `ScrapeConfig` objects."""
    sources, complete = [item for item in items if "spec" not in item], []
    pems = {"cert": api.certificate.read_text(), "key": api.key.read_text()}
    for source in sources:
        field = "data" if "data" in source else "stringData"
        api.apply({**source, "apiVersion": "v1", field: source[field] | pems})
    for item in (operator_object(item["kind"], **item["metadata"], spec=item["spec"]) for item in items if "spec" in item):
        is_trial = item["kind"] == "ScrapeConfig"
        status, response = api.ask("POST", path_of(item).rpartition("/")[0] + "?dryRun=All" * is_trial, item)
        # The generator does not know the rules that the schemas express in CEL.
        assert status in (201, 422), response
        if is_trial and status == 201:
            complete.append(json.loads(response))
            api.apply({**item, "spec": {key: value for key, value in item["spec"].items() if not key.endswith("SDConfigs") or is_local(key, value)}})
        count -= status == 201
        if count == 0:
            break
    return sources, complete


def is_local(mechanism: str, sections: list[Object]) -> bool:
    return mechanism == "kubernetesSDConfigs" and not any("apiServer" in section for section in sections)


def ask_operator(group: Servers, renew: str, items: list[Object], *kubeconfig: Path) -> list[Object]:
    """Also leaves the objects in `objects.json`."""
    (group.folder / "objects.json").write_text(json.dumps({"kind": "List", "items": items}))
    return [json.loads(line) for line in subprocess.check_output([renew, group.folder / "objects.json", *kubeconfig]).splitlines()]


# An object, what was compared, and the description of the difference, which is empty if there is none.
Comparison = tuple[str, str, str]


def compare_conversion(group: Servers, arguments: argparse.Namespace, items: list[Object]) -> Iterator[Comparison]:
    results = ask_operator(group, arguments.renew, items)
    command = [arguments.pharos, "convert", group.folder / "objects.json", f"--output={group.folder}/converted"]
    problems = dict(re.findall(r"(ScrapeConfig \S+): (.*)", subprocess.run(command, capture_output=True, text=True).stderr))
    jobs = {job["job_name"]: job for job in load((group.folder / "converted/scrape_configs.yml").read_text())["scrape_configs"]}
    for result in results:
        name = result["object"]
        yield name, "convert verdict", verdict(problems.get(name, ""), result)
        if name not in problems and not refusal(result):
            yield name, "jobs", difference([jobs[job["job_name"]] for job in result["jobs"]], result["jobs"])


def compare_server(group: Servers, api: ControlPlane, arguments: argparse.Namespace, sources: list[Object], adopted: str) -> Iterator[Comparison]:
    items = [item for kind, version in OPERATOR_KINDS.items() for item in api.get(f"/apis/{OPERATOR_GROUP}/{version}/{plural(kind)}")["items"]]
    items = [item for item in items if item["kind"] != "Prometheus" or item["metadata"]["name"] == adopted]
    results = ask_operator(group, arguments.renew, sources + items, api.kubeconfig)
    (group.folder / "alertmanager.yml").write_text("{route: {receiver: root}, receivers: [{name: root}]}")
    flags = [f"--kubernetes.{flag}" for flag in ["read-objects", f"kubeconfig={api.kubeconfig}", f"prometheus=monitoring/{adopted}", "trusted-namespaces=*"]]
    server = group.pharos(arguments.pharos, "--cluster.partitions=1", f"--alertmanager.config.file={group.folder}/alertmanager.yml", *flags).ready()
    states, targets = settled(server, len(items))
    rules: dict[str, list[str]] = defaultdict(list)
    for one in server.data("/api/v1/rules")["groups"]:
        rules[one["file"].partition("/")[2]] += [f"{one['name']}: {rule['name']}: {rule['query']}" for rule in one["rules"]]
    routing = load(json.loads(server.ask("GET", "/api/v2/status")[1])["config"]["original"])
    inhibitions = [dict(leaves(rule, "")) for rule in routing["inhibit_rules"]]
    for result in results:
        name, state = result["object"], states[result["object"]]
        kind, path = name.split()
        yield name, "verdict", verdict(state["reason"], result)
        if state["reason"] or refusal(result):
            continue
        # The enforcing object has `ignoreNamespaceSelectors`.
        if problems := state["problems"] + [field for field in state["ignoredFields"] if not field.endswith(".namespaceSelector")]:
            yield name, "problems", str(problems)
        elif kind == "PrometheusRule":
            yield name, "rules", difference(sorted(rules[path]), sorted(result.get("rules", [])))
        elif kind == "AlertmanagerConfig":
            expected = load(result["printed"])
            lost = [rule for rule in expected.get("inhibit_rules", []) if dict(leaves(rule, "")) not in inhibitions]
            yield name, "routing", difference([routing_of(routing, path)], [routing_of(expected, path), *lost])
        else:
            ours = {line for job in state["jobs"] for line in targets[job["name"]]}
            theirs = set(map(target_line, result.get("targets", [])))
            yield name, "targets", target_difference(ours, theirs)
            yield from [(name, "single targets", "")] * len(ours & theirs)
            jobs = [load(server.data("/api/v1/scrape_pools/config", scrapePool=job["name"])["yaml"]) for job in state["jobs"]]
            yield name, "settings", difference([*map(settings_of, jobs)], [*map(settings_of, load(result["printed"]).get("scrape_configs", []))])
    server.kill()


def settled(server: Server, count: int) -> tuple[dict[str, Object], dict[str, set[str]]]:
    """Returns the states of the objects and the targets of each job, once neither has changed for ten seconds."""
    eventually("all objects are listed", lambda: len(server.data("/api/v1/status/kubernetes")["objects"]) == count)
    last = None
    while True:
        states = {f"{one['kind']} {one['namespace']}/{one['name']}": one for one in server.data("/api/v1/status/kubernetes")["objects"]}
        targets = defaultdict(set)
        for target in server.data("/api/v1/targets", state="active")["activeTargets"]:
            targets[target["scrapePool"]].add(target_line(target))
        if last == (states, targets):
            return states, targets
        last = states, targets
        time.sleep(10)


def load(text: str) -> Any:
    """Leaves all scalars as text, because PyYAML would take `17:30` for a number."""
    return yaml.load(text, yaml.CBaseLoader)


def target_line(target: Object) -> str:
    return json.dumps([target["scrapePool"], MASKED_PARAMETER.sub(r"\1xxxxx", target["scrapeUrl"]), target["labels"]], sort_keys=True)


def target_difference(ours: set[str], theirs: set[str]) -> str:
    """Names the URLs that only one side has, or else the labels that differ."""
    only = [[json.loads(line) for line in sorted(lines)] for lines in (ours - theirs, theirs - ours)]
    urls = [{url for _, url, _ in targets} for targets in only]
    if urls[0] != urls[1]:
        return "\n".join([*(f"only Pharos has {url}" for url in urls[0] - urls[1]), *(f"Pharos lacks {url}" for url in urls[1] - urls[0])])
    return difference(*only)


def settings_of(job: Object) -> Object:
    """Leaves out what the comparison of targets covers."""
    return {key: value for key, value in job.items() if key not in ("relabel_configs", "kubernetes_sd_configs")}


def routing_of(config: Object, path: str) -> Object:
    """Returns the parts of an Alertmanager configuration that have the name of the object."""
    intervals = config.get("time_intervals", []) + config.get("mute_time_intervals", [])
    parts = {"routes": config["route"].get("routes", []), "receivers": config["receivers"], "intervals": intervals}
    own = {key: [part for part in items if part.get("name", part.get("receiver")).startswith(f"{path}/")] for key, items in parts.items()}
    return own if own["routes"] else {}


def refusal(result: Object) -> str:
    return str(result.get("rejected") or result.get("unloadable", ""))


def verdict(reason: str, result: Object) -> str:
    return "" if bool(reason) == bool(refusal(result)) else f"Pharos: {reason or 'accepted'}; operator: {refusal(result) or 'accepted'}".replace("\n", "")


def difference(ours: object, theirs: object) -> str:
    ours, theirs = dict(leaves(ours, "")), dict(leaves(theirs, ""))
    paths = [path for path in sorted({*ours, *theirs}) if ours.get(path) != theirs.get(path)]
    return "\n".join(f"{path}: Pharos: {ours.get(path)}; operator: {theirs.get(path)}" for path in paths)


def leaves(value: object, path: str) -> Iterator[tuple[str, str]]:
    """Yields the scalars with their paths, in a form that does not depend on who has printed them."""
    if isinstance(value, dict | list):
        value = sorted(value, key=lambda item: json.dumps(item, sort_keys=True)) if path.endswith(UNORDERED) else value
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves(item, f"{path}.{key}")
    elif value not in (None, "null", "") and (path.rpartition(".")[2], value) not in (("action", "replace"), ("modulus", "0")):
        text = json.dumps(value) if isinstance(value, bool) else str(value)
        with suppress(ValueError):
            text = str(float(text))
        yield (path.removesuffix("_file"), "<secret>") if FROM_SECRET.match(text) or MASKED_SETTING.search(path) else (path, text)


def report(title: str, comparisons: Iterable[Comparison]) -> int:
    """Prints the differences and the counts, and returns the number of differences that are not deliberate."""
    print(f"With {title}:")
    counts: dict[str, Counter[str]] = defaultdict(Counter)
    for name, aspect, text in comparisons:
        lines = [f"{name}: {aspect}: {line}" for line in text.splitlines()]
        reasons = [next((reason for pattern, reason in DELIBERATE.items() if re.search(pattern, line)), "") for line in lines]
        print(*(f"  {line}\n" for line, reason in zip(lines, reasons, strict=True) if not reason), sep="", end="")
        origin = " of kube-prometheus" if " monitoring/" in name else ""
        counts[f"{name.split()[0]}{origin}, {aspect}"][min(reasons, default="equal") or "DIFFERENT"] += 1
    for row, outcomes in sorted(counts.items()):
        print(f"  {row}:", ", ".join(f"{count} {outcome}" for outcome, count in outcomes.most_common()), flush=True)
    return sum(outcomes["DIFFERENT"] for outcomes in counts.values())


if __name__ == "__main__":
    main()
