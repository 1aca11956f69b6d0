"""Compares a Pharos binary with source trees of Prometheus and Alertmanager. `make upstream` runs it.

It fails if the binary lacks a name that `differences.toml` does not list, or has one that is listed. It compares names, and not
what they do.
"""

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

import accepted_differences
import probes
import source_trees
from probes import Binary
from servers import Servers, servers

ALERTMANAGER_CONFIG = "route: {receiver: none}\nreceivers: [{name: none}]\n"


def compare_prometheus(binary: Binary, group: Servers, tree: Path) -> Iterator[tuple[str, str]]:
    offer = source_trees.read_prometheus(tree)
    yield from (("feature flag", name) for name in probes.missing_feature_flags(binary, "server", offer.feature_flags))
    yield from (("flag", f"--{name}") for name in probes.missing_flags(binary, "server", offer.flags))
    yield from probes.missing_keys(binary, ["check", "config", "--syntax-only"], offer.keys)
    yield from (("template function", name) for name in probes.missing_rule_template_functions(binary, offer.template_functions))

    node = group.pharos(str(binary.path), "--cluster.partitions=1").ready()
    yield from probes.missing_capabilities(node, source_trees.read_capabilities(tree))
    yield from (("route", route) for route in probes.missing_routes(node, offer.routes))


def compare_alertmanager(binary: Binary, group: Servers, tree: Path) -> Iterator[tuple[str, str]]:
    offer = source_trees.read_alertmanager(tree)
    yield from (("feature flag", name) for name in probes.missing_feature_flags(binary, "alertmanager", offer.feature_flags))
    yield from (("flag", f"--{name}") for name in probes.missing_flags(binary, "alertmanager", offer.flags))
    yield from probes.missing_keys(binary, ["check", "alertmanager"], offer.keys)
    yield from (("template function", name) for name in probes.missing_notification_template_functions(binary, offer.template_functions))

    flags = ["--config.file={folder}/config", "--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
    node = group.start([str(binary.path), "alertmanager", *flags, "--cluster.listen-address="], ALERTMANAGER_CONFIG).ready()
    yield from (("route", route) for route in probes.missing_routes(node, offer.routes))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos", type=Path, help="the binary")
    parser.add_argument("prometheus", type=Path, help="a complete source tree of Prometheus")
    parser.add_argument("alertmanager", type=Path, help="a complete source tree of Alertmanager")
    parser.add_argument("--accepted", type=Path, default=accepted_differences.FILE, help="the list of accepted differences")
    arguments = parser.parse_args()

    try:
        listed = accepted_differences.names(accepted_differences.read(arguments.accepted))
        with servers() as group:
            binary = Binary(arguments.pharos.resolve(), group.folder)
            found = {f"prometheus {kind} {name}" for kind, name in compare_prometheus(binary, group, arguments.prometheus)}
            found |= {f"alertmanager {kind} {name}" for kind, name in compare_alertmanager(binary, group, arguments.alertmanager)}
    except FileNotFoundError as error:
        raise SystemExit(f"{error.filename} does not exist. The comparison needs a binary and two complete source trees.") from None

    for name in sorted(found - listed):
        print(f"not listed: {name}")
    for name in sorted(listed - found):
        print(f"no longer differs: {name}")
    print(f"Differences: {len(found & listed)} accepted, {len(found - listed)} not listed, {len(listed - found)} listed in vain.")
    return 0 if found == listed else 1


if __name__ == "__main__":
    sys.exit(main())
