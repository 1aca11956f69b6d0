#!/usr/bin/env python3
"""Checks that a day of 500,000 series in one partition is compacted and downsampled on a node of 1 GB.

One target sends a sample of each series in each of twelve blocks. The raw files then expire, and hourly data must still
represent every sample. Blocks last a minute, so that the node looks for work every second. Needs the package cramjam.
A debug build takes about a quarter of an hour.
"""

import argparse
import time
from pathlib import Path

from cramjam import snappy

from servers import Server, eventually, servers
from wire import field

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
# An hour and a window of compaction begin here.
START_MS = 33_731 * 14 * HOUR_MS
BLOCKS = 12
METRICS = 50
REQUEST_SERIES = 2_000
HOURLY_FILES = 'pharos_storage_downsampled_files{resolution="1h"}'


def encode(number: int, samples: bytes) -> bytes:
    pod = number // METRICS
    labels = {
        "__name__": f"kube_metric_{number % METRICS}",
        "instance": "kube-state-metrics:8080",
        "job": "kube-state-metrics",
        "namespace": f"namespace-{pod % 100}",
        "pod": f"deployment-{pod // 10}-{pod * 2654435761 % 2**32:08x}",
        "uid": f"{pod * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128:032x}",
    }
    return field(1, b"".join(field(1, field(1, name) + field(2, value)) for name, value in labels.items()) + samples)


def send(node: Server, numbers: range, times: list[int]) -> None:
    samples = b"".join(field(2, field(1, 1.0) + field(2, at)) for at in times)
    body = bytes(snappy.compress_raw(b"".join(encode(number, samples) for number in numbers)))

    def is_accepted() -> bool:
        status, response = node.write(body)
        assert status in (204, 429, 503), (status, response)
        return status == 204

    eventually("a request is accepted", is_accepted)


def compact(node: Server) -> None:
    reserved_bytes = 0.0

    def is_done() -> bool:
        nonlocal reserved_bytes
        time.sleep(0.5)
        reserved_bytes = max(reserved_bytes, node.metric("pharos_memory_compaction_bytes"))
        return node.metric(HOURLY_FILES) == node.metric("pharos_storage_files") > 0

    send(node, range(1), [START_MS + 2 * HOUR_MS])
    eventually("the day is sealed, compacted and downsampled", is_done, 1200)
    files = node.metric("pharos_storage_files")
    seconds = node.metric("prometheus_tsdb_compaction_duration_seconds_sum")
    print(f"raw files: {files:.0f}, after {seconds:.0f} s of compaction that reserved {reserved_bytes / 2**20:.0f} MiB")
    assert files < BLOCKS


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("--series", type=int, default=500_000)
    parser.add_argument("--memory-mib", type=int, default=1024)
    options = parser.parse_args()
    flags = ["--cluster.partitions=1", "--storage.seal-interval=1m", "--storage.downsampling", "--storage.retention.resolution-1h=400d"]
    with servers() as group:
        node = group.pharos(options.pharos, *flags, f"--memory.limit={options.memory_mib}MB").ready()
        times = [START_MS + block * MINUTE_MS + 1 for block in range(BLOCKS)]
        for first in range(0, options.series, REQUEST_SERIES):
            send(node, range(first, min(first + REQUEST_SERIES, options.series)), times)
        compact(node)

        send(node, range(1), [START_MS + 19 * 24 * HOUR_MS])
        # The last file has to be downsampled too, and compaction pauses for as long as it has worked.
        eventually("the raw files have expired", lambda: node.metric("pharos_storage_files") == 0, 1200)
        found = 0
        for number in range(METRICS):
            query = f"sum(count_over_time(kube_metric_{number}[1h]))"
            found += sum(int(it["value"][1]) for it in node.data("/api/v1/query", query=query, time=(START_MS + HOUR_MS) / 1000)["result"])
        peak_mib = int(Path(f"/proc/{node.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024
        print(f"hourly data has {found} of {options.series * BLOCKS} samples, and the process peaked at {peak_mib:.0f} MiB")
        assert found == options.series * BLOCKS
        assert peak_mib < options.memory_mib


if __name__ == "__main__":
    main()
