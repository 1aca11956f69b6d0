"""Large targets are stored promptly and as a whole, and take nothing from small ones."""

import hashlib
import itertools
import json
import random
import socket
import threading
from collections.abc import Callable, Iterable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from nodes import cluster, status
from samples import ADMIN, ONE_PARTITION, metric, query, total
from servers import Server, eventually

MIB = 1 << 20
# The pieces of a body, or None for status 500. The argument counts the scrapes from 0.
Script = Callable[[int], Iterable[bytes] | None]


class Exporter(ThreadingHTTPServer):
    """Streams each body without declaring its length, unless `declared_bytes` is set."""

    request_queue_size = 128
    declared_bytes: int | None = None

    def __init__(self, script: Script) -> None:
        super().__init__(("127.0.0.1", 0), Streamer)
        self.script = script
        self.scrapes = 0
        self.address = f"127.0.0.1:{self.server_port}"


class Streamer(BaseHTTPRequestHandler):
    server: Exporter

    def do_GET(self) -> None:
        pieces = self.server.script(self.server.scrapes)
        self.server.scrapes += 1
        self.send_response(500 if pieces is None else 200)
        self.send_header("Content-Type", "text/plain; version=0.0.4")
        if self.server.declared_bytes is not None:
            self.send_header("Content-Length", str(self.server.declared_bytes))
        self.end_headers()
        # What the kernel buffers has not reached the node yet.
        self.connection.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 64 << 10)
        try:
            for piece in pieces or []:
                self.wfile.write(piece)
        except OSError:
            pass  # The node gives up on a body, and is killed at the end of a test.

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture(name="exporter")
def exporter_fixture() -> Iterator[Callable[[Script], Exporter]]:
    started: list[Exporter] = []

    def start(script: Script) -> Exporter:
        started.append(Exporter(script))
        threading.Thread(target=started[-1].serve_forever, args=(0.1,), daemon=True).start()
        return started[-1]

    yield start
    for server in started:
        server.shutdown()
        server.server_close()


def job(name: str, interval: int, *targets: Exporter) -> dict:
    addresses = [target.address for target in targets]
    return {"job_name": name, "scrape_interval": f"{interval}s", "scrape_timeout": f"{interval}s", "static_configs": [{"targets": addresses}]}


def config(*jobs: dict) -> str:
    return json.dumps({"scrape_configs": jobs})


def pods(count: int) -> bytes:
    """Returns lines with a label that takes at least 32 bytes, however it is compressed."""
    return "".join(f'pod_info{{uid="{hashlib.sha256(str(n).encode()).hexdigest()}"}} 1\n' for n in range(count)).encode()


def padding(mib: int) -> Iterator[bytes]:
    """Returns comments, which fill a body but cost the store nothing."""
    return ((b"# " + b"x" * 1021 + b"\n") * 1024 for _ in range(mib))


def ups(server: Server, name: str) -> list[float]:
    """Returns all values of `up` of a job."""
    return [float(value) for found in query(server, f'up{{job="{name}"}}[1h]') for _, value in found["values"]]


def wal_bytes(server: Server) -> float:
    return metric(server, "pharos_log_written_bytes_total")


def test_a_failed_scrape_does_not_cause_the_labels_to_be_sent_again(group, pharos, exporter):
    """The release emptied the line cache of the target."""
    body = pods(3_000)
    fails = threading.Event()
    target = exporter(lambda _: None if fails.is_set() else [body])
    server = group.pharos(pharos, ONE_PARTITION, config=config(job("pods", 2, target))).ready()
    eventually("the series exist", lambda: total(server, "count(pod_info)") == 3_000)
    fails.set()
    eventually("the series have ended", lambda: not query(server, "pod_info"))

    before = wal_bytes(server)
    fails.clear()
    eventually("the series are back", lambda: total(server, "count(pod_info)") == 3_000)
    assert wal_bytes(server) - before < 3_000 * 16
    assert total(server, "max_over_time(scrape_series_added[1h])") == total(server, "sum_over_time(scrape_series_added[1h])") == 3_000


