"""Checks that isolate.sh has done its job. As a program, it is a machine's first step."""

import os
import subprocess
from pathlib import Path


def assert_isolated() -> None:
    host = os.environ["HOST_NAMESPACES"].split()
    shared = [namespace for namespace in host if os.readlink(f"/proc/self/ns/{namespace.partition(':')[0]}") == namespace]
    assert host and not shared, f"these namespaces are the host's: {shared}"

    paths = ["/", "/etc", "/usr", "/sys", "/proc/sys/kernel", "/proc/sys/vm", "/proc/sys/fs"]
    writable = [path for path in paths if not os.statvfs(path).f_flag & os.ST_RDONLY]
    assert not writable, f"these folders of the host are writable: {writable}"

    for mount in map(str.split, Path("/proc/self/mountinfo").read_text().splitlines()):
        assert not any(word.startswith(("shared:", "master:")) for word in mount), f"this mount propagates: {mount}"
        assert not mount[-3].startswith("cgroup") or mount[3] == "/", f"this mount shows other control groups: {mount}"

    routes = subprocess.check_output(["ip", "route", "show", "table", "all"], text=True)
    assert "default" not in routes, routes


if __name__ == "__main__":
    assert_isolated()
