"""Asks a Pharos binary which of upstream's names it lacks.

Each probe also tries an invented name, and trusts the binary's answers only if that one is refused. Keys and template functions
go to `pharos check`, so no node ever runs with them.
"""

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import batched
from pathlib import Path

from config_reference import ANY_KEY, Keys
from servers import Server

INVENTED = "invented_by_the_comparison"
# This keeps a command line below the limit of the system.
FILES_PER_CHECK = 1000

# A path of keys. `[]` stands for the item of a list.
type KeyPath = tuple[str, ...]


@dataclass(frozen=True)
class Binary:
    path: Path
    # The working directory, which holds the files that are checked.
    folder: Path

    def output(self, *arguments: str) -> str:
        command = [str(self.path), *arguments]
        return subprocess.run(command, cwd=self.folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=120).stdout

    def write(self, name: str, document: object) -> str:
        (self.folder / name).write_text(json.dumps(document))
        return name


def refused(names: set[str], is_refused: Callable[[str], bool]) -> set[str]:
    if not is_refused(INVENTED):
        raise SystemExit(f"{is_refused.__qualname__} does not notice an invented name, so it cannot be trusted.")
    return set(filter(is_refused, names))


def missing_feature_flags(binary: Binary, command: str, names: set[str]) -> set[str]:
    def is_refused(name: str) -> bool:
        # The error names the first feature that is refused. The missing file stops a binary that refuses none.
        output = binary.output(command, "--config.file=missing.yml", f"--enable-feature={name},{INVENTED}_too")
        return f"unknown feature {INVENTED}_too" not in output

    if f"unknown feature {INVENTED}" not in binary.output(command, "--config.file=missing.yml", f"--enable-feature={INVENTED}"):
        raise SystemExit(f"pharos {command} does not refuse an unknown feature flag, which the comparison relies on.")
    return refused(names, is_refused)


def missing_flags(binary: Binary, command: str, names: set[str]) -> set[str]:
    """Call `missing_feature_flags` first. It proves that an invented feature keeps a node from starting."""

    def is_refused(name: str) -> bool:
        output = binary.output(command, f"--enable-feature={INVENTED}", f"--{name}")
        if "a value is required" in output:
            output = binary.output(command, f"--enable-feature={INVENTED}", f"--{name}=1")
        # The parser knows some flags only to explain why they are refused.
        return re.search("unexpected argument|agent mode|is not supported", output) is not None

    return refused(names, is_refused)


def missing_rule_template_functions(binary: Binary, names: set[str]) -> set[str]:
    def is_refused(name: str) -> bool:
        rule = {"alert": "A", "expr": "up", "annotations": {"text": f"{{{{ {name} }}}}"}}
        file = binary.write("rules.yml", {"groups": [{"name": "group", "rules": [rule]}]})
        return "SUCCESS" not in binary.output("check", "rules", file)

    return refused(names, is_refused)


def missing_notification_template_functions(binary: Binary, names: set[str]) -> set[str]:
    file = binary.write("templates.yml", {"route": {"receiver": "none"}, "receivers": [{"name": "none"}], "templates": ["probe.tmpl"]})

    def is_refused(name: str) -> bool:
        (binary.folder / "probe.tmpl").write_text(f"{{{{ {name} }}}}")
        return "not defined" in binary.output("check", "alertmanager", file)

    return refused(names, is_refused)


def missing_keys(binary: Binary, check: list[str], keys: Keys) -> Iterator[tuple[str, str]]:
    """Yields `key` and the path of each key that is refused, and `unchecked section` and the path of each that takes any key."""
    sections: dict[KeyPath, Keys] = {(): keys}
    while sections:
        # A section is a mapping or a list of mappings. The invented key is refused only in the right shape.
        shapes = {path: [path, (*path, "[]")] for path in sections}
        strict = unknown_keys(binary, check, [(*shape, INVENTED) for both in shapes.values() for shape in both])

        children: dict[KeyPath, Keys] = {}
        for path, section in sections.items():
            shape = path if ANY_KEY in section else next((shape for shape in shapes[path] if (*shape, INVENTED) in strict), None)
            if shape is None:
                yield "unchecked section", dotted(path)
            else:
                children |= {(*shape, key): below for key, below in section.items()}

        unknown = unknown_keys(binary, check, list(children))
        yield from (("key", dotted(path)) for path in unknown)
        sections = {path: below for path, below in children.items() if below and path not in unknown}


def unknown_keys(binary: Binary, check: list[str], paths: list[KeyPath]) -> set[KeyPath]:
    """Puts each key into an otherwise empty file, and returns those that the check does not know."""
    unknown = set()
    for batch in batched(paths, FILES_PER_CHECK):
        files = [binary.write(f"{number}.yml", document_with(path)) for number, path in enumerate(batch)]
        reports = re.split(r"(?m)^Checking '?\d+\.yml", binary.output(*check, *files))[1:]
        unknown |= {path for path, report in zip(batch, reports, strict=True) if f"field {path[-1]} not found" in report}
    return unknown


def document_with(path: KeyPath) -> object:
    if not path:
        return None
    below = document_with(path[1:])
    return [below] if path[0] == "[]" else {path[0]: below}


def dotted(path: KeyPath) -> str:
    return ".".join(key for key in path if key != "[]")


def missing_routes(node: Server, routes: set[str]) -> set[str]:
    """Calls every route. The node must run without `--web.enable-lifecycle`, or `/-/quit` would stop it."""

    def answer(method: str, path: str) -> tuple[int, bytes]:
        status, body = node.ask(method, path)
        if status == 0:
            raise SystemExit(f"{method} {path} got no response: {body.decode()}")
        return status, body.replace(path.encode(), b"")

    def is_refused(route: str) -> bool:
        method, _, pattern = route.partition(" ") if route != INVENTED else ("GET", "", f"/{INVENTED}")
        path = re.sub(r"[:*]\w+|\{\w+\}", "x", pattern.replace("/debug/*subpath", "/debug/pprof/"))
        status, body = answer(method, path)
        # Any path with a trailing slash is redirected, whether it exists or not.
        if status == 301:
            path = path.rstrip("/")
            status, body = answer(method, path)

        # A handler also returns 404, for a silence that does not exist, but not with the text for an unknown path.
        return status == 405 or (status == 404 and (status, body) == answer(method, f"{path}/{INVENTED}"))

    return refused(routes, is_refused)


def missing_capabilities(node: Server, upstream: dict[str, dict[str, bool]]) -> Iterator[tuple[str, str]]:
    """Yields the kind and name of each entry that `/api/v1/features` lacks, or that only upstream turns on by default."""
    areas = node.data("/api/v1/features")
    for area, entries in upstream.items():
        if area not in areas:
            yield "capability", area
        for name, is_on in entries.items():
            is_missing = name not in areas.get(area, {}) or (is_on and not areas[area][name])
            if is_missing and area == "promql_functions":
                yield "function", name
            elif is_missing and area in areas:
                yield "capability", f"{area}.{name}"
