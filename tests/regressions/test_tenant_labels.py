"""Tenants by label and by pattern. The release needed a remote write queue for each team, and a list of all teams."""

import itertools
import json
import time

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from samples import MINUTE, compressed, label_fields, metric, now, series, url
from servers import eventually, servers
from teams import FALLBACK, VIEWS, Teams
from wire import field

TIMEOUT_MS = 10_000
LIMITS = {
    "tenants": {FALLBACK: {"accept_ha_samples": True, "ha_tracker_failover_timeout": f"{TIMEOUT_MS}ms"}},
    "tenant_patterns": {"team-small-*": {"max_global_series_per_user": 10}, "team-slow-*": {"ingestion_rate": 10, "ingestion_burst_size": 10}},
}
VERSION_2 = {"Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request", "X-Prometheus-Remote-Write-Version": "2.0.0"}
GAUGE = 2


@pytest.fixture(scope="module")
def teams(pharos):
    """Each test has its own tenants and metrics."""
    with servers() as group:
        yield Teams(group, pharos, LIMITS)


def fallback_samples(teams, identity, reason):
    return sum(metric(node, f'pharos_remote_write_fallback_samples_total{{identity="{identity}",reason="{reason}"}}') for node in teams.nodes)


def help_texts(teams, tenant, identity="admin"):
    return {name: [entry["help"] for entry in entries] for name, entries in teams.data(tenant, "metadata", identity).items()}


def histogram(count, at):
    """A native histogram whose observations are all zero."""
    return field(1, count) + field(6, count) + field(15, at)


def exemplar(trace, at):
    return field(3, label_fields({"trace": trace}) + field(2, 1.0) + field(3, at))


def test_one_pair_feeds_forty_tenants_with_the_samples_of_its_elected_server(teams):
    names, at = [f"team-{number}" for number in range(40)], now()
    for node, (replica, status) in enumerate([("a", 204), ("b", 202)]):
        pair = {"cluster": "eu", "__replica__": replica}
        request = [series("shared", [at - node], number + 100.0 * node, instance=name, team=name, **pair) for number, name in enumerate(names)]
        assert teams.write(*request, node=node) == (status, b"")

    for number, name in enumerate(names):
        labels = {"__name__": "shared", "cluster": "eu", "instance": name, "job": "j", "team": name}
        assert teams.data(name, "query", query="shared[1h]")["result"] == [{"metric": labels, "values": [[at / 1000, str(number)]]}]
    assert teams.by("team", FALLBACK, "shared") == {}


def test_a_series_without_a_permitted_tenant_goes_to_the_fallback_and_is_counted(teams):
    values = ["", "a/b", "secret", "anonymous", "global", "team-fine"]
    assert teams.write(*(series("stray", [now()], team=value) for value in values)) == (204, b"")
    assert teams.by("team", FALLBACK, "stray") == dict.fromkeys(values[:-1], 1)
    assert teams.by("__tenant_id__", "anonymous|secret|team-fine", "stray") == {"team-fine": 1}
    assert [fallback_samples(teams, "sender", reason) for reason in ("missing", "invalid", "not_allowed")] == [1, 1, 3]


def test_a_label_creates_a_bounded_number_of_tenants_in_the_whole_cluster(teams):
    def write(node, *values):
        assert teams.write(*(series("few", [now()], team=value) for value in values), identity="bounded", node=node) == (204, b"")

    write(2, "few-1", "few-2")
    time.sleep(1)  # A node renews its list of tenants at most once a second.
    write(1, "few-3", "few-4", "few-2", "few-5", "named")
    created = teams.by("__tenant_id__", "|".join(["named", *(f"few-{number}" for number in range(1, 6))]), "few")
    assert sorted(created) == ["few-1", "few-2", "few-3", "named"]
    assert teams.by("team", FALLBACK, "few") == {"few-4": 1, "few-5": 1}
    assert fallback_samples(teams, "bounded", "too_many_tenants") == 2


