"""More senders than connections, and connections that send nothing."""

import asyncio
import http.client
import resource
import socket
import ssl
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress

import pytest
from concurrent_writes import write_through_a_kill
from mocks import Certificate
from samples import ONE_PARTITION, compressed, metric, now, series, total
from servers import COMMON_FLAGS, WRITE_HEADERS, Server, Servers, eventually

EVICTED = 'pharos_http_connections_evicted_total{{state="{}"}}'
STALLED_UPLOAD = b"POST /api/v1/query HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 9\r\n\r\nq"
# The frames of HTTP/2, and their flags.
DATA, HEADERS, SETTINGS, PING, GOAWAY = 0, 1, 4, 6, 7
ACK, END_STREAM, END_HEADERS = 1, 1, 4


@pytest.fixture
def kept() -> Iterator[ExitStack]:
    """Closes connections after the test."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    with ExitStack() as stack:
        yield stack


def with_open_files(group: Servers, pharos: str, ulimit: str) -> Server:
    return group.start(["sh", "-c", f'ulimit {ulimit} && exec "$@"', "sh", pharos, "server", *COMMON_FLAGS, ONE_PARTITION]).ready()


def sender(kept: ExitStack, server: Server) -> http.client.HTTPConnection:
    return kept.enter_context(closing(http.client.HTTPConnection("127.0.0.1", server.port, timeout=30)))


def send(connection: http.client.HTTPConnection, number: int, at: int) -> int:
    connection.request("POST", "/api/v1/write", compressed(series("m", [at], sender=str(number))), WRITE_HEADERS)
    response = connection.getresponse()
    response.read()
    return response.status


def send_from_all(senders: list[http.client.HTTPConnection], at: int) -> set[int]:
    with ThreadPoolExecutor(32) as pool:
        return set(pool.map(lambda number: send(senders[number], number, at), range(len(senders))))


def stall(kept: ExitStack, server: Server, count: int, sent: bytes) -> None:
    for _ in range(count):
        kept.enter_context(socket.create_connection(("127.0.0.1", server.port), timeout=30)).sendall(sent)


def test_600_senders_keep_their_connections_under_a_low_soft_limit(group, pharos, kept):
    """The release let the 513th connection hang, and did not raise its soft limit on open files."""
    server = with_open_files(group, pharos, "-Sn 256")
    senders = [sender(kept, server) for _ in range(600)]
    at = now()

    assert send_from_all(senders, at - 1000) | send_from_all(senders, at) == {204}
    assert total(server, "count_over_time(m[1m])", at) == 1200
    assert metric(server, "pharos_http_connections") > 600
    assert metric(server, "pharos_http_connections_evicted_total") == 0


def test_600_senders_lose_nothing_across_a_kill_and_connect_only_once_more(group, pharos, kept):
    """The release let the 513th connection hang."""
    server = group.pharos(pharos, ONE_PARTITION).ready()
    outcome = asyncio.run(write_through_a_kill(server, senders=600, samples=2, rounds=3))
    assert (outcome.stored, outcome.connects_max) == (3600, 2)


def test_senders_beyond_the_open_files_are_served_and_leave_descriptors_for_storage(group, pharos, kept):
    """The release gave all descriptors to connections, and then accepted no more."""
    server = with_open_files(group, pharos, "-n 400")
    senders = [sender(kept, server) for _ in range(450)]

    assert send_from_all(senders, now()) == {204}
    assert total(server, "m") == 450
    assert server.data("/api/v1/status/flags")["web.max-connections"] == "136"
    assert metric(server, "process_open_fds") < 300


@pytest.mark.parametrize("path", ["/api/v1/write", "/api/v1/otlp/v1/metrics"])
def test_a_push_waits_for_its_turn_and_stalled_uploads_give_up_theirs(group, pharos, kept, path):
    """The release responded with 503 at once, and for as long as the uploads stalled."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.enable-otlp-receiver").ready()
    stall(kept, server, 256, f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-protobuf\r\nContent-Length: 9\r\n\r\n".encode())
    eventually("all are in flight", lambda: metric(server, "pharos_remote_write_in_flight_requests") == 256, 30)

    assert send(sender(kept, server), 0, now()) == 204


def test_the_longest_idle_connection_makes_room_and_the_status_says_so(group, pharos, kept):
    """The release let further connections hang, and reported no problem."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.max-connections=20").ready()
    senders = [sender(kept, server) for _ in range(30)]
    at = now()

    assert {send(connection, number, at) for number, connection in enumerate(senders)} == {204}
    assert [connection.sock.recv(1) for connection in senders[:10]] == [b""] * 10
    assert {send(senders[number], number, at + 1) for number in range(15, 30)} == {204}
    assert metric(server, EVICTED.format("idle")) >= 10
    eventually("the status says so", lambda: b"near its limit of 20 connections" in server.ask("GET", "/api/v1/status/cluster")[1], 30)

    kept.close()
    eventually("the problem ends", lambda: b"near its limit" not in server.ask("GET", "/api/v1/status/cluster")[1], 30)


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def frames(connection: socket.socket) -> Iterator[tuple[int, int, bytes]]:
    """Yields the kind, the flags and the payload of each HTTP/2 frame."""
    with connection.makefile("rb") as file:
        while head := file.read(9):
            yield head[3], head[4], file.read(int.from_bytes(head[:3]))


def test_an_idle_http2_connection_stays_open_until_its_client_has_read_everything(group, pharos, kept):
    """An earlier build closed the socket at once, so that the client's next frame caused a reset."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.max-connections=5").ready()
    client = kept.enter_context(socket.create_connection(("127.0.0.1", server.port), timeout=30))
    # In HPACK, these bytes are GET, http, the authority `h` and the path.
    request = b"\x82\x86\x01\x01h\x04\x0a/-/healthy"
    client.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0) + frame(HEADERS, END_STREAM | END_HEADERS, 1, request))
    received = frames(client)
    assert any(kind == DATA and flags & END_STREAM for kind, flags, _ in received)

    assert {send(sender(kept, server), number, now()) for number in range(10)} == {204}
    assert any(kind == GOAWAY for kind, _, _ in received)
    client.sendall(frame(PING, ACK, 0, next(payload for kind, _, payload in received if kind == PING)))
    assert [kind for kind, _, _ in received] == [GOAWAY]


