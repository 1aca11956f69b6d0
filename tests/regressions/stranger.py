"""Starts a node, and sends every route to it as another host and as a page of another origin. Prints the responses as JSON.

    stranger.py PORT COMMAND...

It moves into a network namespace of its own first, in which the default ports are free and nothing else can be reached.
"""

import http.client
import json
import os
import re
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "compat"))
from routes import routes  # noqa: E402
from servers import eventually  # noqa: E402

NODE, OTHER_HOST = "192.0.2.1", "192.0.2.2"
PAGE = {"Origin": "https://other.example", "Sec-Fetch-Site": "cross-site"}


def send(port: int, route: str, server: str, client: str, headers: dict[str, str]) -> dict[str, object]:
    method, path = route.split()
    connection = http.client.HTTPConnection(server, port, timeout=20, source_address=(client, 0))
    try:
        # A valid request for a profile would take long.
        connection.request(method, re.sub(r"\{.*?\}", "x", path) + ("?seconds=x" if "pprof" in path else ""), headers=headers)
        response = connection.getresponse()
        text = response.read(300).decode(errors="replace") if response.status >= 400 else ""
        return {"status": response.status, "text": text, "is_readable": "Access-Control-Allow-Origin" in response.headers}
    except ConnectionRefusedError:
        return {"status": 0, "text": "", "is_readable": False}
    finally:
        connection.close()


def main() -> None:
    if sys.argv[1] != "--inside":
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", sys.executable, __file__, "--inside", *sys.argv[1:]])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    for address in [NODE, OTHER_HOST]:
        subprocess.run(["ip", "address", "add", f"{address}/32", "dev", "lo"], check=True)

    port = int(sys.argv[2])
    node = subprocess.Popen(sys.argv[3:], stdout=sys.stderr)
    try:
        eventually("the node is ready", lambda: node.poll() is not None or send(port, "GET /-/ready", "127.0.0.1", "127.0.0.1", {})["status"] == 200)
        assert node.poll() is None, "the node has exited"
        page = {route: send(port, route, "127.0.0.1", "127.0.0.1", PAGE) for route in routes()}
        host = {route: send(port, route, NODE, OTHER_HOST, {}) for route in routes()}
        print(json.dumps({"page": page, "host": host}))
    finally:
        node.kill()


if __name__ == "__main__":
    main()