def test_two_bodies_that_exceed_the_budget_together_do_not_deadlock(group, pharos, exporter):
    """In the release, each held half of the budget and waited for the other."""
    halfway = threading.Barrier(2)
    arrivals = itertools.count()

    def body(_):
        if next(arrivals) < 2:
            yield from padding(7)
            halfway.wait(60)
            yield from padding(7)
        yield b"complete 1\n"

    # Of so many targets, the first two are scraped well within one timeout.
    jobs = config(job("large", 10, *(exporter(body) for _ in range(12))))
    server = group.pharos(pharos, ONE_PARTITION, "--memory.limit=256MiB", config=jobs).ready()
    eventually("all are scraped", lambda: len(query(server, "up")) == 12)
    assert set(ups(server, "large")) == {1}
    assert total(server, "complete") == 12


@pytest.mark.parametrize("sent_mib", [0, 15])
def test_stalled_targets_do_not_fail_a_small_one(group, pharos, exporter, sent_mib):
    """In the release, a target reserved the size of its previous body, and could take the whole budget."""
    ended = threading.Event()

    def body(scrape):
        yield from padding(15 if scrape == 0 else sent_mib)
        if scrape > 0:
            ended.wait()

    stalled = [exporter(body) for _ in range(3)]
    jobs = config(job("stalled", 6, *stalled), job("small", 2, exporter(lambda _: [b"small 1\n"])))
    server = group.pharos(pharos, ONE_PARTITION, "--memory.limit=256MiB", config=jobs).ready()
    try:
        eventually("all have stalled until their timeout", lambda: all(target.scrapes > 2 for target in stalled))
        assert set(ups(server, "small")) == {1}
    finally:
        ended.set()


def test_a_declared_length_beyond_all_memory_only_fails_the_scrape(group, pharos, exporter):
    target = exporter(lambda _: [b"a 1\n"])
    target.declared_bytes = 10**15
    server = group.pharos(pharos, ONE_PARTITION, config=config({**job("huge", 1, target), "body_size_limit": "1PB"})).ready()
    eventually("the target is scraped", lambda: ups(server, "huge"), 30)
    assert set(ups(server, "huge")) == {0}


def test_the_labels_of_a_target_that_needs_many_measurements_are_sent_once(group, pharos, exporter):
    """The release sent all remaining labels again whenever the partition had used its share of the free memory."""
    body = pods(12_000)
    jobs = config(job("pods", 3, exporter(lambda _: [body])))
    server = group.pharos(pharos, "--cluster.partitions=24", "--storage.head.max-memory=8MiB", config=jobs).ready()
    eventually("the series exist", lambda: total(server, "count(pod_info)") == 12_000)
    assert wal_bytes(server) < 12_000 * 64 * 2
    assert metric(server, "pharos_memory_refused_samples_total") == 0


def test_a_target_that_does_not_fit_keeps_its_up_and_its_markers(group, pharos, exporter):
    """The release gave up on such a scrape, and with it on the handles of the series that it had created."""
    body = pods(40_000)
    fails = threading.Event()
    target = exporter(lambda _: None if fails.is_set() else [body])
    flags = ["--cluster.partitions=24", "--storage.head.max-memory=8MiB"]
    server = group.pharos(pharos, *flags, config=config(job("pods", 10, target))).ready()
    eventually("the target is scraped", lambda: target.scrapes > 0)
    fails.set()
    eventually("the target is down", lambda: ups(server, "pods")[-1:] == [0])

    assert ups(server, "pods")[0] == 1
    assert 10_000 < total(server, "count(count_over_time(pod_info[1h]))") < 40_000
    eventually("all series have ended", lambda: not query(server, "count(pod_info)"), 10)
    assert metric(server, "pharos_target_scrapes_append_failed_total") == 0


