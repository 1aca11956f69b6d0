#!/usr/bin/env python3
"""Tests remote write 1.0 and 2.0 from three nodes to Prometheus 3.16 and VictoriaMetrics under faults.

Nodes are killed, and the connections to the stores fail. Every acknowledged sample must reach each store. A proxy
checks that the samples of each series arrive in order, and that resent samples are identical.

The last trial compares the memory of a node whose destination is down with that of a node without a destination, and
then lets the destination catch up. Needs `pip install cramjam`.
"""

import argparse
import json
import math
import struct
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from random import Random

from cramjam import snappy

from servers import Server, Servers, eventually, free_port, servers
from wire import field, fields, take_varint, varint

VERSIONS = {"1.0": "prometheus.WriteRequest", "2.0": "io.prometheus.write.v2.Request"}
RECEIVER = ["--web.enable-remote-write-receiver", *(f"--web.remote-write-receiver.accepted-protobuf-messages={name}" for name in VERSIONS.values())]
FAULTS = ["500", "429", "429 without Retry-After", "slow", "too slow", "answer lost"]
TIMEOUT_SECONDS = 2
SERIES = 100

Samples = dict[str, dict[int, float]]


def labels(number: int) -> bytes:
    return b"".join(field(1, field(1, name) + field(2, text)) for name, text in [("__name__", "sent"), ("instance", str(number)), ("job", "j")])


def write(node: Server, request: bytes) -> bool:
    return node.write(bytes(snappy.compress_raw(request)))[0] == 204


def write_next(nodes: list[Server], chance: Random, acknowledged: Samples) -> None:
    """Writes one sample of each series, retrying until it is acknowledged."""
    time.sleep(0.002)
    at_ms, values = time.time_ns() // 10**6, [float(chance.randrange(10**6)) for _ in range(SERIES)]
    request = b"".join(field(1, labels(number) + field(2, field(1, value) + field(2, at_ms))) for number, value in enumerate(values))
    eventually("the cluster takes samples", lambda: write(chance.choice(nodes), request))
    for number, value in enumerate(values):
        acknowledged[str(number)][at_ms] = value


def samples_in(body: bytes) -> Iterator[tuple[str, int, float]]:
    """Yields the instance, timestamp and value of each sample in a request of either protocol version."""
    request = list(fields(bytes(snappy.decompress_raw(body))))
    symbols = [text for number, text in request if number == 4]
    for series in (list(fields(message)) for number, message in request if number in (1, 5)):
        texts = []
        for part in (part for number, part in series if number == 1):
            at = 0
            while symbols and at < len(part):
                reference, at = take_varint(part, at)
                texts.append(symbols[reference])
            texts += [] if symbols else [text for _, text in fields(part)]
        instance = dict(zip(texts[::2], texts[1::2]))[b"instance"].decode()
        for sample in (dict(fields(part)) for number, part in series if number == 2):
            yield instance, take_varint(sample[2], 0)[0], struct.unpack("<d", sample.get(1, bytes(8)))[0]


class Way(ThreadingHTTPServer):
    """A proxy that forwards requests to a store unless a fault is set, and records the samples that are accepted."""

    def __init__(self, name: str, store: Server, version: str) -> None:
        super().__init__(("127.0.0.1", free_port()), Passage)
        self.name, self.store, self.version, self.fault = f"{name}, {version}", store, version, ""
        self.taken: Samples = defaultdict(dict)
        # The proxy responds with 500 once this many samples have been accepted.
        self.room = math.inf
        self.counts = Counter[str]()
        self.lock = threading.Lock()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """Ignores connection errors, which are expected when nodes are killed."""

    def note(self, body: bytes) -> None:
        for instance, at_ms, value in samples_in(body):
            known = self.taken[instance]
            if at_ms in known:
                self.counts["repeats" if known[at_ms] == value else "WRONG: other values"] += 1
            elif known and at_ms < next(reversed(known)):
                self.counts["WRONG: out of order"] += 1
            known.setdefault(at_ms, value)

    def has_all(self, acknowledged: Samples, until: float) -> bool:
        while (stored := self.stored()) != acknowledged and time.monotonic() < until:
            time.sleep(2)
        missing = sum(len(own.items() - stored[instance].items()) for instance, own in acknowledged.items())
        print(f"{self.name}: {missing} missing; {dict(sorted(self.counts.items()))}")
        return stored == acknowledged and not any(what.startswith("WRONG") for what in self.counts)

    def stored(self) -> Samples:
        found: Samples = defaultdict(dict)
        if self.name.startswith("Prometheus"):
            for series in self.store.data("/api/v1/query", query="sent[1h]")["result"]:
                found[series["metric"]["instance"]] = {round(at * 1000): float(value) for at, value in series["values"]}
        else:
            for series in map(json.loads, self.store.ask("GET", "/api/v1/export?match[]=sent")[1].splitlines()):
                found[series["metric"]["instance"]] |= dict(zip(series["timestamps"], series["values"]))
        return found


