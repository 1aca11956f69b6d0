#!/usr/bin/env python3
"""Copies a bucket of a real S3 server at random moments, while its node ingests, seals, compacts and restarts.

Each copy must pass `pharos backup verify`, and restore every sample that was shipped when the copy began. Some runs are
killed, and must leave the previous copy intact. In the end, single objects are removed from a copy: either `verify` names
the loss, or the restore is still complete. Needs `weed` of SeaweedFS.
"""

import argparse
import json
import os
import random
import resource
import shutil
import subprocess
import threading
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import cramjam
from servers import WRITE_HEADERS, Server, Servers, eventually, free_port, servers
from wire import field

START_MS = 1_700_000_000_000
# Each write advances the time of the samples by this much, so that a block is sealed about every second.
STEP_MS = 10_000
WRITE_PAUSE = 0.1
TENANTS = ("anonymous", "shop")
INSTANCES = 6
FLAGS = (
    "--cluster.partitions=2",
    "--storage.seal-interval=2m",
    "--object-store.ship-interval=1s",
    "--object-store.delete-delay=4s",
    "--query.timeout=3s",
)
QUIET_FLAGS = ("--cluster.partitions=2", "--storage.seal-interval=2m")


def start_s3(group: Servers) -> dict[str, str]:
    """Starts SeaweedFS with the bucket `test`, and returns the environment of its clients."""
    environment = {**os.environ, "AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "us-east-1"}
    ports = {f"{part}.port{kind}": free_port() for part in ("admin", "master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    flags = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-admin.ui=false", "-webdav=false", "-s3.port.iceberg=0", "-master.telemetry=false"]
    weed = group.start(["weed", "mini", "-dir={folder}", *flags, *(f"-{name}={port}" for name, port in ports.items())], "", environment)
    eventually("SeaweedFS is ready", lambda: "running and ready" in (weed.folder / "log").read_text())
    master = f"-master=127.0.0.1:{ports['master.port']}.{ports['master.port.grpc']}"
    shell = subprocess.run(["weed", "shell", master], input=b"s3.bucket.create -name test\n", check=True, capture_output=True)
    # The shell exits with success even if a command fails.
    assert b"created bucket test" in shell.stdout, shell
    return {**environment, "AWS_ENDPOINT_URL": f"http://127.0.0.1:{ports['s3.port']}"}


class Writer(threading.Thread):
    """Writes the steps in order. The value of a sample is the number of its step."""

    def __init__(self, node: Server) -> None:
        super().__init__(daemon=True)
        self.node, self.is_stopped = node, False
        # The wall-clock time at which each step was acknowledged.
        self.acknowledged: list[float] = []

    def run(self) -> None:
        # The first write fills the head, so that blocks are sealed from then on.
        steps = range(400)
        while not self.is_stopped:
            if all(self.send(tenant, steps) for tenant in TENANTS):
                self.acknowledged += [time.time()] * len(steps)
                steps = range(steps.stop, steps.stop + 1)
            time.sleep(WRITE_PAUSE)

    def send(self, tenant: str, steps: range) -> bool:
        samples = b"".join(field(2, field(1, float(step)) + field(2, START_MS + step * STEP_MS)) for step in steps)
        labels = [(("__name__", "m"), ("instance", str(instance)), ("job", "j")) for instance in range(INSTANCES)]
        request = b"".join(field(1, b"".join(field(1, field(1, name) + field(2, value)) for name, value in of) + samples) for of in labels)
        body = bytes(cramjam.snappy.compress_raw(request))
        return self.node.ask("POST", "/api/v1/write", body, {**WRITE_HEADERS, "X-Scope-OrgID": tenant})[0] == 204

    def shipped(self) -> int:
        """Returns the number of steps that are in the bucket, according to the node."""
        while True:
            now, partitions = time.time(), self.node.data("/api/v1/status/shipping")["partitions"]
            if len(partitions) == 2:
                until = now - max(partition["unshipped_age_seconds"] for partition in partitions)
                return sum(at < until for at in self.acknowledged)
            time.sleep(0.1)

    def wait_for_shipping(self) -> None:
        """Waits until a new step is shipped. Before that, a node that has just started may count the age from its start."""
        known = len(self.acknowledged)
        eventually("a new step is shipped", lambda: self.shipped() > known)


@dataclass
class Tools:
    group: Servers
    pharos: str
    environment: dict[str, str]

    def command(self, *words: object) -> subprocess.Popen[str]:
        line = [self.pharos, "backup", *map(str, words), "-o", "json"]
        return subprocess.Popen(line, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def copy(self, source: object, target: object) -> dict[str, float]:
        process = self.command("copy", source, target)
        printed, errors = process.communicate()
        assert process.returncode == 0, errors
        return json.loads(printed)

    def holes(self, store: object) -> list[dict[str, object]]:
        process = self.command("verify", store)
        printed, errors = process.communicate()
        assert printed, errors
        holes = json.loads(printed)["holes"]
        assert process.returncode == bool(holes)
        return holes

    def assert_restores(self, store: Path, cluster: str, steps: int) -> int:
        """Restores from a directory and removes it. Returns the number of samples that were required."""
        flags = (f"--object-store=file://{store}", f"--object-store.restore-from={cluster}", "--object-store.restore-force")
        node = self.group.pharos(self.pharos, *QUIET_FLAGS, *flags).ready()
        for tenant in TENANTS:
            path = f"/api/v1/query?query=m%5B10d%5D&time={(START_MS + (steps - 1) * STEP_MS) / 1000}"
            status, body = node.ask("GET", path, headers={"X-Scope-OrgID": tenant})
            assert status == 200, body
            found = [[int(value) for _, value in series["values"]] for series in json.loads(body)["data"]["result"]]
            assert found == [list(range(steps))] * INSTANCES, f"{tenant} has {list(map(len, found))} samples instead of {steps}"
        node.kill()
        shutil.rmtree(store)
        return steps * INSTANCES * len(TENANTS)


def linked(store: Path, target: Path) -> Path:
    """Copies a directory with hard links, which is safe because a node replaces objects instead of changing them."""
    return shutil.copytree(store, target, copy_function=os.link)


def cluster_of(store: Path) -> str:
    return json.loads((store / "v1/cluster.json").read_text())["cluster"]


def copy_under_load(tools: Tools, node: Server, writer: Writer, copies: int) -> tuple[Path, int]:
    """Returns a complete copy in a directory, and the number of steps that it must have."""
    live, folder, trial = "s3://test/live", tools.group.folder / "copy", tools.group.folder / "trial"
    required: dict[object, int] = {}
    seconds: dict[object, float] = {}
    counts: Counter[str] = Counter()
    for number in range(copies):
        target = (folder, "s3://test/copy")[number % 2]
        time.sleep(random.uniform(0, 3))
        if number % 7 == 6:
            # A new leader replaces the chains of the shipped WAL.
            node.kill()
            node.start()
            node.ready()
            writer.wait_for_shipping()

        def check(target: object = target) -> None:
            assert tools.holes(target) == []
            # A restore changes its store, so it gets a copy of the copy.
            linked(folder, trial) if target == folder else tools.copy(target, trial)
            counts["samples"] += tools.assert_restores(trial, cluster_of(trial), required[target])
            counts["restores"] += 1

        if target in required and number % 3 != 1:
            process = tools.command("copy", live, target)
            time.sleep(random.uniform(0.1, 0.9) * seconds[target])
            process.kill()
            process.communicate()
            counts["interrupted"] += process.returncode < 0
            check()
        required[target], began = writer.shipped(), time.monotonic()
        copied = tools.copy(live, target)
        seconds[target] = time.monotonic() - began
        check()
        print(f"copy {number + 1} to {target}: {copied}, {required[target]} steps restored", flush=True)
    print(f"{copies} complete copies and {counts['interrupted']} interrupted ones: {counts['restores']} restores, {counts['samples']} samples")
    assert counts["interrupted"], "every copy had ended before it was killed"
    return folder, required[folder]


def remove_single_objects(tools: Tools, copy: Path, steps: int) -> None:
    """Verifies the copy without each of its objects, and restores it wherever that passes."""
    paths = [path for path in copy.rglob("*") if path.is_file() and "#" not in path.name]
    random.shuffle(paths)
    cluster, trial, aside = cluster_of(copy), copy.with_name("trial"), copy.with_name("aside")
    named: Counter[str] = Counter()
    passed: Counter[str] = Counter()
    for path in paths:
        kind = path.parent.name if path.parent.name in ("manifests", "copies", "pointers") else path.suffix
        kind = path.name if kind == ".json" else kind
        path.rename(aside)
        if tools.holes(copy):
            named[kind] += 1
        else:
            passed[kind] += 1
            tools.assert_restores(linked(copy, trial), cluster, steps)
        aside.rename(path)
    print(f"of {len(paths)} objects, verify named the loss of {dict(named)}\nit passed without {dict(passed)}; all {passed.total()} of these were restored completely")
    assert not named.keys() & passed.keys(), "the kind of an object determines whether it is redundant"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos", help="the binary")
    parser.add_argument("--copies", type=int, default=20)
    arguments = parser.parse_args()
    with servers() as group:
        tools = Tools(group, str(Path(arguments.pharos).resolve()), start_s3(group))
        node = group.pharos(tools.pharos, *FLAGS, "--object-store=s3://test/live", environment=tools.environment).ready()
        writer = Writer(node)
        writer.start()
        writer.wait_for_shipping()
        copy, steps = copy_under_load(tools, node, writer, arguments.copies)
        writer.is_stopped = True
        writer.join()
        node.kill()
        log = (node.folder / "log").read_text()
        seals, compactions = log.count("wrote a data file"), log.count("compacted")
        print(f"the node sealed {seals} data files and made {compactions} compactions meanwhile")
        assert seals and compactions
        remove_single_objects(tools, copy, steps)
    used = [resource.getrusage(who) for who in (resource.RUSAGE_SELF, resource.RUSAGE_CHILDREN)]
    print(f"{sum(of.ru_utime + of.ru_stime for of in used):.0f} s of CPU time")


if __name__ == "__main__":
    main()