def test_a_tenant_at_a_limit_neither_delays_nor_loses_the_samples_of_another(teams):
    at = now()
    assert teams.write(*(series("flood", [at], team="team-slow-a", n=str(n)) for n in range(5000))) == (204, b"")
    for turn in range(3):
        flood = [series("flood", [now()], team=team, n=f"{turn}-{n}") for team in ("team-slow-a", "team-small-a") for n in range(100)]
        status, body = teams.write(*flood, series("calm", [at + turn], team="team-calm"))
        # A sender does not retry after 400, so its later requests do not wait.
        assert status == 400 and body.startswith(b"samples of team-slow-a, team-small-a were refused"), body
        assert teams.by("team", "team-calm", "count_over_time(calm[1h])") == {"team-calm": turn + 1}

    assert teams.by("team", "team-slow-a|team-small-a", "flood") == {"team-slow-a": 5000, "team-small-a": 10}
    for tenant, reason in [("team-slow-a", "rate_limit"), ("team-small-a", "series_limit")]:
        assert metric(teams.nodes[0], f'pharos_tenant_refused_samples_total{{reason="{reason}",tenant="{tenant}"}}') >= 290


def test_a_backlog_within_the_rate_is_not_refused(teams):
    end = now()
    for start in range(end - 5 * MINUTE, end, 10_000):
        request = (series("backlog", range(start, start + 10_000, 1000), team="team-slow-b", n=str(n)) for n in range(9))
        assert teams.write(*request) == (204, b"")
    assert teams.by("team", "team-slow-b", "count_over_time(backlog[1h])") == {"team-slow-b": 9 * 300}


def test_a_malformed_request_stores_no_share(teams):
    broken = field(1, label_fields({"__name__": "torn", "team": "team-z"}) + field(4, b"\xff"))
    assert teams.write(series("torn", [now()], team="team-whole"), broken)[0] == 400
    assert teams.by("team", "team-whole", "torn") == {}


def test_remote_write_1_gives_a_tenant_the_metadata_of_its_own_metrics_only(teams):
    at = now()
    parts = [series(f"one_{n}", [], more=field(4, histogram(n, at)) + exemplar(f"t{n}", at), team=f"team-one-{n}") for n in (1, 2)]
    assert teams.write(*parts) == (204, b"")
    assert teams.write(*(field(3, field(1, GAUGE) + field(2, f"one_{n}") + field(4, f"help {n}")) for n in (1, 2, 3))) == (204, b"")

    for n in (1, 2):
        tenant = f"team-one-{n}"
        assert help_texts(teams, tenant) == {f"one_{n}": [f"help {n}"]}
        assert teams.by("team", tenant, 'histogram_count({job="j"})') == {tenant: n}
        assert [found["exemplars"][0]["labels"] for found in teams.data(tenant, "query_exemplars", query='{job="j"}')] == [{"trace": f"t{n}"}]


def test_remote_write_2_keeps_metadata_histograms_and_exemplars_with_their_series(teams):
    at, symbols = now(), ["", "__name__", "two", "team", "trace", "team-two-1", "help 1", "team-two-2", "help 2"]

    def of_team(n):
        name, text = 3 + 2 * n, 4 + 2 * n
        traced = field(4, field(1, bytes([4, name])) + field(2, 1.0) + field(3, at))
        return field(5, field(1, bytes([1, 2, 3, name])) + field(3, histogram(n, at)) + traced + field(5, field(1, GAUGE) + field(3, text)))

    body = compressed(*(field(4, symbol) for symbol in symbols), of_team(1), of_team(2))
    status, headers, _ = teams.nodes[0].exchange("POST", "/api/v1/write", body, {"Content-Encoding": "snappy", **VERSION_2, **teams.headers("sender")})
    assert (status, *(headers[f"x-prometheus-remote-write-{kind}-written"] for kind in ("samples", "histograms", "exemplars"))) == (204, "0", "2", "2")

    for n in (1, 2):
        tenant = f"team-two-{n}"
        assert help_texts(teams, tenant) == {"two": [f"help {n}"]}
        assert teams.by("team", tenant, "histogram_count(two)") == {tenant: n}
        assert [found["exemplars"][0]["labels"] for found in teams.data(tenant, "query_exemplars", query="two")] == [{"trace": tenant}]


