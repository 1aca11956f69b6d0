"""Runs servers on loopback for the duration of a comparison. `PORTS=19500-19999` restricts them to a port range."""

import ctypes
import errno
import http.client
import json
import os
import random
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

WRITE_HEADERS = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy", "X-Prometheus-Remote-Write-Version": "0.1.0"}

_reservations: list[socket.socket] = []


def free_port() -> int:
    """Reserves a port until this process exits, in the same way as `free_port` in `common/test-server/src/ports.rs`."""
    # The default range is below the ephemeral ports, so that a killed server can bind its port again.
    first, last = map(int, os.environ.get("PORTS", "20000-29999").split("-"))
    while True:
        port = random.randint(first, last)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as reservation, socket.socket() as probe:
            try:
                reservation.bind(f"\0pharos-test-port-{port}")
                probe.bind(("127.0.0.1", port))
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                continue
            _reservations.append(reservation.dup())
            return port


def eventually(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    until = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > until:
            raise SystemExit(f"not within {seconds} s: {what}")
        time.sleep(0.1)


class Server:
    """A server process, whose configuration `config` is written to `{folder}/config`.

    In `config` and `command`, `{port}` and `{folder}` are replaced by the server's port and directory.
    `environment` replaces the variables that the process would inherit.
    """

    def __init__(self, folder: Path, command: list[str], config: str, environment: Mapping[str, str] | None = None) -> None:
        self.folder, self.port, self.environment = folder, free_port(), environment
        *self.command, config = (text.replace("{port}", str(self.port)).replace("{folder}", str(folder)) for text in [*command, config])
        (folder / "config").write_text(config)
        self.start()

    def start(self) -> None:
        with (self.folder / "log").open("a") as log:
            self.process = subprocess.Popen(self.command, stdout=log, stderr=log, env=self.environment)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def ready(self) -> "Server":
        def is_ready() -> bool:
            if self.process.poll() is not None:
                raise SystemExit(f"{self.command[0]} has ended:\n{(self.folder / 'log').read_text()[-2000:]}")
            return self.ask("GET", "/-/ready")[0] == 200

        eventually(f"{self.command[0]} is ready", is_ready)
        return self

    def exchange(self, method: str, path: str, body: bytes, headers: Mapping[str, str]) -> tuple[int, dict[str, str], bytes]:
        """Sends a request and returns the status, headers and body. The status is 0 if there is no response."""
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request(method, path, body, headers)
            answer = connection.getresponse()
            return answer.status, dict(answer.getheaders()), answer.read()
        except (OSError, http.client.HTTPException) as error:
            return 0, {}, str(error).encode()
        finally:
            connection.close()

    def ask(self, method: str, path: str, body: bytes = b"", headers: Mapping[str, str] = {}) -> tuple[int, bytes]:
        status, _, answer = self.exchange(method, path, body, headers)
        return status, answer

    def write(self, compressed: bytes) -> tuple[int, bytes]:
        """Sends a Remote Write 1.0 request."""
        return self.ask("POST", "/api/v1/write", compressed, WRITE_HEADERS)

    def data(self, path: str, **parameters: object) -> Any:
        status, body = self.ask("GET", f"{path}?{urlencode(parameters)}")
        assert status == 200, (self.command[0], path, status, body)
        return json.loads(body)["data"]

    def metric(self, name: str) -> float:
        """Returns the sum of the series of one of the server's own metrics."""
        lines = self.ask("GET", "/metrics")[1].decode().splitlines()
        return sum(float(line.rpartition(" ")[2]) for line in lines if line.startswith((name + " ", name + "{")))

    def cpu_seconds(self) -> float:
        clock = ctypes.c_int()
        assert ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)) == 0
        return time.clock_gettime(clock.value)

    def memory_mib(self) -> float:
        status = dict(line.split(":", 1) for line in Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return int(status["RssAnon"].split()[0]) / 1024

    def children(self) -> list[dict[str, str]]:
        """Returns the fields of `/proc/PID/status` of each running SQL process."""
        found = []
        for listing in Path(f"/proc/{self.process.pid}/task").glob("*/children"):
            for pid in read_if_alive(listing).split():
                fields = (line.split(":", 1) for line in read_if_alive(Path(f"/proc/{pid}/status")).splitlines())
                found.append({name: value.strip() for name, value in fields})
        # A child shares the memory of its parent until it has started its own program and named itself.
        return [child for child in found if child.get("Name") == "pharos-sql" and "RssAnon" in child]


def read_if_alive(path: Path) -> str:
    try:
        return path.read_text()
    except (FileNotFoundError, ProcessLookupError):
        return ""


class Servers:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.started: list[Server] = []

    def start(self, command: list[str], config: str = "", environment: Mapping[str, str] | None = None) -> Server:
        self.started.append(Server(Path(tempfile.mkdtemp(dir=self.folder)), command, config, environment))
        return self.started[-1]

    def prometheus(self, program: str, *flags: str, config: str = "") -> Server:
        return self.start([program, *COMMON_FLAGS, *flags], config)

    def pharos(self, program: str, *flags: str, config: str = "", environment: Mapping[str, str] | None = None) -> Server:
        return self.start([program, "server", *COMMON_FLAGS, *flags], config, environment)


COMMON_FLAGS = ["--config.file={folder}/config", "--storage.tsdb.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]


@contextmanager
def servers() -> Iterator[Servers]:
    with tempfile.TemporaryDirectory(prefix="pharos-alike.") as folder:
        group = Servers(Path(folder))
        try:
            yield group
        finally:
            for server in group.started:
                server.kill()
