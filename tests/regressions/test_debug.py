"""Profiles that `go tool pprof` reads, and the archive of `pharos debug`."""

import json
import os
import re
import subprocess
import tarfile
from concurrent.futures import ThreadPoolExecutor

from nodes import cluster, status
from samples import ONE_PARTITION, now, query, run, series, url, write
from servers import eventually


def test_profiles_name_the_functions_that_use_cpu_and_memory(group, pharos):
    # The default is to sample one allocation in 4 MiB, which this small node would hardly reach.
    environment = os.environ | {"_RJEM_MALLOC_CONF": "lg_prof_sample:14"}
    server = group.pharos(pharos, ONE_PARTITION, environment=environment).ready()
    write(server, *(series("x", [now()], number=str(number)) for number in range(5000)))

    def functions(profile):
        status, body = profile
        assert status == 200, body
        (group.folder / "profile").write_bytes(body)
        command = ["go", "tool", "pprof", "-top", "-nodefraction=0", "-symbolize=none", group.folder / "profile"]
        return subprocess.run(command, check=True, text=True, capture_output=True).stdout

    with ThreadPoolExecutor() as pool:
        both = [pool.submit(server.ask, "GET", "/debug/pprof/profile?seconds=3") for _ in range(2)]
        while not all(request.done() for request in both):
            query(server, "sort(x * 2)")
    taken, refused = sorted(request.result() for request in both)
    assert refused == (409, b"another CPU profile is being taken: try again when it has ended\n")
    cpu = functions(taken)
    assert "Type: cpu" in cpu and "query::engine::" in cpu and "perf_signal_handler" not in cpu, cpu

    heap = functions(server.ask("GET", "/debug/pprof/heap"))
    assert "Type: inuse_space" in heap and "storage::head::" in heap and "_rjem_" not in heap, heap
    largest = heap.split("cum%\n")[1].split(maxsplit=5)[5]
    assert not largest.lstrip("<").startswith(("alloc", "core::", "std::", "hashbrown::")), heap

    for seconds in ["0", "301", "1m"]:
        assert server.ask("GET", f"/debug/pprof/profile?seconds={seconds}")[0] == 400


def test_a_small_node_refuses_a_profile(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, "--memory.limit=256MB").ready()
    status, body = server.ask("GET", "/debug/pprof/heap")
    assert status == 503 and b"a profile needs 256 MiB" in body, body


def files_of(archive):
    with tarfile.open(archive) as opened:
        return {member.name.split("/", 1)[1]: opened.extractfile(member).read() for member in opened}


def test_the_archive_has_every_node_and_names_the_missing_ones(group, pharos):
    nodes = cluster(group, pharos, 3, ONE_PARTITION, config="global: {external_labels: {site: here}}")
    ids = [status(node)["node"] for node in nodes]
    archive = group.folder / "all.tar.gz"

    ran = run(pharos, "debug", f"--url={url(nodes[0])}", f"--file={archive}")
    assert (ran.returncode, ran.stdout) == (0, f"Wrote {archive}.\n"), ran.stderr
    files = files_of(archive)
    assert "slow_queries.json" in files and "missing.txt" not in files
    for name in ids:
        assert json.loads(files[f"nodes/{name}/cluster.json"])["data"]["node"] == name
        assert json.loads(files[f"nodes/{name}/config.json"])["global"]["external_labels"] == {"site": "here"}
        assert b"pharos_memory_limit_bytes " in files[f"nodes/{name}/metrics.txt"]
    assert "exists already" in run(pharos, "debug", f"--url={url(nodes[0])}", f"--file={archive}").stderr

    def memories():
        return [node.get("gossip", {}).get("load") and node["gossip"]["load"].get("memory") for node in status(nodes[0])["nodes"]]

    eventually("each node knows the memory of the others", lambda: all(memories()))
    assert all(0 < memory["resident_bytes"] < memory["limit_bytes"] for memory in memories())

    nodes[2].kill()
    archive.unlink()
    ran = run(pharos, "debug", f"--url={url(nodes[0])}", f"--file={archive}")
    files = files_of(archive)
    assert ran.returncode == 1 and re.search(f"nodes/{ids[2]}: cannot reach", files["missing.txt"].decode()), ran.stderr
    assert f"nodes/{ids[1]}/metrics.txt" in files