def test_otlp_is_split_by_an_attribute_and_counts_each_delta_once(teams):
    def of_team(n):
        attributes = [{"key": "team", "value": {"stringValue": f"team-otlp-{n}"}}]
        point = {"attributes": attributes, "startTimeUnixNano": f"{now() - 1000}000000", "timeUnixNano": f"{now()}000000", "asInt": n}
        return {"name": "orders", "description": f"help {n}", "sum": {"aggregationTemporality": 1, "isMonotonic": True, "dataPoints": [point]}}

    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [of_team(1), of_team(2)]}]}]}).encode()
    for _ in range(2):
        status, response = teams.nodes[0].ask("POST", "/api/v1/otlp/v1/metrics", body, {"Content-Type": "application/json", **teams.headers("sender")})
        assert status == 200, response

    for n in (1, 2):
        tenant = f"team-otlp-{n}"
        assert help_texts(teams, tenant) == {"orders_total": [f"help {n}"]}
        assert teams.by("team", tenant, "orders_total") == {tenant: n}


def test_a_new_team_appears_in_the_view_without_an_edit(teams):
    assert teams.write(series("joined", [now()]), identity="admin", headers={"X-Scope-OrgID": "teamless"}) == (204, b"")
    assert teams.by("tenant", "global", "joined", "grafana") == {}

    names = [f"team-new-{node}" for node in range(3)]
    for node, name in enumerate(names):
        at = now()
        assert teams.write(series("joined", [at], more=exemplar(name, at), team=name), node=node) == (204, b"")
        assert teams.by("tenant", "global", "joined", "grafana", (node + 1) % 3) == dict.fromkeys(names[: node + 1], 1)

    assert teams.data("global", "label/tenant/values", "grafana", **{"match[]": "joined"}) == names
    found = teams.data("global", "query_exemplars", "grafana", query='joined{tenant!="team-new-0"}')
    assert [(it["seriesLabels"]["tenant"], it["exemplars"][0]["labels"]["trace"]) for it in found] == [(name, name) for name in names[1:]]
    assert teams.write(field(3, field(1, GAUGE) + field(2, "joined") + field(4, "text"))) == (204, b"")
    assert help_texts(teams, "global", "grafana")["joined"] == ["text"]


def test_no_pattern_reads_beyond_its_grant(teams):
    for tenant in ("teamless", "anonymous", FALLBACK, "team-1|secret"):
        assert teams.get(tenant, "labels", "grafana")[0] == 403

    status, body = teams.push("views.yml", {"views": {**VIEWS["views"], "team-all": {"label": "tenant", "tenant_patterns": ["*"]}}}, 1)
    assert status == 400 and b"would grant the view team-all" in body, body
    wide = {"name": "wide", "user": "u", "grants": [{"roles": ["read"], "tenant_patterns": ["g*"]}]}
    status, body = teams.push("auth.yml", {**teams.auth, "identities": [*teams.auth["identities"], wide]}, 1)
    assert status == 400 and b"would grant the view global" in body, body


def test_a_read_of_a_tenant_that_never_existed_says_so(teams):
    assert teams.write(series("present", [now()], team="team-here")) == (204, b"")
    for path in ("query", "query_exemplars", "labels"):
        [info] = teams.get("team-*", path, "grafana", query="present")[1]["infos"]
        assert 'tenant "team-*" does not exist' in info and "tenant_patterns" in info
    [info] = teams.get("team-here|team-typo", "query", "grafana", query="present")[1]["infos"]
    assert 'tenant "team-typo" does not exist' in info
    assert "infos" not in teams.get("team-here", "query", "grafana", query="absent_metric")[1]

    for path in ("/federate?match[]=present", "/api/v1/sql?query=SELECT+1"):
        status, headers, _ = teams.nodes[1].exchange("GET", path, b"", teams.headers("grafana", "team-typo"))
        assert status == 200 and "does not exist" in headers["x-pharos-warnings"], path


