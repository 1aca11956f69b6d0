"""The feature flags of Prometheus 3.17 do what they do there."""

from samples import MINUTE, ONE_PARTITION, compressed, now, total, url
from servers import Server
from test_exemplars_and_metadata import VERSION_2
from wire import field


def counter(value: float, at: int, start: int) -> bytes:
    return field(2, field(1, value) + field(2, at) + field(3, start))


def histogram(counts: list[float], bounds: list[float], at: int, start: int = 0) -> bytes:
    """Encodes a histogram with custom buckets, whose sum is twice its count."""
    totals = field(2, sum(counts)) + field(3, 2 * sum(counts))
    buckets = field(4, 105) + field(11, field(2, len(counts))) + b"".join(field(13, count) for count in counts)
    return field(3, totals + buckets + field(15, at) + b"".join(field(16, bound) for bound in bounds) + field(17, start))


def write_v2(server: Server, name: str, *samples: bytes) -> None:
    symbols = b"".join(field(4, symbol) for symbol in ["", "__name__", name])
    request = compressed(symbols, field(5, field(1, bytes([1, 2])) + b"".join(samples)))
    assert server.ask("POST", "/api/v1/write", request, VERSION_2) == (204, b"")


def test_start_timestamps_survive_remote_read(group, pharos):
    """The release neither served nor read them, and ignored its own in a query that read another store."""
    flags = [ONE_PARTITION, "--enable-feature=st-storage,use-start-timestamps"]
    store = group.pharos(pharos, *flags).ready()
    reader = group.pharos(pharos, *flags, config=f"remote_read: [{{url: '{url(store)}/api/v1/read', read_recent: true}}]").ready()

    # Only the start timestamps show the restart.
    at = now()
    points = [(10.0, at - 3 * MINUTE, at - 9 * MINUTE), (20.0, at - 2 * MINUTE, at - 9 * MINUTE), (30.0, at - MINUTE, at - 90_000)]
    write_v2(store, "orders_total", *(counter(*point) for point in points))
    write_v2(store, "size", *(histogram([value], [], ts, start) for value, ts, start in points))
    write_v2(reader, "own_total", *(counter(*point) for point in points))

    assert total(reader, "resets(orders_total[5m])", at) == 1
    assert total(reader, "resets(size[5m])", at) == 1
    assert total(reader, "resets(own_total[5m]) + resets(orders_total[5m])", at) == 2
    assert total(reader, "increase(orders_total[5m])", at) == total(store, "increase(orders_total[5m])", at)
