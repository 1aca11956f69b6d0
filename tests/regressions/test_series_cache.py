"""The series cache of a node that receives more series than it stores, as behind a load balancer."""

import itertools

import pytest
from nodes import status
from samples import ONE_PARTITION, compressed, label_fields, metric, now, sample_fields
from servers import Server, eventually
from wire import field

PARSED = "pharos_remote_write_parsed_series_total"
# The share of the cache is then 2.6 MiB, or 89,000 series.
SMALL_MEMORY = ["--memory.limit=64MB", "--storage.head.max-memory=1GB", ONE_PARTITION]


def send(server: Server, labels: list[bytes], at: int) -> None:
    sample = sample_fields([at])
    for batch in (labels[first : first + 2000] for first in range(0, len(labels), 2000)):
        body = compressed(*(field(1, fields + sample) for fields in batch))
        eventually("the samples are stored", lambda: server.write(body)[0] == 204, 60)


def many_series(count: int) -> list[bytes]:
    return [label_fields({"__name__": "m", "n": str(number)}) for number in range(count)]


def test_a_full_cache_borrows_from_the_queries(group, pharos):
    """The release parsed the series beyond the share of the cache again with every sample."""
    server = group.pharos(pharos, *SMALL_MEMORY).ready()
    labels = many_series(120_000)
    send(server, labels, now() - 1000)
    parsed = metric(server, PARSED)

    send(server, labels, now())
    assert metric(server, PARSED) == parsed
    excess = metric(server, "pharos_remote_write_series_cache_bytes") - metric(server, 'pharos_memory_budget_bytes{use="series_cache"}')
    eventually("the excess is borrowed", lambda: metric(server, "pharos_query_memory_lent_bytes") >= excess > 0, 30)


@pytest.mark.long
def test_lasting_misses_are_a_problem_in_the_status(group, pharos):
    """The release reported no problem."""
    server = group.pharos(pharos, *SMALL_MEMORY, "--query.max-total-memory=1MB").ready()
    labels = many_series(120_000)
    times = itertools.count(now())
    send(server, labels, next(times))

    def is_reported():
        send(server, labels[-100:], next(times))
        return any("series cache" in problem for problem in status(server)["problems"])

    eventually("the status says so", is_reported, 120)
    assert metric(server, "pharos_remote_write_uncached_samples_total") > 20_000
