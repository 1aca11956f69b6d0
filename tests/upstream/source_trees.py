"""Reads what a source tree of Prometheus or Alertmanager offers. It runs nothing from the tree.

A pattern that finds nothing is an error, because upstream has then moved or rewritten the file.
"""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import config_reference
from config_reference import Keys


@dataclass(frozen=True)
class Offer:
    flags: set[str]
    feature_flags: set[str]
    keys: Keys
    template_functions: set[str]
    # Each route is a method and a path, such as `GET /api/v1/label/:name/values`.
    routes: set[str]


def read_prometheus(tree: Path) -> Offer:
    page = tree / "docs/command-line/prometheus.md"
    main = tree / "cmd/prometheus/main.go"
    web = tree / "web/web.go"

    # The page lacks the hidden flags and features, and the source lacks the flags that libraries add.
    flags = find(page, r'(?m)^\| <code class="text-nowrap">--([\w.-]+)') | find(main, r'Flag\((?:a, )?"([\w.-]+)"')
    feature_flags = find(main, r'"([\w-]+)"(?=:|, ")', within=r"(?s)\) setFeatureListOptions\(.*?\n}")
    pages = find(web, r'"(/[\w-]+)"', within=r"(?s)var newUIReactRouter\w*Paths = .*?}")

    return Offer(
        flags=flags,
        feature_flags=feature_flags,
        keys=config_reference.parse((tree / "docs/configuration/configuration.md").read_text()),
        template_functions=set(read_capabilities(tree)["templating_functions"]),
        routes=go_routes(tree / "web/api/v1/api.go", "/api/v1") | go_routes(web) | {f"GET {path}" for path in pages},
    )


def read_capabilities(tree: Path) -> dict[str, dict[str, bool]]:
    """Returns what `/api/v1/features` of Prometheus reports by default. That includes every PromQL function and operator."""
    return dict(json.loads((tree / "cmd/prometheus/testdata/features.json").read_text()))


def read_alertmanager(tree: Path) -> Offer:
    procedures = {f"POST /api{path}" for file in tree.glob("api/**/*.connect.go") for path in find(file, r'Procedure += "(/.+)"')}
    routes = go_routes(tree / "httpserver/httpserver.go") | go_routes(tree / "ui/web.go")

    return Offer(
        flags=find(tree / "cmd/alertmanager/main.go", r'kingpin\.Flag\("([\w.-]+)"'),
        feature_flags=find(tree / "featurecontrol/featurecontrol.go", r'(?m)^\tFeature\w+ += "(.+)"'),
        keys=config_reference.parse((tree / "docs/configuration.md").read_text()),
        template_functions=find(tree / "template/template.go", r'(?m)^\t"(\w+)":', within=r"(?s)var DefaultFuncs = .*?\n}"),
        routes=routes | procedures | openapi_routes(tree / "api/v2/openapi.yaml", "/api/v2"),
    )


def go_routes(file: Path, prefix: str = "") -> set[str]:
    calls = find(file, r'\b(?:r|router)\.((?:Get|Head|Post|Put|Del|Options)\("/[^"]*)"')
    routes = (call.split('("') for call in calls)
    return {f"{'DELETE' if method == 'Del' else method.upper()} {prefix}{path}" for method, path in routes}


def openapi_routes(file: Path, prefix: str) -> set[str]:
    routes = set()
    for entry in find(file, r"(?m)^  (/\S+:\n(?:    .*\n|\n)+)"):
        path = entry.partition(":\n")[0]
        methods = re.findall(r"(?m)^    (get|head|post|put|patch|delete):", entry)
        routes |= {f"{method.upper()} {prefix}{path}" for method in methods}
    return routes


def find(file: Path, pattern: str, within: str = r"(?s).+") -> set[str]:
    """Returns the matches of `pattern` in those parts of the file that match `within`."""
    found = {name for part in re.findall(within, file.read_text()) for name in re.findall(pattern, part)}
    if not found:
        raise SystemExit(f"{file} has no match for {pattern}. Adapt {Path(__file__).name} to this release.")
    return found
