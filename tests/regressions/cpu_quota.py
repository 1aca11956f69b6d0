"""Limits the CPU time of servers as a container runtime does, with a cgroup for each. That needs root."""

import os
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import Servers

ROOT = Path("/sys/fs/cgroup")
IS_VERSION_2 = (ROOT / "cgroup.controllers").exists()
PARENT = ROOT if IS_VERSION_2 else ROOT / "cpu"
QUOTA_FILE = "cpu.max" if IS_VERSION_2 else "cpu.cfs_quota_us"
WEIGHT_FILE = "cpu.weight" if IS_VERSION_2 else "cpu.shares"
# The kernel's default, which Kubernetes keeps.
PERIOD_US = 100_000


class Quota:
    """Gives each server that `program` starts the same quota. It begins at one core, by which a node sizes its thread pools.

    After `share`, all servers are in one cgroup, and have one quota together.
    """

    def __init__(self, group: Servers, pharos: str) -> None:
        # The name of a cgroup is this and the ID of its process.
        self.prefix = f"{group.folder.name}-"
        cgroup = f"{PARENT}/{self.prefix}$$"
        enter = f"mkdir {cgroup}\necho {PERIOD_US} >{cgroup}/{QUOTA_FILE}\necho $$ >{cgroup}/cgroup.procs"
        launcher = group.folder / "launch.sh"
        launcher.write_text(f'#!/bin/sh -e\n{enter}\nexec "{pharos}" "$@"\n')
        launcher.chmod(0o755)
        self.program = str(launcher)

    def share(self) -> None:
        first, *others = self.cgroups()
        for cgroup in others:
            (first / "cgroup.procs").write_text(cgroup.name.removeprefix(self.prefix))
            cgroup.rmdir()

    def cgroups(self) -> list[Path]:
        return sorted(PARENT.glob(f"{self.prefix}*"))

    def write(self, file: str, value: int) -> None:
        for cgroup in self.cgroups():
            (cgroup / file).write_text(str(value))

    def enforce(self, cores: float) -> None:
        """The servers also get a high weight, so that other tests cannot keep them from using their quota."""
        self.write(QUOTA_FILE, int(cores * PERIOD_US))
        self.write(WEIGHT_FILE, 10_000)

    def lift(self) -> None:
        self.write(WEIGHT_FILE, 100 if IS_VERSION_2 else 1024)
        self.write(QUOTA_FILE, PERIOD_US)

    def cores_of_busiest(self, seconds: float) -> float:
        def used(cgroup: Path) -> float:
            processes = (cgroup / "cgroup.procs").read_text().split()
            stats = [Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split() for process in processes]
            return sum(int(stat[11]) + int(stat[12]) for stat in stats) / os.sysconf("SC_CLK_TCK")

        before = {cgroup: used(cgroup) for cgroup in self.cgroups()}
        time.sleep(seconds)
        return max(used(cgroup) - earlier for cgroup, earlier in before.items()) / seconds


@pytest.fixture(name="quota")
def quota_fixture(group: Servers, pharos: str) -> Iterator[Quota]:
    quota = Quota(group, pharos)
    try:
        yield quota
    finally:
        quota.lift()
        for server in group.started:
            server.kill()
        for cgroup in quota.cgroups():
            cgroup.rmdir()
