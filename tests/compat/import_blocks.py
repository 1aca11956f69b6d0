#!/usr/bin/env python3
"""Imports the data directory of a running Prometheus 3.16 into Pharos and compares query results.

The results must be equal both right after the import and after Pharos has compacted the files. Prometheus receives
several days of samples, cuts and compacts its blocks by itself, and deletes some samples. Needs `pip install cramjam`.
"""

import argparse
import json
import subprocess

import days
from servers import eventually, servers

DAYS = 4
KEEP = "--storage.tsdb.retention.time=1y"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("prometheus")
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    with servers() as run:
        theirs = run.prometheus(arguments.prometheus, KEEP, "--web.enable-remote-write-receiver", "--web.enable-admin-api").ready()
        start_ms, folder = days.began_ms(DAYS), theirs.folder / "data"
        days.write(theirs, start_ms, DAYS, arguments.seed)
        # Newer samples stay in the head of Prometheus and are not imported.
        end_ms = start_ms + DAYS * days.DAY_MS - 4 * days.HOUR_MS - 1
        eventually("Prometheus has cut its blocks", lambda: days.total(theirs, "prometheus_tsdb_head_min_time ") > end_ms)
        deleted = f"match[]=temperature%7Bjob=%22job-1%22%7D&start={start_ms // 1000 + 30_000}&end={start_ms // 1000 + 100_000}"
        assert theirs.ask("POST", f"/api/v1/admin/tsdb/delete_series?{deleted}")[0] == 204
        expected = days.answers(theirs, start_ms, end_ms)
        levels = sorted(json.loads(meta.read_text())["compaction"]["level"] for meta in folder.glob("*/meta.json"))
        print(f"Prometheus has blocks of the levels {levels}")

        ours = run.pharos(arguments.pharos, KEEP, "--storage.downsampling").ready()
        subprocess.run([arguments.pharos, "import", folder, f"--url=http://127.0.0.1:{ours.port}"], check=True, stdout=subprocess.DEVNULL)
        days.compare("imported", expected, days.answers(ours, start_ms, end_ms))
        eventually("files are compacted", lambda: days.is_compacted(ours), 900)
        days.compare("compacted", expected, days.answers(days.restarted(ours), start_ms, end_ms))


if __name__ == "__main__":
    main()
