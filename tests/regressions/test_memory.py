"""The budget is checked against the real memory of the process."""

from samples import MINUTE, ONE_PARTITION, compressed, metric, now, series, total
from servers import eventually


def test_a_node_near_its_limit_sheds_queries_and_says_so(group, pharos):
    """The release ran large queries and reported no problem, however much memory its process had."""
    # The heads may take far more than the limit, which stands for memory that no share accounts for.
    server = group.pharos(pharos, "--memory.limit=64MB", "--storage.head.max-memory=10GB", "--query.timeout=2s", ONE_PARTITION).ready()
    at, large = now() - MINUTE, '/api/v1/query?query=m{batch="0"}'

    def write(batch):
        body = compressed(*(series("m", [at], batch=str(batch), n=f"{batch}-{n}-" + "x" * 1000) for n in range(1000)))
        eventually("the series are stored", lambda: server.write(body)[0] == 204, 20)

    write(0)
    assert server.write(compressed(series("small", [at])))[0] == 204
    assert server.ask("GET", large)[0] == 200
    for batch in range(1, 100):
        write(batch)
        if metric(server, "pharos_memory_head_bytes") > 48 << 20:
            break

    assert server.ask("GET", large)[0] == 503
    assert total(server, "small") == 1
    assert metric(server, "pharos_memory_shedding_queries") == 1
    assert "shedding queries" in (server.folder / "log").read_text()
    eventually("the status says so", lambda: b"sheds queries" in server.ask("GET", "/api/v1/status/cluster")[1], 10)
