"""Nodes under a CPU quota that covers their scrapes and rules, but not their dashboards or senders."""

import itertools
import json
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from urllib.parse import urlencode

import pytest
from cpu_quota import Quota, quota_fixture  # noqa: F401
from mocks import Response, mock_fixture  # noqa: F401
from nodes import cluster, join_as_query_node, status
from samples import ONE_PARTITION, compressed, metric, now, query, series, total, write
from servers import WRITE_HEADERS, Server, Servers, eventually

TEXT = {"Content-Type": "text/plain; version=0.0.4"}
PODS = 2_000
# The quota is this multiple of what the busiest node uses without requests.
HEADROOM = 1.5
JOIN = 'count(label_replace(pod_info, "a", "$1", "pod", "(.*)") * on (pod) group_left () pod_info)'
SHED = 'pharos_overload_shed_requests_total{{kind="{}"}}'

Request = Callable[[Server], tuple[int, dict[str, str], bytes]]


def config_of(group: Servers, mock, interval_seconds: int, rule_count: int, parts: int = 1) -> str:
    """Divides the pods among `parts` targets, and the rules among as many groups."""
    bodies = ["".join(f'pod_info{{pod="{pod}"}} 1\n' for pod in range(part, PODS, parts)) for part in range(parts)]
    exporter = mock(lambda request: Response(200, bodies[int(request.path[1:])], TEXT))
    jobs = [{"job_name": f"pods-{part}", "metrics_path": f"/{part}", "static_configs": [{"targets": [exporter.address]}]} for part in range(parts)]

    rules = [{"record": f"pods_{number}", "expr": f"{JOIN} + {number}"} for number in range(rule_count)]
    groups = [{"name": f"pods-{part}", "rules": rules[part::parts]} for part in range(parts)]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": groups}))
    intervals = {"scrape_interval": f"{interval_seconds}s", "evaluation_interval": f"{interval_seconds}s"}
    return json.dumps({"global": intervals, "rule_files": [f"{group.folder}/rules.yml"], "scrape_configs": jobs})


def dashboard(node: Server) -> tuple[int, dict[str, str], bytes]:
    end = time.time()
    return node.exchange("GET", f"/api/v1/query_range?{urlencode({'query': JOIN, 'start': end - 30, 'end': end, 'step': 1})}", b"", {})


def pusher() -> Request:
    """Repeats one sample of each series, which is accepted as a duplicate."""
    at = now()
    body = compressed(*(series("pushed", [at], sender=str(number)) for number in range(20_000)))
    return lambda node: node.exchange("POST", "/api/v1/write", body, WRITE_HEADERS)


@contextmanager
def flood(nodes: list[Server], request: Request, clients: int) -> Iterator[Counter[str]]:
    """Repeats a request from several clients, and counts the outcomes."""
    outcomes: Counter[str] = Counter()
    ended = threading.Event()

    def client(node: Server) -> None:
        while not ended.is_set():
            code, headers, body = request(node)
            is_shed = code == 503 and "retry-after" in map(str.lower, headers) and b"overloaded" in body
            outcomes["served" if code in (200, 204) else "shed" if is_shed else f"{code} {body[:200]!r}"] += 1
            ended.wait(1 if is_shed else 0)

    with ThreadPoolExecutor(clients) as pool:
        running = [pool.submit(client, node) for node in itertools.islice(itertools.cycle(nodes), clients)]
        try:
            yield outcomes
        finally:
            ended.set()
        for done in running:
            done.result()


def overload(quota: Quota, nodes: list[Server], request: Request, interval_seconds: int, intervals: int, clients: int = 12) -> tuple[Counter[str], set[str]]:
    """Checks that a flood costs no scrape and no evaluation. Returns its outcomes, and the problems in the status."""
    eventually("the rules have input", lambda: query(nodes[0], f"pods_0 == {PODS}"), 90)
    cores = HEADROOM * quota.cores_of_busiest(2 * interval_seconds)
    quota.enforce(cores)

    problems = set()
    with flood(nodes, request, clients) as outcomes:
        ends = time.monotonic() + intervals * interval_seconds
        while time.monotonic() < ends:
            time.sleep(interval_seconds)
            problems |= set(status(nodes[0])["problems"])
        ended_ms = now()
        quota.lift()

    # Workers go on refusing queries for a few seconds after the overload.
    eventually("the shedding ends", lambda: not any(metric(node, "pharos_overload_level") for node in nodes), 90)
    eventually("a later evaluation is stored", lambda: total(nodes[0], "timestamp(pods_0)") * 1000 > ended_ms, 90)
    window = f"[{intervals * interval_seconds}s]"
    stored = {"scrapes": f"min(sum_over_time(up{window}))", "evaluations": f"sum_over_time(pods_0{window}) / {PODS}"}
    counts = {name: total(nodes[0], expression, ended_ms) for name, expression in stored.items()}
    missed = sum(metric(node, "prometheus_rule_group_iterations_missed_total") for node in nodes)
    print(f"{cores:.3f} cores each: {counts} of {intervals}, {missed} missed, {dict(outcomes)}, {problems}")

    # A late scrape has a late timestamp, so the last one may be after the window.
    assert counts["scrapes"] >= intervals - 1 and total(nodes[0], f"min(min_over_time(up{window}))", ended_ms) == 1
    assert (counts["evaluations"], missed) == (intervals, 0)
    assert sum(metric(node, "prometheus_rule_evaluation_failures_total") for node in nodes) == 0
    return outcomes, problems


