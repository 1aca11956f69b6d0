"""What remote write, OTLP and the Kubernetes API expect of their peers."""

import json
import time
from collections import Counter

import cramjam
import pytest
from mocks import ONE_PARTITION, Response, as_json, environment, mock_fixture  # noqa: F401
from servers import eventually
from wire import field, fields


@pytest.fixture
def node(group, pharos, mock):
    def start(config):
        return group.pharos(pharos, ONE_PARTITION, config=json.dumps(config), environment=environment(group.folder, mock())).ready()

    return start


def write(server, names):
    sample = field(2, field(1, 1.0) + field(2, int(time.time() * 1000)))
    series = [field(1, field(1, field(1, "__name__") + field(2, name)) + sample) for name in names]
    status, body = server.write(bytes(cramjam.snappy.compress_raw(b"".join(series))))
    assert status == 204, body


def names_in(request):
    series = [content for number, content in fields(bytes(cramjam.snappy.decompress_raw(request.body))) if number == 1]
    labels = [dict(fields(content)) for one in series for number, content in fields(one) if number == 1]
    return [label[2].decode() for label in labels if label[1] == b"__name__"]


def test_remote_write_does_not_resend_a_request_that_got_400(node, mock):
    """The release sent the request again in halves, until it had isolated each rejected series."""
    destination = mock(lambda request: Response(400, "series limit exceeded") if "m_7" in names_in(request) else Response(204))
    queue = {"batch_send_deadline": "100ms", "max_shards": 1}
    server = node({"remote_write": [{"url": destination.url, "queue_config": queue}]})

    def sent():
        return Counter(name for request in destination.requests for name in names_in(request))

    def arrives(name):
        write(server, [name])
        return name in sent()

    eventually("samples are forwarded", lambda: arrives("before"), 30)
    names = [f"m_{number}" for number in range(16)]
    write(server, names)
    eventually("the batch is sent", lambda: set(names) <= set(sent()), 30)
    # There is one shard, so a later sample arrives only after the node is done with the batch.
    eventually("a later sample is forwarded", lambda: arrives("after"), 30)
    assert {name: sent()[name] for name in names} == dict.fromkeys(names, 1)


@pytest.mark.parametrize(("setting", "attempts"), [({}, 2), ({"retry_on_http_429": False}, 1)], ids=["absent", "false"])
def test_remote_write_retries_after_429_unless_that_is_turned_off(node, mock, setting, attempts):
    """The release dropped the samples, unless the response had `Retry-After`."""
    sent = Counter()

    def respond(request):
        names = names_in(request)
        sent.update(names)
        return Response(429 if "limited" in names and sent["limited"] == 1 else 204)

    queue = {"batch_send_deadline": "100ms", "max_shards": 1, **setting}
    server = node({"remote_write": [{"url": mock(respond).url, "queue_config": queue}]})

    def arrives(name):
        write(server, [name])
        return name in sent

    eventually("samples are forwarded", lambda: arrives("before"), 30)
    write(server, ["limited"])
    eventually("the batch is sent", lambda: "limited" in sent, 30)
    eventually("a later sample is forwarded", lambda: arrives("after"), 30)
    assert sent["limited"] == attempts


def export(server, media_type, body):
    status, headers, body = server.exchange("POST", "/api/v1/otlp/v1/metrics", body, {"Content-Type": media_type})
    return status, {name.lower(): value for name, value in headers.items()}["content-type"], body


def test_an_otlp_error_in_protobuf_is_a_status_message(node):
    """The release responded in plain text, which collectors do not show."""
    status, media_type, body = export(node({}), "application/x-protobuf", field(1, b"truncated")[:-1])
    assert (status, media_type) == (400, "application/x-protobuf")
    assert b"protobuf" in dict(fields(body))[2]


def test_a_partly_rejected_otlp_export_in_json_gets_the_reason_in_a_status_message(node):
    """The release gave the reason in plain text, which collectors do not show."""
    server, now = node({}), time.time_ns()

    def gauges(**times):
        metrics = [{"name": name, "gauge": {"dataPoints": [{"asDouble": 1, "timeUnixNano": str(at)}]}} for name, at in times.items()]
        return json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()

    assert export(server, "application/json", gauges(late=now))[0] == 200
    status, media_type, body = export(server, "application/json", gauges(late=now - 30 * 86400 * 10**9, timely=now))
    # The status stays that of Prometheus, because 200 promises that every point is stored.
    assert (status, media_type) == (400, "application/json")
    assert "late" in json.loads(body)["message"]
    assert server.data("/api/v1/query", query="timely")["result"]


def test_the_first_kubernetes_list_may_come_from_the_watch_cache(node, mock):
    """The release asked for a consistent list, which older API servers read from etcd."""

    def respond(request):
        if "watch" in request.query:
            return Response(503)
        more = {} if request.query.get("continue") else {"continue": "next"}
        return as_json({"kind": "PodList", "apiVersion": "v1", "metadata": {"resourceVersion": "7", **more}, "items": []})

    api = mock(respond)
    node({"scrape_configs": [{"job_name": "j", "kubernetes_sd_configs": [{"role": "pod", "api_server": api.url}]}]})

    def lists():
        return [request.query for request in api.requests if request.path == "/api/v1/pods"]

    eventually("both pages are requested", lambda: len(lists()) >= 2, 30)
    first, second = lists()[:2]
    assert first.get("resourceVersion") == "0"
    # An API server rejects a version together with a continuation token.
    assert (second.get("continue"), second.get("resourceVersion")) == ("next", None)
