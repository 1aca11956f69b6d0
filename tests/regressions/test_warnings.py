"""A warning about missing data must not get lost among the others, and the others must not be taken for missing data."""

from nodes import cluster, status
from samples import ONE_PARTITION, now, series, url, write
from servers import Server, eventually
from test_views import define, get

QUANTILE = "histogram_quantile(0.5, h_bucket)"


def write_bad_buckets(server: Server) -> None:
    """Each of these series causes a warning of its own."""
    write(server, *(series("h_bucket", [now()], le=f"{bound}ms") for bound in range(11)))


def test_a_lost_quorum_is_reported_before_ten_other_warnings(group, pharos):
    """The release listed ten warnings about `le`, and omitted the one about the quorum."""
    survivor, *others = cluster(group, pharos, 3, ONE_PARTITION)
    eventually("the cluster is at rest", lambda: not status(survivor)["problems"])
    write_bad_buckets(survivor)
    assert len(survivor.data("/api/v1/query", query="h_bucket")["result"]) == 11
    for node in others:
        node.kill()

    eventually("the survivor responds", lambda: get(survivor, "query", {}, query=QUANTILE, partial_response="true")[0] == 200)
    warnings = get(survivor, "query", {}, query=QUANTILE, partial_response="true")[1]["warnings"]
    assert warnings[0].startswith("partial response: no quorum")
    assert warnings[10:] == ["2 more warning annotations omitted"]


def test_many_harmless_warnings_do_not_fail_a_view(group, pharos):
    """The release responded with 503, because the line about omitted warnings could have stood for missing data."""
    server = group.pharos(pharos, "--web.enable-admin-api", ONE_PARTITION).ready()
    write_bad_buckets(server)
    define(server, eu={"urls": [url(server)]})

    code, response = get(server, "query", query=QUANTILE)
    assert code == 200, response
    assert response["warnings"][10:] == ["1 more warning annotations omitted"]
    assert len(get(server, "query", query=QUANTILE, all_warnings="true")[1]["warnings"]) == 11
