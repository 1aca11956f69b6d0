"""The feature flags of Prometheus 3.17 do what they do there."""

import json

from mocks import Response, mock_fixture  # noqa: F401
from samples import MINUTE, ONE_PARTITION, compressed, now, query, series, total, url, write
from servers import Server, eventually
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


def test_native_histograms_answer_classic_selectors(group, pharos):
    """The release ignored the feature, so that alerts on `_bucket` never fired."""
    server = group.pharos(pharos, "--enable-feature=promql-native-histograms-as-classic").ready()
    at = now()
    earlier = [histogram([1.0, 2.0, 3.0], [0.5, 1.0], at - 2 * MINUTE), histogram([2.0, 4.0, 6.0], [0.5, 1.0], at - MINUTE)]
    write_v2(server, "size", *earlier, histogram([9.0, 9.0], [1.0], at))
    write(server, series("size_bucket", [at], 7.0, le="1.0"), series("size_bucket", [at], 8.0, le="2.0"))

    def by_bound(expression: str, time: int) -> dict[str, float]:
        return {element["metric"]["le"]: float(element["value"][1]) for element in query(server, expression, time)}

    assert by_bound("size_bucket", at - MINUTE) == {"0.5": 2, "1.0": 6, "+Inf": 12}
    assert by_bound("idelta(size_bucket{le=~'.+0'}[5m])", at - MINUTE) == {"1.0": 3}
    assert by_bound("sum by (le) (size_bucket{le='1.0'})", at) == {"1.0": 16}
    assert by_bound("last_over_time(size_bucket{job=''}[1m:1m] offset -1m)", at) == {"1.0": 9, "+Inf": 18}, "a removed bucket ends"
    assert total(server, "histogram_quantile(0.5, size_bucket)", at - MINUTE) == 1
    assert total(server, "size_sum / size_count", at) == 2
    assert [len(element["values"]) for element in query(server, "size_count[5m]", at)] == [3]
    assert not query(server, "size_count{le='1.0'} or {__name__=~'size_sum'}", at)

    write_v2(server, "size_count", counter(18.0, at, 0))
    assert server.ask("GET", "/api/v1/query?query=sum(size_count)")[0] == 422, "it must not count twice"


def test_counters_without_a_start_count_from_their_first_sample(group, pharos, mock):
    """The release ignored `st-synthesis`."""
    totals = [100, 105, 3, 4]

    def expose(_):
        value = totals.pop(0) if len(totals) > 1 else totals[0]
        lines = ["# TYPE c counter", f"c_total {value}", "# TYPE known counter", f"known_total {value}", "known_created 1"]
        lines += ["# TYPE g gauge", f"g {value}", "# TYPE s summary", f's{{quantile="0.5"}} {value}', f"s_sum {value}", f"s_count {value}"]
        lines += ["# TYPE h histogram", f'h_bucket{{le="+Inf"}} {value}', f"h_sum {value}", f"h_count {value}", "# EOF\n"]
        return Response(200, "\n".join(lines), {"Content-Type": "application/openmetrics-text; version=1.0.0"})

    job = f"job_name: j, scrape_interval: 1s, convert_classic_histograms_to_nhcb: true, static_configs: [{{targets: ['{mock(expose).address}']}}]"
    features = "--enable-feature=st-synthesis,st-storage,use-start-timestamps,promql-experimental-functions"
    server = group.pharos(pharos, ONE_PARTITION, features, config=f"scrape_configs: [{{{job}}}]").ready()
    eventually("four scrapes are stored", lambda: total(server, "count_over_time(g[5m])") >= 4, 60)

    def samples(name: str) -> list[tuple[float, float]]:
        [found] = query(server, f"{name}[5m]")
        return [(at, float(value)) for at, value in found.get("values") or [(at, it["count"]) for at, it in found["histograms"]]]

    for name, expected in {"g s known_total": [100, 105, 3], "c_total s_sum s_count h": [5, 3, 4]}.items():
        assert all([value for _, value in samples(one)[:3]] == expected for one in name.split()), name
    first, second, reset, *_ = (round(at * 1000) for at, _ in samples("g"))
    assert [round(1000 * total(server, "start_timestamp(c_total)", at)) for at in (second, reset)] == [first, reset - 1]


def test_recorded_series_get_a_deduced_type_and_unit(group, pharos):
    """The release ignored `auto-recording-metadata`."""
    expected = {
        "expr: 'topk(1, sent > 0)'": ("counter", "bytes"),
        "expr: 'sent * 2'": ("gauge", None),
        "expr: 'max by (__name__) (sent)'": ("gauge", None),
        "expr: plain_total": ("counter", None),
        "expr: sent, metadata: {unit: bits}": ("counter", "bits"),
        "expr: 'sum(sent)', metadata: {type: counter}": ("counter", None),
        "expr: size, metadata: {type: counter}": ("histogram", None),
        "expr: 'size - size'": ("gaugehistogram", None),
    }
    rules = ", ".join(f"{{record: r{at}, {rule}}}" for at, rule in enumerate(expected))
    (group.folder / "rules.yml").write_text(f"groups: [{{name: g, interval: 1s, rules: [{rules}]}}]")
    features = "--enable-feature=auto-recording-metadata,type-and-unit-labels"
    server = group.pharos(pharos, ONE_PARTITION, features, config=f"rule_files: [{group.folder}/rules.yml]").ready()
    write(server, series("sent", [now()], __type__="counter", __unit__="bytes"), series("plain_total", [now()]))
    write_v2(server, "size", histogram([1.0], [], now()))

    eventually("all rules have a result", lambda: len(query(server, "{__name__=~'r.'}")) == len(expected), 30)
    found = [query(server, f"r{at}")[0]["metric"] for at in range(len(expected))]
    assert [(labels.get("__type__"), labels.get("__unit__")) for labels in found] == list(expected.values())


def test_lookups_get_a_default_range(group, pharos):
    """The release ignored `metadata-default-time-range`."""
    flags = ["--enable-feature=metadata-default-time-range", "--web.metadata.default-time-range=10m"]
    server = group.pharos(pharos, ONE_PARTITION, *flags).ready()
    at = now()
    write(server, series("old", [at - 30 * MINUTE]), series("new", [at]))

    earlier = (at - 25 * MINUTE) / 1000
    for parameters, names in {"": ["new"], f"end={earlier}": ["old"], "start=0": ["new", "old"], f"start=0&end={earlier}": ["old"]}.items():
        response = json.loads(server.ask("GET", f"/api/v1/series?match[]=old&match[]=new&{parameters}")[1])
        assert [labels["__name__"] for labels in response["data"]] == names
        assert ("applied a default" in str(response.get("warnings"))) == ("&" not in parameters)


def test_formatting_can_leave_names_unquoted(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, "--enable-feature=promql-unquoted-utf8-names").ready()
    short = 'sum by (service.name, "a b") (-rate(http.requests{größe="1"}[5m]))'
    assert server.data("/api/v1/format_query", query=short) == short
    long = f"  {short}\n/ on (service.name)\n  {short}"
    assert server.data("/api/v1/format_query", query=long) == long