@pytest.mark.parametrize("sent", [b"", b"GET / HTT", b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0"], ids=["nothing", "half a line", "HTTP/2"])
def test_silent_connections_displace_neither_senders_nor_probes(group, pharos, kept, sent):
    """The release served nobody else until they timed out."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.max-connections=100").ready()
    senders = [sender(kept, server) for _ in range(20)]
    at = now()
    assert send_from_all(senders, at) == {204}

    stall(kept, server, 400, sent)
    assert server.ask("GET", "/-/healthy")[0] == 200
    assert send_from_all(senders, at + 1) == {204}
    eventually("the limit holds", lambda: metric(server, "pharos_http_connections") <= 101, 30)
    assert metric(server, EVICTED.format("silent")) >= 320
    assert metric(server, EVICTED.format("idle")) == 0


def test_stalled_uploads_do_not_keep_a_sender_out(group, pharos, kept):
    """The release served nobody else until they timed out."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.max-connections=20").ready()
    stall(kept, server, 100, STALLED_UPLOAD)

    assert send(sender(kept, server), 0, now()) == 204
    eventually("they are closed", lambda: metric(server, EVICTED.format("stalled")) >= 80, 30)


def test_unfinished_requests_with_long_urls_are_cut_off_and_keep_no_sender_out(group, pharos, kept):
    """The release kept each of them in memory, until a node of 512 MB had none left."""
    server = group.pharos(pharos, ONE_PARTITION, "--memory.limit=512MB").ready()
    with ExitStack() as unfinished:
        for _ in range(40):
            connection = unfinished.enter_context(socket.create_connection(("127.0.0.1", server.port), timeout=30))
            with suppress(ConnectionError):
                connection.sendall(b"GET /api/v1/query?query=" + b"a" * 900_000)

        # The budget of 16 MiB has room for 19 of them.
        eventually("the others are cut off", lambda: metric(server, "pharos_http_long_heads_refused_total") >= 21, 30)
        assert send(sender(kept, server), 0, now()) == 204
    eventually("a long URL is served", lambda: server.ask("GET", "/api/v1/query?query=1" + "+" * 500_000)[0] == 200, 30)


def test_unfinished_tls_handshakes_do_not_keep_a_probe_out(group, pharos, kept):
    """The release served nobody else until they timed out."""
    authority = Certificate(group.folder, "authority")
    certificate = Certificate(group.folder, "server", authority)
    (group.folder / "web.yml").write_text(f"tls_server_config: {{cert_file: {certificate.file}, key_file: {certificate.key}}}")
    server = group.pharos(pharos, ONE_PARTITION, "--web.max-connections=20", f"--web.config.file={group.folder}/web.yml")
    eventually("the node listens", lambda: "Listening on" in (server.folder / "log").read_text(), 30)
    stall(kept, server, 200, b"\x16\x03\x01")

    context = ssl.create_default_context(cafile=authority.file)
    probe = kept.enter_context(closing(http.client.HTTPSConnection("127.0.0.1", server.port, timeout=30, context=context)))
    probe.request("GET", "/-/healthy")
    assert probe.getresponse().status == 200
