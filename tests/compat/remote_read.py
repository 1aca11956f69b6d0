#!/usr/bin/env python3
"""Checks that the Thanos sidecar and vmctl can read from Pharos by remote read.

Pharos scrapes itself. The Thanos querier and VictoriaMetrics must then return the same samples as Pharos.
"""

import argparse
import math
import subprocess
import time
from datetime import UTC, datetime

from servers import Server, eventually, free_port, servers

CONFIG = """
global: {scrape_interval: 500ms, external_labels: {source: pharos}}
scrape_configs: [{job_name: self, static_configs: [{targets: ['127.0.0.1:{port}']}]}]
"""
Samples = dict[tuple[str, float], float]


def samples(server: Server, seconds: int, until: int) -> Samples:
    found: Samples = {}
    for series in server.data("/api/v1/query", query=f'{{job="self"}}[{seconds}s]', time=until)["result"]:
        labels = str(sorted((name, value) for name, value in series["metric"].items() if name != "source"))
        found |= {(labels, at): float(value) for at, value in series["values"] if value != "NaN"}
    return found


def compare(name: str, found: Samples, expected: Samples, tolerance: float) -> bool:
    differ = [key for key in found | expected if not math.isclose(found.get(key, math.nan), expected.get(key, math.nan), rel_tol=tolerance)]
    print(f"{name}: {len(found)} of {len(expected)} samples, {len(differ)} differ", *differ[:3])
    return not differ


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for program in ("pharos", "thanos", "vmctl", "victoria_metrics"):
        parser.add_argument(program)
    parser.add_argument("--seconds", type=int, default=30)
    arguments = parser.parse_args()
    with servers() as run:
        ours, grpc = run.pharos(arguments.pharos, config=CONFIG).ready(), f"127.0.0.1:{free_port()}"
        url, http = f"http://127.0.0.1:{ours.port}", "--http-address=127.0.0.1:{port}"
        run.start([arguments.thanos, "sidecar", http, f"--prometheus.url={url}", f"--grpc-address={grpc}"]).ready()
        querier = run.start([arguments.thanos, "query", http, f"--endpoint={grpc}", "--grpc-address=127.0.0.1:0"]).ready()
        time.sleep(arguments.seconds)
        until = int(time.time()) - 2
        window = (2 * arguments.seconds, until)
        expected = samples(ours, *window)
        eventually("the querier knows the sidecar", lambda: samples(querier, *window))
        are_equal = [compare("Thanos", samples(querier, *window), expected, 0)]
        for is_streamed in ("false", "true"):
            command = [arguments.victoria_metrics, "-httpListenAddr=127.0.0.1:{port}", "-storageDataPath={folder}/data"]
            theirs = run.start([*command, "-search.latencyOffset=0s", "-search.disableCache"]).ready()
            start = datetime.fromtimestamp(until - 3600, UTC).isoformat()
            copy = [arguments.vmctl, "remote-read", "-s", "--disable-progress-bar", f"--vm-addr=http://127.0.0.1:{theirs.port}"]
            copy += [f"--remote-read-src-addr={url}", f"--remote-read-filter-time-start={start}", "--remote-read-step-interval=day"]
            subprocess.run([*copy, f"--remote-read-use-stream={is_streamed}"], check=True, capture_output=True)
            eventually("VictoriaMetrics shows them", lambda: theirs.ask("POST", "/internal/force_flush")[0] == 200 and samples(theirs, *window))
            # VictoriaMetrics stores only 12 significant digits.
            are_equal.append(compare(f"vmctl, streamed {is_streamed}", samples(theirs, *window), expected, 1e-11))
    raise SystemExit(not all(are_equal))


if __name__ == "__main__":
    main()
