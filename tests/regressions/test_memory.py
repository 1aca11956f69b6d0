"""The budget is checked against the real memory of the process."""

import json
import os
import subprocess

from samples import MINUTE, ONE_PARTITION, compressed, metric, now, series, total
from servers import eventually


def test_a_node_near_its_limit_sheds_queries_and_says_so(group, pharos):
    """The release ran large queries and reported no problem, however much memory its process had."""
    # Alerts may take far more than the limit, which stands for memory that no share accounts for. Each rule keeps 2.5 MB.
    text = "{{ $labels.pod }} {{ range 100 }}" + "x" * 1000 + "{{ end }}"
    rules = [{"alert": f"A{n}", "expr": "pod_up", "for": "1h", "annotations": {"text": f"{n} {text}"}} for n in range(32)]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))
    flags = ["--memory.limit=64MB", "--alerts.max-memory=10GB", "--query.timeout=2s", ONE_PARTITION]
    server = group.pharos(pharos, *flags, config=json.dumps({"rule_files": [f"{group.folder}/rules.yml"]})).ready()
    at, large = now() - MINUTE, "/api/v1/query?query=m"

    def write(*encoded):
        eventually("the series are stored", lambda: server.write(compressed(*encoded))[0] == 204, 20)

    write(*(series("m", [at], n=f"{n}-" + "x" * 1000) for n in range(1000)))
    write(series("small", [at]))
    assert server.ask("GET", large)[0] == 200
    write(*(series("pod_up", [at], pod=str(pod)) for pod in range(25)))

    eventually("the node sheds", lambda: metric(server, "pharos_memory_shedding_queries") == 1, 60)
    eventually("the large query is refused", lambda: server.ask("GET", large)[0] == 503, 30)
    assert total(server, "small") == 1
    assert metric(server, "pharos_memory_shedding_queries") == 1
    assert "shedding queries" in (server.folder / "log").read_text()
    eventually("the status says so", lambda: b"sheds queries" in server.ask("GET", "/api/v1/status/cluster")[1], 10)


def test_freed_memory_is_returned_before_it_fills_the_limit(group, pharos):
    """The allocator kept it for ten seconds. Here it would keep it for good, so that the test does not depend on timing."""
    server = group.pharos(pharos, "--memory.limit=96MB", ONE_PARTITION, environment={"_RJEM_MALLOC_CONF": "dirty_decay_ms:-1"}).ready()
    # Each request needs larger blocks than those before it have freed.
    for megabytes in range(2, 19, 2):
        assert server.write(compressed(bytes(megabytes << 20)))[0] in (400, 503)

    eventually("the memory has been returned", lambda: server.memory_mib() < 96 * 2 / 3, 20)
    eventually("the metric says so", lambda: metric(server, "pharos_memory_returning_freed") == 1, 20)


def test_the_allocator_has_its_options(pharos):
    """The allocator silently keeps its defaults if it does not find the symbol with its options."""
    done = subprocess.run([pharos, "--version"], env={"_RJEM_MALLOC_CONF": "stats_print:true,confirm_conf:true,abort_conf:true"}, capture_output=True, text=True, check=True)
    assert "opt.tcache_max: 4096\n" in done.stderr
    assert "Set conf value: tcache_ncached_max:1-448:64\n" in done.stderr
    assert f"opt.narenas: {len(os.sched_getaffinity(0))}\n" in done.stderr
