"""How a node addresses its bucket, and which failures of the store it outlasts."""

import pytest
from mocks import CLAIM, ONE_PARTITION, STATIC_KEYS, ListedStore, Response, Store, environment, mock_fixture, starts  # noqa: F401
from samples import ADMIN, QUICK_SEALS, SEAL_DELAY, START, metric, push_document, series, write
from servers import eventually

SLOW_DOWN = "<Error><Key>p/v1/cluster.json</Key><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>"


@pytest.fixture
def node(group, pharos):
    def start(cloud, *flags, **variables):
        variables = environment(group.folder, cloud, **STATIC_KEYS, **variables)
        return group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", *flags, environment=variables)

    return start


def test_a_throttled_read_is_retried_more_than_ten_times(node, mock):
    """The release gave up after ten retries, which took about 3 seconds."""
    store, throttled = Store(), []

    def respond(request):
        # The response to the new claim says that it exists, as after a lost response, so the node reads it back.
        if request.method == "PUT" and CLAIM not in store.objects:
            store(request)
        elif request.method == "GET" and request.path in store.objects and len(throttled) < 11:
            throttled.append(request)
            return Response(503, SLOW_DOWN)
        return store(request)

    has_started = starts(node(mock(respond)))
    assert len(throttled) == 11
    assert has_started


@pytest.mark.parametrize("variable", ["AWS_BUCKET", "AWS_BUCKET_NAME"])
def test_the_flag_names_the_bucket_whatever_the_environment_says(node, mock, variable):
    """The release silently wrote to the bucket that the variable named."""
    store = Store()
    node(mock(store), **{variable: "other"}).ready()
    assert {path.split("/")[1] for path in store.objects} == {"right"}


def test_virtual_hosted_style_puts_the_bucket_in_the_host_name(node, mock):
    """The release named the bucket neither in the host nor in the path."""
    cloud = mock(Store())
    # The mock is also the proxy, so that no host name is resolved.
    endpoint = f"localhost:{cloud.server_port}"
    node(cloud, AWS_ENDPOINT_URL=f"http://{endpoint}", AWS_PROXY_URL=cloud.url, AWS_VIRTUAL_HOSTED_STYLE_REQUEST="true").ready()
    assert cloud.requests[0].path == "/p/v1/cluster.json"
    assert {request.headers["Host"] for request in cloud.requests} == {f"right.{endpoint}"}


def test_a_deletion_that_is_throttled_inside_a_200_is_retried(node, mock):
    """The release took SlowDown in the result of DeleteObjects as final, and left the object behind."""
    store, throttled = Store(), []

    def respond(request):
        # A node deletes its claim again if the store ignores conditions, which is the quickest way to cause a deletion.
        del request.headers["If-None-Match"]
        if "delete" in request.query and not throttled:
            throttled.append(request)
            return Response(200, f"<DeleteResult>{SLOW_DOWN}</DeleteResult>")
        return store(request)

    assert not starts(node(mock(respond)))
    assert throttled
    assert CLAIM not in store.objects


def test_a_resumed_download_that_starts_at_another_offset_is_not_used(node, mock):
    """The release appended the whole object to its first bytes, took another cluster's claim for corrupt, and overwrote it."""
    store, reads = Store(), []
    claim = store.objects[CLAIM] = b'{"format":1,"cluster":"another","mark":"m"}'

    def respond(request):
        if (request.method, request.path) != ("GET", CLAIM):
            return store(request)
        reads.append(request)
        # Each download is cut. HTTP allows a server or a proxy to ignore the range of the request that resumes it.
        return Response(200, claim, Store.HEADERS, cut_at=None if "Range" in request.headers else 10)

    starts(node(mock(respond)))
    assert reads[1].headers["Range"].startswith("bytes=10-")
    assert store.objects[CLAIM] == claim


def test_a_cluster_keeps_writing_to_a_store_that_has_begun_to_refuse_conditions(node, mock):
    """The release was ready, but did not back up its state."""
    store, refused = ListedStore(), []

    def respond(request):
        if refused and request.headers["If-None-Match"]:
            return Response(501, "<Error><Code>NotImplemented</Code></Error>")
        return store(request)

    cloud = mock(respond)
    server = node(cloud, ADMIN, QUICK_SEALS).ready()
    server.kill()
    refused.append(True)
    server.start()

    write(server.ready(), series("m", [START, START + SEAL_DELAY + 60_000]))
    push_document(server, "limits.yml", "default: {series_limit: 12345}")
    eventually("the block is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 1, 30)
    eventually("the document is backed up", lambda: any(b"12345}" in it for it in store.objects.copy().values()), 30)

    store.objects.clear()
    server.kill()
    assert not starts(node(cloud))
    assert CLAIM not in store.objects
