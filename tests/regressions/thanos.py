"""Starts the components of a real Thanos on loopback, with a folder as their bucket."""

import json
from pathlib import Path

from samples import output
from servers import Server, Servers, free_port


def address() -> str:
    return f"127.0.0.1:{free_port()}"


def objstore(bucket: Path) -> str:
    return "--objstore.config=" + json.dumps({"type": "FILESYSTEM", "config": {"directory": str(bucket)}})


def start(group: Servers, component: str, grpc_address: str, *flags: str) -> Server:
    return group.start(["thanos", component, "--http-address=127.0.0.1:{port}", f"--grpc-address={grpc_address}", *flags])


def compact(bucket: Path, work: Path, *flags: str) -> None:
    at_once = ["--consistency-delay=0s", "--delete-delay=0s"]
    output("thanos", "compact", objstore(bucket), f"--data-dir={work}", f"--http-address={address()}", *at_once, *flags)
