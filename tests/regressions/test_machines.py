"""Threads followed the cores of the machine, whatever the container could use."""

import os
from pathlib import Path
from urllib.parse import urlencode

from nodes import log_of
from samples import now, series, write
from servers import eventually


def threads_named(node, name):
    return sum(path.read_text().strip() == name for path in Path(f"/proc/{node.process.pid}/task").glob("*/comm"))


def test_threads_follow_the_flag_and_a_statement_fits_its_memory_on_many_cores(group, pharos):
    node = group.pharos(pharos, "--cpu.cores=64", "--query.max-memory=48MB").ready()
    assert node.data("/api/v1/status/runtimeinfo")["GOMAXPROCS"] == 64
    assert threads_named(node, "rule-groups") == 64

    write(node, *(series("m", range(now() - 100_000, now(), 1_000)[:100], pod=str(pod)) for pod in range(2_000)))
    join = "SELECT count(*) FROM m JOIN (SELECT pod, max(value) AS top FROM m GROUP BY pod) t ON m.pod = t.pod"
    status, body = node.ask("GET", f"/api/v1/sql?{urlencode({'query': join, 'format': 'csv'})}")
    assert (status, body.split()[-1]) == (200, b"200000"), body


def test_a_node_reports_the_cores_that_it_uses_and_asks_for_a_restart_when_it_gets_more(group, pharos):
    cores = os.sched_getaffinity(0)
    assert len(cores) > 1
    os.sched_setaffinity(0, {min(cores)})
    try:
        node = group.pharos(pharos).ready()
    finally:
        os.sched_setaffinity(0, cores)

    for thread in Path(f"/proc/{node.process.pid}/task").iterdir():
        try:
            os.sched_setaffinity(int(thread.name), cores)
        except ProcessLookupError:
            pass
    eventually("the node asks for a restart", lambda: "has started threads for 1 of the" in log_of(node))
    assert node.data("/api/v1/status/runtimeinfo")["GOMAXPROCS"] == 1


def test_a_cpu_profile_works_once_there_is_a_temporary_directory(group, pharos, monkeypatch):
    monkeypatch.setenv("TMPDIR", str(group.folder / "temporary"))
    node = group.pharos(pharos).ready()
    status, body = node.ask("GET", "/debug/pprof/profile?seconds=1")
    assert status != 200 and b"temporary directory" in body

    (group.folder / "temporary").mkdir()
    assert node.ask("GET", "/debug/pprof/profile?seconds=1")[0] == 200
