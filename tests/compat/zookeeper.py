#!/usr/bin/env python3
"""Compares serverset and Nerve discovery with promtool, against a real ZooKeeper.

Members are added, changed and removed, and ZooKeeper is occasionally killed. After each round, both a continuously
running Pharos and `pharos check service-discovery` must have the targets that promtool finds.

Needs `apt-get install libzookeeper-java` and `pip install kazoo`.
"""

import argparse
import json
import logging
import subprocess
from contextlib import suppress
from random import Random
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoChildrenForEphemeralsError

from servers import Server, eventually, servers

JOBS = ["serverset", "nerve"]
ZOOKEEPER = [
    "java",
    "-Xmx128m",
    "-XX:TieredStopAtLevel=1",
    "-cp",
    "/usr/share/java/zookeeper.jar",
    "org.apache.zookeeper.server.ZooKeeperServerMain",
    "{folder}/config",
]
ZOOKEEPER_CONFIG = "dataDir={folder}\nclientPortAddress=127.0.0.1\nclientPort={port}\nadmin.enableServer=false\n"
ODD = [b"", b"no JSON", b"{}", b"[]", b"null", b'{"port": "80", "shard": "1"}', b'{"Host": "h", "Port": 1, "Name": "n", "Status": "ALIVE", "Shard": 2}']


def member(chance: Random) -> bytes:
    def endpoint() -> dict[str, Any]:
        return {"host": chance.choice(["a.example", "10.0.0.1", "fd00::1"]), "port": chance.randint(1, 65535)}

    if chance.random() < 0.15:
        return chance.choice(ODD)
    more = {name: endpoint() for name in chance.sample(["http", "http-admin", "ü"], chance.randint(0, 2))}
    optional = {
        "additionalEndpoints": chance.choice([more, more, None]),
        "status": "ALIVE",
        "shard": chance.choice([0, 3, None]),
        "name": chance.choice(["n", None]),
    }
    return json.dumps({"serviceEndpoint": endpoint(), **endpoint(), **{key: value for key, value in optional.items() if chance.random() < 0.8}}).encode()


def change(client: KazooClient, chance: Random) -> None:
    path = "/".join(["", chance.choice(["services", "later"]), *(chance.choice("abcd") for _ in range(chance.choice([0, 1, 2, 2, 2, 2, 2, 3, 3, 3])))])
    if chance.random() < 0.15:
        client.delete(path, recursive=True)
    elif client.exists(path):
        client.set(path, member(chance))
    else:
        with suppress(NoChildrenForEphemeralsError):
            client.create(path, member(chance), makepath=True, ephemeral=path.count("/") > 2 and chance.random() < 0.3)


def shown(targets: list[Any], job: str) -> set[str]:
    every = [target["discoveredLabels"] for target in targets if target["discoveredLabels"]["job"] == job]
    return {json.dumps({name: text for name, text in labels.items() if name.startswith(("__address", "__meta"))}, sort_keys=True) for labels in every}


def compare(node: Server, arguments: argparse.Namespace, job: str) -> int:
    def checked(program: str) -> set[str]:
        command = [program, "check", "service-discovery", str(node.folder / "config"), job, "--timeout=3s"]
        return shown(json.loads(subprocess.run(command, check=True, capture_output=True).stdout) or [], job)

    theirs, ours = checked(arguments.promtool), checked(arguments.pharos)
    if theirs != ours:
        raise SystemExit("\n".join([*(f"only promtool: {one}" for one in theirs - ours), *(f"only pharos: {one}" for one in ours - theirs)]))
    eventually(f"the node has the targets of {job}", lambda: shown(node.data("/api/v1/targets")["droppedTargets"], job) == theirs, 40)
    return len(theirs)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("promtool")
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    chance = Random(arguments.seed)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    with servers() as run:
        keeper = run.start(ZOOKEEPER, ZOOKEEPER_CONFIG)
        # All targets are dropped, so that nothing is scraped.
        section = f"[{{servers: ['127.0.0.1:{keeper.port}'], paths: [/services, /later]}}], relabel_configs: [{{action: drop}}]"
        config = "scrape_configs:\n" + "".join(f"- {{job_name: {job}, {job}_sd_configs: {section}}}\n" for job in JOBS)
        node = run.pharos(arguments.pharos, config=config).ready()
        for at in range(arguments.rounds):
            if at % 3 == 2:
                keeper.kill()
                keeper.start()
            client = KazooClient(f"127.0.0.1:{keeper.port}")
            client.start(timeout=120)
            for _ in range(100):
                change(client, chance)
            print(f"round {at}: equal,", {job: compare(node, arguments, job) for job in JOBS}, flush=True)
            # Closing the session deletes the client's ephemeral nodes.
            client.stop()
            client.close()


if __name__ == "__main__":
    main()
