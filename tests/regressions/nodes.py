"""Starts clusters, and stops, wipes and restarts their nodes."""

import json
import math
import shutil
import time
from pathlib import Path

from samples import ADMIN
from servers import Server, Servers, eventually, free_port


def store_of(group: Servers) -> Path:
    return group.folder / "objects"


def store_flag(group: Servers) -> str:
    return f"--object-store=file://{store_of(group)}"


def owner_of(store: Path) -> str:
    return str(json.loads((store / "v1/cluster.json").read_text())["cluster"])


def cluster(group: Servers, pharos: str, size: int, *flags: str, config: str = "") -> list[Server]:
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(size)]
    common = [ADMIN, store_flag(group), "--cluster.name=test", f"--cluster.initial-nodes={','.join(addresses)}", *flags]
    nodes = [group.pharos(pharos, *common, f"--cluster.listen-address={address}", config=config) for address in addresses]
    return [node.ready() for node in nodes]


def join_as_query_node(group: Servers, pharos: str, member: Server, *flags: str, config: str = "") -> Server:
    peer = next(word for word in member.command if word.startswith("--cluster.listen-address=")).partition("=")[2]
    joining = ["--cluster.role=query", "--cluster.name=test", f"--cluster.join={peer}", f"--cluster.listen-address=127.0.0.1:{free_port()}"]
    return group.pharos(pharos, store_flag(group), *joining, *flags, config=config).ready()


def start_with(server: Server, *flags: str) -> Server:
    """Starts a stopped node with these flags in place of those of the same names."""
    names = {flag.partition("=")[0] for flag in flags}
    server.command = [*(word for word in server.command if word.partition("=")[0] not in names), *flags]
    server.start()
    return server


def wipe(server: Server) -> None:
    server.kill()
    shutil.rmtree(server.folder / "data")


def status(server: Server) -> dict:
    return dict(server.data("/api/v1/status/cluster"))


def unshipped_seconds(server: Server) -> float:
    """Returns infinity while the age of any partition is unknown."""
    response = json.loads(server.ask("GET", "/api/v1/status/shipping")[1])
    is_unknown = any("no leader has reported" in warning for warning in response.get("warnings", []))
    return math.inf if is_unknown else float(response["data"]["unshipped_age_seconds"])


def wait_until_shipped(server: Server) -> None:
    """Nothing may write meanwhile, because a rule or a scrape can follow each segment too closely for a poll to see the gap."""
    eventually("everything is shipped", lambda: unshipped_seconds(server) == 0, 30)


def wait_until_earlier_writes_are_shipped(server: Server) -> None:
    # A new shipper counts the age from its own start, so it must run before the time is taken.
    eventually("the shipper runs", lambda: unshipped_seconds(server) < math.inf, 30)
    began = time.monotonic()
    eventually("the earlier writes are shipped", lambda: time.monotonic() - began > unshipped_seconds(server), 30)


def log_of(server: Server) -> str:
    return (server.folder / "log").read_text()
