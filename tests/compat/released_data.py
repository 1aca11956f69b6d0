#!/usr/bin/env python3
"""Checks that this version of Pharos can read and compact the data of a released version.

The released binary stores several days of samples and is killed. This version must return the same query results after
opening the data, and again after compacting it.

With --object-store, data files are stored in an empty bucket that is accessed through the usual AWS_* variables. Needs
`pip install cramjam`.
"""

import argparse

import days
from servers import eventually, servers

DAYS = 3
FILES = "prometheus_tsdb_blocks_loaded"
# A file covers at most a tenth of the retention. The release thus leaves the merges of whole days to this version, however long it runs.
SHORT_RETENTION = "--storage.tsdb.retention.time=9d"
LONG_RETENTION = "--storage.tsdb.retention.time=1y"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("released")
    parser.add_argument("pharos")
    parser.add_argument("--object-store", default="")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with servers() as run:
        node = run.pharos(arguments.released, SHORT_RETENTION, f"--object-store={arguments.object_store}").ready()
        start_ms = days.began_ms(DAYS)
        end_ms = start_ms + DAYS * days.DAY_MS
        days.write(node, start_ms, DAYS, arguments.seed)
        written = days.total(node, "prometheus_tsdb_head_samples_appended_total")
        eventually("most is in data files", lambda: days.total(node, "pharos_storage_samples_sealed_total") > 0.9 * written, 900)
        expected, files = days.answers(node, start_ms, end_ms), days.total(node, FILES)

        node.command[0] = arguments.pharos
        days.compare("opened", expected, days.answers(days.restarted(node), start_ms, end_ms))

        node.command[node.command.index(SHORT_RETENTION)] = LONG_RETENTION
        days.restarted(node)
        eventually("files are compacted", lambda: days.is_compacted(node), 900)
        print(f"{files:.0f} data files have become {days.total(node, FILES):.0f}")
        days.compare("compacted", expected, days.answers(days.restarted(node), start_ms, end_ms))


if __name__ == "__main__":
    main()
