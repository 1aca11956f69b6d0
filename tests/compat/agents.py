"""Remote write senders that keep their connections, and the nodes that they write to."""

import asyncio
from collections.abc import Iterable

from servers import WRITE_HEADERS, Server, Servers, eventually, free_port

HEAD = "POST /api/v1/write HTTP/1.1\r\nHost: localhost\r\n" + "".join(f"{name}: {value}\r\n" for name, value in WRITE_HEADERS.items())


class Agent:
    """A sender with one connection. It takes far less CPU time than `http.client`, which leaves the machine to the server."""

    def __init__(self, server: Server) -> None:
        self.port = server.port
        self.streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None
        self.connects = 0

    async def write(self, compressed: bytes) -> int:
        """Returns the status, which is 0 if there is no response. The next request then opens a new connection."""
        try:
            if self.streams is None:
                self.streams = await asyncio.open_connection("127.0.0.1", self.port)
                self.connects += 1
            reader, writer = self.streams
            writer.write(f"{HEAD}Content-Length: {len(compressed)}\r\n\r\n".encode() + compressed)
            head = await reader.readuntil(b"\r\n\r\n")
            await reader.readexactly(int(head.lower().partition(b"content-length:")[2].partition(b"\r")[0] or 0))
            return int(head[9:12])
        except (OSError, asyncio.IncompleteReadError):
            self.close()
            return 0

    def close(self) -> None:
        if self.streams is not None:
            self.streams[1].close()
        self.streams = None


def start_nodes(group: Servers, pharos: str, size: int, *flags: str, config: str = "") -> list[Server]:
    """Starts one node or a cluster, and waits until each partition has its preferred leader."""
    if size == 1:
        return [group.pharos(pharos, *flags, config=config).ready()]

    addresses = [f"127.0.0.1:{free_port()}" for _ in range(size)]
    store = group.folder / f"objects-{len(group.started)}"
    common = [f"--object-store=file://{store}", "--cluster.name=senders", f"--cluster.initial-nodes={','.join(addresses)}", *flags]
    nodes = [group.pharos(pharos, *common, f"--cluster.listen-address={address}", config=config) for address in addresses]
    for node in nodes:
        node.ready()

    def is_at_rest() -> bool:
        partitions = nodes[0].data("/api/v1/status/cluster")["partitions"]
        return all(it["state"] == "ok" and not it.get("move") and len(it["replicas"]) == 3 and it["leader"] == it["replicas"][0]["node"] for it in partitions)

    eventually("the cluster is at rest", is_at_rest)
    return nodes


def summed(servers: Iterable[Server], metric: str) -> float:
    return sum(server.metric(metric) for server in servers)


def value_of(server: Server, expression: str, **parameters: object) -> float:
    """Returns the sum of the values of an instant query."""
    return sum(float(element["value"][1]) for element in server.data("/api/v1/query", query=expression, **parameters)["result"])