@pytest.mark.long
def test_dashboards_make_way_for_scrapes_and_rules(group, mock, quota):
    """The release served every dashboard, missed evaluations, and reported no problem."""
    server = group.pharos(quota.program, ONE_PARTITION, config=config_of(group, mock, 4, 8)).ready()
    outcomes, problems = overload(quota, [server], dashboard, 4, 5)

    assert set(outcomes) == {"served", "shed"}
    assert any("sheds queries, because scrapes or rules are late for lack of CPU" in problem for problem in problems)
    assert metric(server, SHED.format("query")) > 0


@pytest.mark.long
@pytest.mark.parametrize("quotas", ["separate", "shared"])
def test_three_nodes_miss_nothing_in_ten_minutes_of_too_many_dashboards(group, mock, quota, quotas):
    """The release served every dashboard, missed evaluations, and reported no problem."""
    nodes = cluster(group, quota.program, 3, "--cluster.partitions=3", config=config_of(group, mock, 15, 14))
    if quotas == "shared":
        quota.share()
    outcomes, problems = overload(quota, nodes, dashboard, 15, 40, clients=36)

    assert set(outcomes) == {"served", "shed"}
    assert any("sheds queries" in problem for problem in problems)


@pytest.mark.long
def test_workers_refuse_the_dashboards_of_other_nodes_but_not_their_rules(group, pharos, mock, quota):
    """The dashboards go through a query node that has CPU to spare. The release served all, and missed evaluations."""
    config = config_of(group, mock, 10, 8, parts=8)
    nodes = cluster(group, quota.program, 4, "--cluster.partitions=4", config=config)
    query_node = join_as_query_node(group, pharos, nodes[0], config=config)
    outcomes, problems = overload(quota, nodes, lambda _: dashboard(query_node), 10, 12)

    # A dashboard is shed only if all replicas of a partition refuse it.
    assert set(outcomes) - {"shed"} == {"served"}
    assert sum(metric(node, SHED.format("fragment")) for node in nodes) > 0
    assert all("for lack of CPU" in problem for problem in problems if "sheds" in problem)


@pytest.mark.long
def test_pushes_make_way_for_scrapes_and_rules(group, mock, quota):
    """The release accepted every push, and missed evaluations."""
    # With fewer rules, a release build needs less than the smallest quota that the kernel accepts.
    server = group.pharos(quota.program, ONE_PARTITION, config=config_of(group, mock, 10, 40)).ready()
    outcomes, problems = overload(quota, [server], pusher(), 10, 12)

    assert set(outcomes) == {"served", "shed"}
    assert any("sheds pushes" in problem for problem in problems)


@pytest.mark.long
def test_a_node_blames_its_cpu_for_a_body_that_it_cannot_read_but_not_for_a_silent_target(group, mock, quota):
    """The release gave both targets the same error, and reported no problem."""
    body = (b"#" * 1023 + b"\n") * (100 << 10)
    large = mock(lambda _: Response(200, body, TEXT))
    with socket.create_server(("127.0.0.1", 0)) as silent:
        targets = {"large": large.address, "silent": f"127.0.0.1:{silent.getsockname()[1]}"}
        jobs = [{"job_name": name, "body_size_limit": "1GB", "static_configs": [{"targets": [address]}]} for name, address in targets.items()]
        config = {"global": {"scrape_interval": "2s", "scrape_timeout": "1s"}, "scrape_configs": jobs}
        server = group.pharos(quota.program, ONE_PARTITION, config=json.dumps(config)).ready()
        quota.enforce(0.03)

        def errors() -> dict[str, str]:
            found = {target["scrapePool"]: target["lastError"] for target in server.data("/api/v1/targets")["activeTargets"]}
            assert "CPU" not in found.get("silent", "")
            return found

        eventually("the silent target fails", lambda: "deadline exceeded" in errors().get("silent", ""), 60)
        eventually("the error names the CPU", lambda: "this node had too little CPU" in errors()["large"], 60)
        problem = "fails the scrapes of 1 target, because it has too little CPU"
        eventually("the status names it", lambda: any(problem in text for text in status(server)["problems"]), 60)


@pytest.mark.long
def test_the_queue_of_queries_drains_soon_after_an_overload(group, quota):
    """In the release, queued queries waited for up to their whole timeout."""
    server = group.pharos(quota.program, ONE_PARTITION, "--query.max-concurrency=2").ready()
    write(server, *(series("pod_info", [now() - 60_000], pod=str(pod)) for pod in range(3 * PODS)))

    # Any build then serves about four of the twenty queries that come in a second.
    seconds = 3
    with flood([server], dashboard, 1) as outcomes:
        cores = quota.cores_of_busiest(seconds)
    quota.enforce(4 * cores * seconds / outcomes["served"])

    with ThreadPoolExecutor(600) as pool:
        requests = []
        for _ in range(600):
            requests.append(pool.submit(dashboard, server))
            time.sleep(0.05)
        ended = time.monotonic()
    drain_seconds = time.monotonic() - ended
    codes = Counter(request.result()[0] for request in requests)
    print(f"{dict(codes)}, the last after {drain_seconds:.1f} s")

    assert set(codes) == {200, 503} and drain_seconds < 20
