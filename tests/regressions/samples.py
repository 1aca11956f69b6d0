"""Writes and reads samples, and runs commands, with only what every release under test supports."""

import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

import cramjam
from servers import Server, eventually
from wire import field

MINUTE = 60_000
HOUR = 60 * MINUTE
# A time in November 2023 at which an hour begins, and also the compaction windows of one-minute and two-minute blocks.
# Retention counts from the newest sample, so it does not matter how long ago that is.
START = 33_731 * 14 * HOUR
# A block is sealed once the newest sample of its partition is this far beyond its end.
SEAL_DELAY = 66 * MINUTE

ADMIN = "--web.enable-admin-api"
# An import is measured from now, so old blocks need this.
CENTURY = "--storage.tsdb.retention.time=100y"
LIFECYCLE = "--web.enable-lifecycle"
ONE_PARTITION = "--cluster.partitions=1"
# The seal interval also sets how often a node looks for work. This one makes it look every second.
QUICK_SEALS = "--storage.seal-interval=1m"


def now() -> int:
    return int(time.time() * 1000)


def minutes(first: int, end: int) -> range:
    """The timestamps of the minutes from `first` up to `end`, counted from `START`."""
    return range(START + first * MINUTE, START + end * MINUTE, MINUTE)


def label_fields(labels: Mapping[str, str]) -> bytes:
    return b"".join(field(1, field(1, name) + field(2, value)) for name, value in sorted(labels.items()))


def sample_fields(times: Iterable[int], value: float = 1.0) -> bytes:
    return b"".join(field(2, field(1, value) + field(2, at)) for at in times)


def series(name: str, times: Iterable[int], value: float = 1.0, more: bytes = b"", **labels: str) -> bytes:
    """Encodes a Remote Write 1.0 series, followed by the fields in `more`. The series of one instance share a partition."""
    return field(1, label_fields({"__name__": name, "job": "j", "instance": "i", **labels}) + sample_fields(times, value) + more)


def compressed(*parts: bytes) -> bytes:
    return bytes(cramjam.snappy.compress_raw(b"".join(parts)))


def write(server: Server, *encoded: bytes) -> None:
    assert server.write(compressed(*encoded)) == (204, b"")


def query(server: Server, expression: str, at: int | None = None) -> list[dict]:
    return server.data("/api/v1/query", query=expression, **({} if at is None else {"time": at / 1000}))["result"]


def total(server: Server, expression: str, at: int | None = None) -> float:
    """The sum of the values that an instant query returns."""
    return sum(float(element["value"][1]) for element in query(server, expression, at))


def metric(server: Server, selector: str) -> float:
    """The sum of the server's own metrics with this name, or with this name and exactly these labels."""
    lines = (line.rpartition(" ") for line in server.ask("GET", "/metrics")[1].decode().splitlines())
    return sum(float(value) for name, _, value in lines if selector in (name, name.partition("{")[0]))


def reload(server: Server, config: str) -> None:
    (server.folder / "config").write_text(config)
    assert server.ask("POST", "/-/reload")[0] == 200


def confirm(server: Server) -> bool:
    """Confirms a change of the retention, and returns whether one was announced."""
    return server.ask("POST", "/api/v1/admin/retention/confirm")[0] == 200


def confirm_deletion(server: Server) -> None:
    eventually("a deletion is announced", lambda: confirm(server), 30)


def url(server: Server) -> str:
    return f"http://127.0.0.1:{server.port}"


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)


def output(*command: object) -> str:
    """Runs a command that has to succeed, and returns all that it printed."""
    done = run(*command)
    assert done.returncode == 0, done
    return done.stdout + done.stderr


def push_document(server: Server, name: str, text: str) -> None:
    """Writes the first version of a document."""
    status, body = server.ask("PUT", f"/api/v1/config/documents/{name}?expected=0", text.encode())
    assert status == 200, body


def sealed_store(group, pharos: str, name: str, times: range) -> Path:
    """Returns the storage path of a stopped node whose data files have just this series."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS).ready()
    write(server, series(name, times), series("newest", [times.stop + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == len(times), 30)
    server.kill()
    return server.folder / "data"
