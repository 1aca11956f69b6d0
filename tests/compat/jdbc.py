#!/usr/bin/env python3
"""Logs in with the Flight SQL JDBC driver in each way, lists tables and runs queries.

It needs Java 17, Maven, which downloads the driver, and the Python package cramjam.
"""

import argparse
import json
import subprocess
import time
from pathlib import Path

import cramjam
from servers import WRITE_HEADERS, Server, Servers, eventually, servers
from wire import field

# The bcrypt hash of the password "secret".
HASH = "$2b$04$5qozDSAxeO6rrGoKE5ok5u6M5MDSZcpbxx2lWCRJmfOAwplYAxhb."
EXPLORED = "tables [up] columns [ts, value, job] keys [] jobs [api, db] values [1.0, 0.0] failing []"
EXPECTED = f"{EXPLORED} end"


def start(group: Servers, pharos: str) -> tuple[Server, str]:
    """Starts a node with two series in the tenant `a`. Returns it, and a token that reads the tenants `a` and `b`."""
    web = group.folder / "web.yml"
    web.write_text("")
    node = group.pharos(pharos, "--web.enable-admin-api", f"--web.config.file={web}").ready()
    sample = field(2, int(time.time() * 1000))
    labels = {job: field(1, field(1, "__name__") + field(2, "up")) + field(1, field(1, "job") + field(2, job)) for job in ["api", "db"]}
    series = b"".join(field(1, labels[job] + field(2, field(1, value) + sample)) for job, value in [("api", 1.0), ("db", 0.0)])
    assert node.ask("POST", "/api/v1/write", bytes(cramjam.snappy.compress_raw(series)), {**WRITE_HEADERS, "X-Scope-OrgID": "a"})[0] == 204
    made = subprocess.run([pharos, "auth", "token"], capture_output=True, text=True, check=True)
    identities = [
        {"name": "token", "token_sha256": made.stderr.split()[-1], "grants": [{"roles": ["read"], "tenants": ["a", "b"]}]},
        {"name": "ann", "user": "ann", "grants": [{"roles": ["read"], "tenants": ["a"]}, {"roles": ["operator"]}]},
    ]
    assert node.ask("PUT", "/api/v1/config/documents/auth.yml?expected=0", json.dumps({"identities": identities}).encode())[0] == 200
    web.write_text(json.dumps({"basic_auth_users": {"ann": HASH}}))
    eventually("the policy is in effect", lambda: node.ask("GET", "/api/v1/labels")[0] == 401)
    return node, made.stdout.strip()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pharos")
    parser.add_argument("--driver-version", default="18.3.0")
    arguments = parser.parse_args()
    with servers() as group:
        artifact = f"-Dartifact=org.apache.arrow:flight-sql-jdbc-driver:{arguments.driver_version}"
        subprocess.run(["mvn", "--quiet", "--batch-mode", "dependency:copy", artifact, "-DoutputDirectory=."], cwd=group.folder, check=True)
        node, token = start(group, arguments.pharos)
        cases = {
            "a token": (f"token={token}&x-scope-orgid=a", EXPECTED),
            "a token as the password": (f"user=any&password={token}&x-scope-orgid=a", EXPECTED),
            "a user and a password": ("user=ann&password=secret", EXPECTED),
            # With a catalog, version 18.3.0 closes its session a second time after it has shut down its channel, and throws.
            "a catalog": ("user=ann&password=secret&catalog=pharos", EXPLORED),
            "an unknown catalog": ("user=ann&password=secret&catalog=other", "Cannot set session option for catalog"),
            "a wrong password": ("user=ann&password=wrong", "UNAUTHENTICATED"),
            "another tenant": (f"token={token}&x-scope-orgid=c", "UNAUTHORIZED"),
        }
        urls = [f"jdbc:arrow-flight-sql://127.0.0.1:{node.port}/?useEncryption=false&{login}" for login, _ in cases.values()]
        java = ["java", "--add-opens=java.base/java.nio=ALL-UNNAMED", "--class-path", str(next(group.folder.glob("*.jar")))]
        done = subprocess.run([*java, str(Path(__file__).with_name("JdbcCheck.java")), *urls], capture_output=True, text=True, timeout=600)
        assert done.returncode == 0, done.stderr
        results = dict(zip(cases, done.stdout.splitlines(), strict=True))
    wrong = [name for name, result in results.items() if cases[name][1] not in result]
    for name, result in results.items():
        print(f"{name}: {result if name in wrong else 'as expected'}")
    raise SystemExit(bool(wrong))


if __name__ == "__main__":
    main()
