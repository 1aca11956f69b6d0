#!/usr/bin/env python3
"""Measures the CPU that checking a token adds to a write. It passes below 2%.

The difference would drown in the noise of real writes. It is therefore measured with empty writes, which alternate
between a node with `auth.yml` and one without. Needs a release build and `pip install cramjam`.
"""

import argparse
import hashlib
import http.client
import secrets
import statistics
import subprocess

from cramjam import snappy

from cardinality import now_ms, series
from servers import WRITE_HEADERS, Server, eventually, servers

ROUNDS = 100


def cost_us(node: Server, requests: list[bytes], headers: dict[str, str]) -> float:
    bodies = [bytes(snappy.compress_raw(request)) for request in requests]
    connection = http.client.HTTPConnection("127.0.0.1", node.port, timeout=60)
    before = node.cpu_seconds()
    for body in bodies:
        connection.request("POST", "/api/v1/write", body, WRITE_HEADERS | {"X-Scope-OrgID": "a"} | headers)
        response = connection.getresponse()
        text = response.read()
        assert response.status == 204, text
    connection.close()
    return (node.cpu_seconds() - before) * 1e6 / len(bodies)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("pharos")
    parser.add_argument("--samples", type=int, default=2000, help="samples in a real write")
    options = parser.parse_args()
    with servers() as group:
        plain, protected = (group.pharos(options.pharos).ready(), group.pharos(options.pharos, "--web.enable-admin-api").ready())
        token, policy = f"pharos_{secrets.token_urlsafe(32)}", group.folder / "auth.yml"
        policy.write_text(
            f"identities: [{{name: a, token_sha256: '{hashlib.sha256(token.encode()).hexdigest()}', grants: [{{roles: [write], tenants: [a]}}, {{roles: [operator]}}]}}]"
        )
        push = [options.pharos, "cluster", "config", "push", f"--url=http://127.0.0.1:{protected.port}", "auth.yml", str(policy)]
        eventually("the policy is pushed", lambda: subprocess.run(push, check=False).returncode == 0, 10)
        eventually("the policy is enforced", lambda: protected.write(b"")[0] == 401, 10)
        empty, bearer = [b""] * 100, {"Authorization": f"Bearer {token}"}
        added = statistics.median(cost_us(protected, empty, bearer) - cost_us(plain, empty, {}) for _ in range(ROUNDS))
        labels = [{"__name__": "m", "job": "api", "instance": str(i // 500), "path": str(i)} for i in range(options.samples)]
        start_ms = now_ms() - ROUNDS
        writes = [b"".join(series(one, start_ms + turn) for one in labels) for turn in range(ROUNDS)]
        cost_us(plain, writes[:1], {})
        whole = cost_us(plain, writes[1:], {})
        print(f"a token adds {added:.1f} µs, which is {added / whole:.2%} of the {whole:.0f} µs of a write")
        assert added < 0.02 * whole, "checking a token costs too much"


if __name__ == "__main__":
    main()
