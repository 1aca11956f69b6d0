"""Exemplars and metric metadata in remote write."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import cramjam
import pytest
from samples import LIFECYCLE, MINUTE, ONE_PARTITION, compressed, label_fields, metric, now, query, reload, sample_fields, series, url, write
from servers import eventually
from wire import field, fields, take_varint

VERSION_2 = {
    "Content-Type": "application/x-protobuf;proto=io.prometheus.write.v2.Request",
    "Content-Encoding": "snappy",
    "X-Prometheus-Remote-Write-Version": "2.0.0",
}
COUNTER = 1


@pytest.fixture
def server(group, pharos):
    return group.pharos(pharos, ONE_PARTITION, LIFECYCLE).ready()


def exemplar(trace, at):
    return field(3, label_fields({"trace_id": trace}) + field(2, 1.0) + field(3, at))


def traces(server, expression):
    found = server.data("/api/v1/query_exemplars", query=expression)
    return [one["labels"]["trace_id"] for element in found for one in element["exemplars"]]


@pytest.mark.parametrize("expression", ["rate(sold_total[1m])", "max_over_time(sum(increase(sold_total[1m]))[5m:])"])
def test_range_selectors_find_exemplars(server, expression):
    """The release looked only at instant selectors, so a panel that graphs a rate got no exemplars."""
    at = now()
    write(server, series("sold_total", [at], more=exemplar("a", at)))
    assert traces(server, "sold_total") == ["a"]
    assert traces(server, expression) == ["a"]


def test_a_metric_shows_that_exemplars_are_being_replaced(server):
    first = now() - MINUTE
    write(server, series("sold_total", [first], more=exemplar("a", first)))
    assert metric(server, "pharos_storage_exemplars_complete_since_seconds") == 0
    write(server, series("sold_total", [first + 1], more=b"".join(exemplar("a", first + step) for step in range(1, 4097))))
    assert metric(server, "pharos_storage_exemplars_complete_since_seconds") == (first + 1) / 1000


@pytest.mark.parametrize("earlier_by", [0, 10 * MINUTE], ids=["same millisecond", "late"])
def test_an_exemplar_that_is_not_the_newest_of_its_series_is_stored(server, earlier_by):
    """The release acknowledged such an exemplar and dropped it."""
    at = now()
    write(server, series("sold_total", [at], more=exemplar("a", at)))
    write(server, series("sold_total", [at + 1], more=exemplar("b", at - earlier_by)))
    assert sorted(traces(server, "sold_total")) == ["a", "b"]


def test_a_version_2_series_may_have_only_exemplars(server):
    """The release answered 400 to the series in which Prometheus sends its exemplars."""
    at = now()
    symbols = b"".join(field(4, symbol) for symbol in ["", "__name__", "sold_total", "trace_id", "a"])
    labels = field(1, bytes([1, 2]))
    only_exemplar = field(4, field(1, bytes([3, 4])) + field(2, 1.0) + field(3, at))
    request = compressed(symbols, field(5, labels + sample_fields([at])), field(5, labels + only_exemplar))
    assert server.ask("POST", "/api/v1/write", request, VERSION_2) == (204, b"")
    assert traces(server, "sold_total") == ["a"]


def varints(packed):
    at = 0
    while at < len(packed):
        number, at = take_varint(packed, at)
        yield number


class TargetAndDestination(BaseHTTPRequestHandler):
    """Exposes one counter, and notes the type and help with which each metric first arrives over Remote Write 2.0."""

    def do_GET(self):
        body = b"# HELP sold_total Items sold.\n# TYPE sold_total counter\nsold_total 1\n"
        self.respond(200, {"Content-Type": "text/plain; version=0.0.4", "Content-Length": len(body)})
        self.wfile.write(body)

    def do_POST(self):
        request = list(fields(bytes(cramjam.snappy.decompress_raw(self.rfile.read(int(self.headers["Content-Length"]))))))
        symbols = [content.decode() for number, content in request if number == 4]
        written = 0
        for parts in (list(fields(content)) for number, content in request if number == 5):
            words = [symbols[reference] for reference in varints(dict(parts)[1])]
            metadata = {number: take_varint(content, 0)[0] for number, content in fields(dict(parts).get(5, b""))}
            self.server.first.setdefault(words[words.index("__name__") + 1], (metadata.get(1, 0), symbols[metadata.get(3, 0)]))
            written += sum(number == 2 for number, _ in parts)
        self.respond(204, {"X-Prometheus-Remote-Write-Samples-Written": written})

    def respond(self, status, headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, str(value))
        self.end_headers()


@pytest.fixture
def peer():
    with ThreadingHTTPServer(("127.0.0.1", 0), TargetAndDestination) as listening:
        listening.first = {}
        threading.Thread(target=listening.serve_forever, daemon=True).start()
        yield listening
        listening.shutdown()


def test_version_2_sends_metadata_with_the_first_sample_of_a_new_target(server, peer):
    """The release listed the known metadata once a minute, and sent the series of a new target without any until then."""
    address = f"127.0.0.1:{peer.server_port}"
    forwarding = f"""
remote_write:
  - url: http://{address}/write
    protobuf_message: io.prometheus.write.v2.Request
    queue_config: {{batch_send_deadline: 100ms}}
"""
    reload(server, forwarding)

    def is_forwarding():
        write(server, series("probe", [now()]))
        return "probe" in peer.first

    eventually("samples are forwarded", is_forwarding, 30)
    reload(server, forwarding + f"scrape_configs: [{{job_name: shop, scrape_interval: 1s, static_configs: [{{targets: ['{address}']}}]}}]")
    eventually("the target's counter is forwarded", lambda: "sold_total" in peer.first, 30)
    assert peer.first["sold_total"] == (COUNTER, "Items sold.")


@pytest.mark.parametrize("message", ["prometheus.WriteRequest", "io.prometheus.write.v2.Request"])
def test_remote_write_sends_every_accepted_exemplar(group, pharos, server, message):
    """The release guessed from timestamps which of the 4,096 stored exemplars were unsent."""
    destination = group.pharos(pharos).ready()
    settings = f"protobuf_message: {message}, send_exemplars: true, queue_config: {{batch_send_deadline: 100ms}}"
    reload(server, f"remote_write: [{{url: '{url(destination)}/api/v1/write', {settings}}}]")

    def forwards(count):
        write(server, series("probe", [now()]))
        return query(destination, "probe") and metric(destination, "prometheus_tsdb_exemplar_exemplars_appended_total") == count

    eventually("samples are forwarded", lambda: forwards(0), 30)
    at = now()
    for step in (at, at + 1):
        write(server, *(series("many_total", [step], more=exemplar("a", step), item=str(item)) for item in range(5000)))
    eventually("more exemplars arrive than a partition stores", lambda: forwards(10_000), 30)

    at = now()
    write(server, series("sold_total", [at], more=exemplar("new", at)), series("rare_total", [at], more=exemplar("old", at - 10 * MINUTE)))
    eventually("an old exemplar arrives", lambda: forwards(10_002), 30)
    write(server, series("sold_total", [now()], more=exemplar("late", at - 1000)), series("rare_total", [], more=exemplar("alone", at)))
    eventually("a late exemplar and one without a sample arrive", lambda: forwards(10_004), 30)

    assert traces(destination, "sold_total or rare_total") == ["old", "alone", "late", "new"]
    assert metric(server, "prometheus_remote_storage_exemplars_total") == 10_004