class Passage(BaseHTTPRequestHandler):
    server: Way
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_POST(self) -> None:
        way, fault, length = self.server, self.server.fault, int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) < length:
            return
        if sum(map(len, list(way.taken.values()))) >= way.room:
            fault = "500"
        if fault.startswith(("500", "429")):
            way.counts[fault] += 1
            return self.answer(int(fault[:3]), {"Retry-After": "1"} if fault == "429" else {})
        time.sleep({"slow": TIMEOUT_SECONDS / 2, "too slow": TIMEOUT_SECONDS + 1}.get(fault, 0))
        with way.lock:
            status, headers, said = way.store.exchange("POST", "/api/v1/write", body, dict(self.headers))
            way.counts[f"{fault or 'passed'}: {status or 'down'}"] += 1
            if status // 100 == 2 and (way.name.startswith("Prometheus") or "v2" not in self.headers["Content-Type"]):
                way.note(body)
        if status and fault != "answer lost":
            self.answer(status, {name: text for name, text in headers.items() if name.lower().startswith("x-prometheus")}, said)
        else:
            self.close_connection = True

    def answer(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for name, text in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(name, text)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def victoria_metrics(run: Servers, program: str) -> Server:
    return run.start([program, "-httpListenAddr=127.0.0.1:{port}", "-storageDataPath={folder}/data", "-search.latencyOffset=0s", "-search.disableCache"])


def cluster(run: Servers, program: str, ways: list[Way]) -> list[Server]:
    # Use small batches, so that each round has many.
    queue = "queue_config: {retry_on_http_429: true, batch_send_deadline: 1s, max_samples_per_send: 50, min_shards: 8}"
    config = "remote_write:\n" + "".join(
        f"- {{url: 'http://127.0.0.1:{way.server_port}/', protobuf_message: {VERSIONS[way.version]}, remote_timeout: {TIMEOUT_SECONDS}s, {queue}}}\n"
        for way in ways
    )
    peers = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    flags = [f"--object-store=file://{run.folder}/objects", "--cluster.name=alike", "--cluster.partitions=6", f"--cluster.initial-nodes={','.join(peers)}"]
    return [node.ready() for node in [run.pharos(program, *flags, f"--cluster.listen-address={peer}", config=config) for peer in peers]]


def trouble(nodes: list[Server], ways: list[Way], chance: Random, until: float, counts: Counter[str]) -> None:
    while time.monotonic() < until:
        for way in ways:
            way.fault = chance.choice([*FAULTS, "", "", ""])
        time.sleep(chance.uniform(2, 5))
        node, store = chance.choice(nodes), chance.choice(ways).store
        node.kill()
        # Shut the store down gracefully, because neither store syncs samples before it acknowledges them.
        store.process.terminate()
        store.process.wait()
        counts["kills"] += 1
        time.sleep(chance.uniform(1, 6))
        for server in (node, store):
            server.start()
            server.ready()
    for way in ways:
        way.fault = ""


def faults(run: Servers, arguments: argparse.Namespace) -> bool:
    ways = [Way("Prometheus", run.prometheus(arguments.prometheus, *RECEIVER).ready(), version) for version in VERSIONS]
    ways += [Way("VictoriaMetrics", victoria_metrics(run, arguments.victoria_metrics).ready(), version) for version in VERSIONS]
    nodes, chance, counts = cluster(run, arguments.pharos, ways), Random(arguments.seed), Counter[str]()
    troubles = threading.Thread(target=trouble, args=(nodes, ways, Random(arguments.seed), time.monotonic() + arguments.seconds, counts), daemon=True)
    troubles.start()
    acknowledged: Samples = defaultdict(dict)
    while troubles.is_alive():
        write_next(nodes, chance, acknowledged)
        time.sleep(0.1)
    print(f"{sum(map(len, acknowledged.values()))} samples, {counts['kills']} nodes killed")
    until = time.monotonic() + 90
    return all([way.has_all(acknowledged, until) for way in ways])


def half_round(run: Servers, arguments: argparse.Namespace) -> bool:
    """Kills a node when Prometheus has received part of a round, and restarts it with more shards.

    Batches then mix resent samples with new ones.
    """
    way = Way("Prometheus", run.prometheus(arguments.prometheus, *RECEIVER).ready(), "1.0")
    queue = "{min_shards: SHARDS, max_shards: SHARDS, max_samples_per_send: 200}"
    config = f"remote_write: [{{url: 'http://127.0.0.1:{way.server_port}/', queue_config: {queue}}}]\n"
    node, chance = run.pharos(arguments.pharos, config=config.replace("SHARDS", "1")).ready(), Random(arguments.seed)
    acknowledged: Samples = defaultdict(dict)
    write_next([node], chance, acknowledged)
    eventually("samples arrive", lambda: len(way.taken) == SERIES)
    way.room = SERIES * 12
    for _ in range(40):
        write_next([node], chance, acknowledged)
    eventually("a part has arrived", lambda: way.counts["500"])
    node.kill()
    (node.folder / "config").write_text(config.replace("SHARDS", "3"))
    way.room = math.inf
    node.start()
    return way.has_all(acknowledged, time.monotonic() + 300)


def memory(run: Servers, arguments: argparse.Namespace) -> bool:
    series, rounds = 10_000, 2000
    store = victoria_metrics(run, arguments.victoria_metrics).ready()
    store.kill()
    sender = run.pharos(arguments.pharos, config=f"remote_write: [{{url: 'http://127.0.0.1:{store.port}/api/v1/write'}}]\n").ready()
    other = run.pharos(arguments.pharos).ready()
    # A placeholder that is replaced by a timestamp of the same encoded length.
    mark = varint(2**41 + 12345)
    request = b"".join(field(1, labels(number) + field(2, field(1, float(number)) + b"\x10" + mark)) for number in range(series))
    for done in range(1, rounds + 1):
        time.sleep(0.02)
        now = request.replace(mark, varint(time.time_ns() // 10**6))
        assert write(sender, now) and write(other, now)
        if done % (rounds // 5) == 0:
            print(
                f"{done * series} samples: {sender.memory_mib():.0f} MiB with a destination that is down, {other.memory_mib():.0f} MiB without one", flush=True
            )
    store.start()
    store.ready()
    began, most = time.monotonic(), 0.0

    def has_all() -> bool:
        nonlocal most
        most = max(most, sender.memory_mib())
        lines = store.ask("GET", "/metrics")[1].decode().splitlines()
        return any(line.startswith('vm_rows_inserted_total{type="promremotewrite"}') and int(line.split()[1]) >= series * rounds for line in lines)

    eventually("the destination is caught up", has_all, 300)
    print(f"caught up in {time.monotonic() - began:.0f} s with at most {most:.0f} MiB")
    query = "sum(count_over_time(sent[1h]))"
    eventually("it has each sample once", lambda: [one["value"][1] for one in store.data("/api/v1/query", query=query)["result"]] == [str(series * rounds)], 60)
    return True


TRIALS = {trial.__name__: trial for trial in (faults, half_round, memory)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    for program in ("pharos", "prometheus", "victoria_metrics"):
        parser.add_argument(program)
    parser.add_argument("--seconds", type=int, default=180)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--only", choices=TRIALS)
    arguments = parser.parse_args()
    for name in [arguments.only] if arguments.only else TRIALS:
        with servers() as run:
            if not TRIALS[name](run, arguments):
                raise SystemExit(f"{name} has failed")


if __name__ == "__main__":
    main()