# With random values, their samples exceed a Raft entry even without labels.
FILLERS = 100_000
# It has a result only if it sees a part of a scrape. The slow selector separates the reads of the others.
TORN = " or ".join(
    f'label_replace({expression}, "torn", "{name}", "", "")'
    for name, expression in {
        "lines": f"first_line + on () count(filler) - {FILLERS} != on () last_line",
        "first": "first_line unless on () last_line",
        "last": "last_line unless on () first_line",
        "markers": "count(passing) != 1",
        "up": "up == 1 unless on () first_line",
        "down": "up == 0 and on () last_line",
    }.items()
)


def numbered_scrapes() -> Script:
    """Returns a target whose first and last line have the number of the scrape, and whose third scrape fails."""
    rng = random.Random(1)
    fillers = "".join(f'filler{{n="{n}"}} {rng.random()}\n' for n in range(FILLERS)).encode()
    return lambda n: None if n == 2 else [f'first_line {n}\npassing{{n="{n}"}} 1\n'.encode(), fillers, f"last_line {n}\n".encode()]


def watch_until(nodes: list[Server], scrape: int) -> None:
    """Looks for parts of scrapes until this one is stored."""

    def is_stored() -> bool:
        for node in nodes:
            assert query(node, TORN) == []
        return total(nodes[0], "last_line") >= scrape

    eventually(f"scrape {scrape} is stored", is_stored)


def test_no_query_sees_a_part_of_a_scrape(group, pharos, exporter):
    """The release applied the records of a scrape one by one, and each selector saw whatever had been applied."""
    server = group.pharos(pharos, ONE_PARTITION, config=config(job("numbered", 3, exporter(numbered_scrapes())))).ready()
    watch_until([server], 5)
    assert 0 in ups(server, "numbered")


@pytest.mark.long
def test_a_leader_that_dies_leaves_no_part_of_a_scrape(group, pharos, exporter):
    nodes = cluster(group, pharos, 3, ONE_PARTITION, config=config(job("numbered", 5, exporter(numbered_scrapes()))))
    watch_until(nodes, 3)
    [leader] = [node for node in nodes if metric(node, "prometheus_target_scrape_pool_targets") == 1]
    before = wal_bytes(leader)
    while wal_bytes(leader) < before + 500_000:
        pass
    leader.kill()

    others = [node for node in nodes if node is not leader]
    watch_until(others, 6)
    for node in others:
        # A scrape could be stored between two queries.
        assert total(node, "sum(count_over_time(filler[1h])) / sum(sum_over_time(up[1h]))") == FILLERS


def test_a_scrape_with_stale_handles_is_stored_once_and_completely(group, pharos, exporter):
    target = exporter(lambda n: [f"kept {n}\nremoved {n}\n".encode()])
    server = group.pharos(pharos, ONE_PARTITION, ADMIN, config=config(job("small", 1, target))).ready()
    eventually("the series exist", lambda: query(server, "removed"))
    assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=removed")[0] == 204

    def is_back():
        assert not query(server, "kept != on () removed")
        return query(server, "removed")

    eventually("the series is back", is_back)
    assert metric(server, "prometheus_tsdb_head_series_not_found_total") == 1
    assert metric(server, "pharos_storage_duplicate_samples_total") == 0


def test_the_status_names_the_scrapes_that_the_node_fails_itself(group, pharos, exporter):
    """The release reported no problem, so the target seemed to be at fault."""
    shrinks = threading.Event()
    large = exporter(lambda _: padding(0 if shrinks.is_set() else 17))
    jobs = [job("unlimited", 3, large), job("broken", 1, exporter(lambda _: None)), {**job("limited", 3, large), "body_size_limit": "1KB"}]
    server = group.pharos(pharos, ONE_PARTITION, "--memory.limit=256MiB", config=config(*jobs)).ready()
    eventually("all are scraped", lambda: len(query(server, "up")) == 3)

    def problems():
        return [problem for problem in status(server)["problems"] if "scrapes" in problem]

    eventually("the status has the problem", problems, 20)
    [problem] = problems()
    assert "fails the scrapes of 1 target, because of its default limits" in problem
    shrinks.set()
    eventually("the problem is gone", lambda: not problems())
