#!/usr/bin/env python3
"""Pushes 30 past days of changing pods to three nodes with a retention of five days, and checks that nothing keeps growing.

Memory, threads, file descriptors, disk space and objects must peak in the last third of the run within a tenth of their
peak in the middle third. After each day, every node also reads back the retained days, which fills its caches up to their
limits by the middle third. The defaults take 15 minutes. Needs a release build and `pip install cramjam`.
"""

import argparse
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tests/compat"))

from cardinality import is_at_rest, now_ms, send, start_cluster
from days import DAY_MS, HOUR_MS, MINUTE_MS
from servers import Server, eventually, servers
from wire import field

RETENTION_DAYS = 5
GROWTH_MAX = 1.1
INTERVAL_MS = 5 * MINUTE_MS
METRICS = 10
# A pod is replaced after this many hours, so the series of one third do not occur in the next.
POD_HOURS = 12
# Only time is accelerated, so replaced files must not wait their usual 15 minutes, which would be the whole run.
FLAGS = [f"--storage.tsdb.retention.time={RETENTION_DAYS}d", "--query.timeout=20s", "--object-store.delete-delay=30s"]


def hour_of_samples(pods: int, start_ms: int) -> bytes:
    samples = b"".join(field(2, field(1, float(at // INTERVAL_MS)) + field(2, at)) for at in range(start_ms, start_ms + HOUR_MS, INTERVAL_MS))
    encoded = []
    for slot in range(pods):
        pod = f"shop-{slot}-{(start_ms // HOUR_MS + slot) // POD_HOURS}"
        for metric in range(METRICS):
            labels = {"__name__": f"metric_{metric}", "instance": pod, "job": "shop"}
            encoded.append(field(1, b"".join(field(1, field(1, name) + field(2, text)) for name, text in labels.items()) + samples))
    return b"".join(encoded)


def file_sizes(folder: Path) -> list[int]:
    sizes = []
    with suppress(FileNotFoundError):
        for path in folder.rglob("*"):
            with suppress(FileNotFoundError):
                if path.is_file():
                    sizes.append(path.stat().st_blocks * 512)
    return sizes


def usage(nodes: list[Server], store: Path) -> dict[str, float]:
    def total(measure: Callable[[Server], float]) -> float:
        return sum(map(measure, nodes))

    objects = file_sizes(store)
    return {
        "memory, MiB": total(Server.memory_mib),
        "threads": total(lambda node: len(list(Path(f"/proc/{node.process.pid}/task").iterdir()))),
        "descriptors": total(lambda node: len(list(Path(f"/proc/{node.process.pid}/fd").iterdir()))),
        "local disks, MiB": total(lambda node: sum(file_sizes(node.folder / "data"))) / 2**20,
        "objects": len(objects),
        "object store, MiB": sum(objects) / 2**20,
    }


def check_days(node: Server, pods: int, days: int, end_ms: int) -> None:
    [found] = node.data("/api/v1/query", query=f"sum(count_over_time(metric_0[{days}d]))", time=(end_ms - 1) / 1000)["result"]
    if int(found["value"][1]) != days * pods * DAY_MS // INTERVAL_MS:
        raise SystemExit(f"the {days} days that end at {end_ms} have {found['value'][1]} samples of one metric")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--days", type=int, default=30)
    parser.add_argument("--pods", type=int, default=200)
    parser.add_argument("--seconds-per-day", type=float, default=30)
    options = parser.parse_args()

    start_ms = (now_ms() // DAY_MS - options.days) * DAY_MS
    hours = options.days * 24
    peaks: list[dict[str, float]] = [{}, {}, {}]
    with servers() as group:
        nodes = start_cluster(group, options.pharos, 2048, "", *FLAGS)
        eventually("the replicas are placed", lambda: is_at_rest(nodes[0]))
        for hour in range(hours):
            due = time.monotonic() + options.seconds_per_day / 24
            status, response = send(nodes, hour, hour_of_samples(options.pods, start_ms + hour * HOUR_MS))
            assert status == 204, response

            current = usage(nodes, group.folder / "objects")
            peak = peaks[3 * hour // hours]
            peak.update({name: max(value, peak.get(name, 0)) for name, value in current.items()})
            if hour % 24 == 23:
                for node in nodes:
                    check_days(node, options.pods, min(hour // 24 + 1, RETENTION_DAYS), start_ms + (hour + 1) * HOUR_MS)
                print(f"day {hour // 24 + 1}:", {name: round(value) for name, value in current.items()}, flush=True)
            time.sleep(max(0.0, due - time.monotonic()))

    for name in peaks[0]:
        print(f"{name}: peaks of", ", ".join(f"{peak[name]:.0f}" for peak in peaks))
    growing = [name for name in peaks[0] if peaks[2][name] > GROWTH_MAX * peaks[1][name]]
    if growing:
        raise SystemExit(f"these keep growing: {'; '.join(growing)}")


if __name__ == "__main__":
    main()