def samples_by_series(result):
    return {json.dumps({**it["metric"], "cluster": "eu"}, sort_keys=True): [tuple(sample) for sample in it["values"]] for it in result}


@pytest.mark.long
def test_a_real_pair_feeds_forty_tenants_across_a_failover_and_the_death_of_a_node(group, pharos, mock):
    teams, names = Teams(group, pharos, LIMITS), [f"team-{number}" for number in range(40)]
    # No two scrapes have the same value, so each sample shows which server it came from.
    scrapes = itertools.count()
    exporter = mock(lambda _: Response(200, f"# HELP work_total Work.\n# TYPE work_total counter\nwork_total {next(scrapes)}\n", {"Content-Type": "text/plain"}))
    targets = [{"targets": [exporter.address], "labels": {"team": name, "instance": name}} for name in names]

    def start(replica, node):
        queue = {"batch_send_deadline": "500ms", "max_backoff": "500ms"}
        write = {"url": f"{url(node)}/api/v1/write", "authorization": {"credentials": teams.tokens["sender"]}, "queue_config": queue}
        config = {
            "global": {"scrape_interval": "2s", "external_labels": {"cluster": "eu", "__replica__": replica}},
            "scrape_configs": [{"job_name": "work", "static_configs": targets}],
            "remote_write": [{**write, "metadata_config": {"send_interval": "2s"}}],
        }
        return group.prometheus("prometheus", config=json.dumps(config)).ready()

    def wait_for_samples(after_ms):
        def have_arrived():
            status, response = teams.get("|".join(names), "query", query=f"count(timestamp(work_total) > {after_ms / 1000})")
            return status == 200 and [it["value"][1] for it in response["data"]["result"]] == ["40"]

        time.sleep(max(0, after_ms - now()) / 1000)
        eventually("all tenants have new samples", have_arrived)

    first = start("a", teams.nodes[0])
    wait_for_samples(now())
    second = start("b", teams.nodes[1])
    wait_for_samples(now() + 8000)
    teams.nodes[2].kill()
    wait_for_samples(now() + 8000)
    first.kill()
    end = now() + 2 * TIMEOUT_MS
    wait_for_samples(end + 2000)

    # The first server comes back only to show what it had scraped.
    (first.folder / "config").write_text("")
    first.start()
    first.ready()
    for name in names:
        asked = {"query": f'work_total{{team="{name}"}}[1h]', "time": end / 1000}
        [(labels, stored)] = samples_by_series(teams.data(name, "query", **{**asked, "query": "work_total[1h]"})["result"]).items()
        of_first, of_second = (samples_by_series(server.data("/api/v1/query", **asked)["result"])[labels] for server in (first, second))

        # A Prometheus may not send the scrapes from before its remote write has started.
        before = [sample for sample in stored if sample in of_first]
        after = stored[len(before) :]
        assert before and after and of_first.index(before[0]) <= 1, name
        assert before == of_first[of_first.index(before[0]) :][: len(before)] and after == of_second[-len(after) :], name
        # A busy Prometheus skips scrapes, and the first server dies with samples in its queue.
        interval = max(later[0] - earlier[0] for scraped in (of_first, of_second) for earlier, later in itertools.pairwise(scraped))
        assert after[0][0] - before[-1][0] <= TIMEOUT_MS / 1000 + 2 * interval, name
        assert help_texts_despite_a_dead_node(teams, name) == ["Work."]
    assert teams.data(FALLBACK, "labels") == []


def help_texts_despite_a_dead_node(teams, tenant):
    return [entry["help"] for entry in teams.get(tenant, "metadata")[1]["data"]["work_total"]]
