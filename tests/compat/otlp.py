#!/usr/bin/env python3
"""Sends the same random exports to the OTLP receivers of Prometheus 3.16 and Pharos, under several configurations.

The statuses, series and samples must be equal. Needs `pip install opentelemetry-proto`.
"""

import argparse
import gzip
import json
import time
from random import Random
from typing import Any

from exports import CUMULATIVE, DELTA, as_protobuf, export
from servers import Server, servers

STRATEGIES = ["UnderscoreEscapingWithSuffixes", "UnderscoreEscapingWithoutSuffixes", "NoUTF8EscapingWithSuffixes", "NoTranslation"]
PROMOTED = "promote_scope_metadata: true, keep_identifying_resource_attributes: true, promote_resource_attributes: [host.name, service.name, 1st]"
# Each entry has the `otlp` configuration section, the feature flags, and the temporality of the exported metrics.
SETTINGS = [
    *((f"translation_strategy: {strategy}", "", CUMULATIVE) for strategy in STRATEGIES),
    (PROMOTED, "", CUMULATIVE),
    (f"{PROMOTED}, translation_strategy: NoTranslation", "", CUMULATIVE),
    ("promote_all_resource_attributes: true, ignore_resource_attributes: [host.name], convert_histograms_to_nhcb: true", "", CUMULATIVE),
    ("label_name_underscore_sanitization: false, label_name_preserve_multiple_underscores: false", "", CUMULATIVE),
    ("", "type-and-unit-labels", CUMULATIVE),
    ("", "otlp-deltatocumulative", DELTA),
    ("convert_histograms_to_nhcb: true", "otlp-deltatocumulative", DELTA),
    ("", "otlp-native-delta-ingestion", DELTA),
]
EXPORTS, PAUSE_MS = 6, 60_000


def stored(server: Server, at_ms: int) -> dict[str, Any]:
    """Returns the samples of each series, and its instant value at `at_ms`, which shows whether it is stale."""
    found: dict[str, Any] = {}
    for query in ('{__name__=~".+"}[1h]', '{__name__=~".+"}'):
        for series in server.data("/api/v1/query", query=query, time=at_ms / 1000)["result"]:
            found.setdefault(json.dumps(series.pop("metric"), sort_keys=True), {}).update(series)
    return found


def differences(theirs: Server, ours: Server, temporality: int, senders: range) -> list[str]:
    chance, found = Random(senders.start), []
    start_ms = (int(time.time()) - 600) * 1000
    for at_ms in range(start_ms, start_ms + EXPORTS * PAUSE_MS, PAUSE_MS):
        for sender in senders:
            request = export(sender, temporality, (at_ms - PAUSE_MS + 1, at_ms), chance)
            kind, body = chance.choice([("json", json.dumps(request).encode()), ("x-protobuf", as_protobuf(request))])
            headers = {"Content-Type": f"application/{kind}"}
            if chance.random() < 0.2:
                headers["Content-Encoding"], body = "gzip", gzip.compress(body)
            answers = [server.ask("POST", "/api/v1/otlp/v1/metrics", body, headers) for server in (theirs, ours)]
            if any(status != 200 for status, _ in answers):
                found.append(f"sender {sender}: theirs {answers[0]}, ours {answers[1]}")
    other, own = stored(theirs, at_ms), stored(ours, at_ms)
    assert len(other) > len(senders), found
    print(f"  {len(other)} series, {sum(len(one.get('values', []) + one.get('histograms', [])) for one in other.values())} samples")
    unequal = [series for series in sorted(other.keys() | own.keys()) if other.get(series) != own.get(series)]
    return found + [f"{series}\n    theirs {other.get(series)}\n    ours   {own.get(series)}" for series in unequal]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("prometheus")
    parser.add_argument("--senders", type=int, default=40)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    failed = False
    for at, (section, features, temporality) in enumerate(SETTINGS):
        print(f"otlp: {{{section}}} {features}", flush=True)
        flags, config = ["--web.enable-otlp-receiver", f"--enable-feature={features}"], f"otlp: {{{section}}}\n"
        first = (arguments.seed * len(SETTINGS) + at) * arguments.senders
        with servers() as run:
            theirs, ours = run.prometheus(arguments.prometheus, *flags, config=config), run.pharos(arguments.pharos, *flags, config=config)
            found = differences(theirs.ready(), ours.ready(), temporality, range(first, first + arguments.senders))
        print(f"  {len(found)} differences", *found[:5], sep="\n  ")
        failed |= bool(found)
    raise SystemExit(failed)


if __name__ == "__main__":
    main()
