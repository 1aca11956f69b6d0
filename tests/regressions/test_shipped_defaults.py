"""What each way of starting Pharos leaves open, compared with the table in the manual's page on security."""

import base64
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
from routes import ADMIN_ROUTES
from test_chart import mount, of_kind, pod, render_fixture  # noqa: F401

ROOT = Path(__file__).parents[2]
PUSHES = {"POST /api/v1/write", "POST /api/v1/push", "POST /otlp/v1/metrics", "POST /api/v1/otlp/v1/metrics"}
IMPORTS = {"POST /api/v1/import", "POST /api/v1/rules/backfills"}
UPKEEP = r"GET /debug/pprof/.*|GET /compactor/delete_tenant_status|.*/api/v1/(rules/backfills/\{id\}|status/active_queries/cancel|sources/forget|cluster/stop_lease)"
# The routes that read although their method is POST. A page cannot see their responses.
READS = r"POST .*/api/v1/(query|query_range|query_exemplars|explain|format_query|parse_query|parse_matchers|labels|series|read|sql|status/retention|import/stored)"
MEMBER = ["--cluster.name=a", "--cluster.listen-address=127.0.0.1:9095", "--cluster.initial-nodes=127.0.0.1:9095", "--object-store=file://{folder}/store"]


def access_flags(text: str) -> list[str]:
    return re.findall(r"--(?:no-)?(?:web|auth)\.[a-z.-]+(?:=[^\s\",\]]*)?", text)


def shipped(file: str, pattern: str) -> list[str]:
    """Returns the flags about access in the part of a file that starts the node."""
    found = re.search(pattern, (ROOT / file).read_text(), re.MULTILINE | re.DOTALL)
    assert found, file
    return access_flags(found[0])


def of_make_run() -> list[str]:
    [listen] = re.findall(r"(?m)^LISTEN \?= (.*)", (ROOT / "Makefile").read_text())
    return [flag.replace("$(LISTEN)", listen) for flag in shipped("Makefile", r"^run:.*?\n\n")]


def of_package() -> list[str]:
    parts = [("pharos.service", r"^ExecStart=.*?$"), ("pharos.default", r"^ARGS=.*?$"), ("enable-alerting", r"^sed .*?$")]
    return [flag for file, pattern in parts for flag in shipped(f"deploy/package/{file}", pattern)]


def of_compose() -> list[str]:
    ports = re.findall(r'ports: \["(.*?)"', (ROOT / "deploy/compose/compose.yml").read_text())
    assert ports and all(port.startswith("127.0.0.1:") for port in ports)
    return [*shipped("deploy/compose/compose.yml", r"entrypoint:.*?environment"), *MEMBER]


def is_open(response: dict) -> bool:
    is_off = response["status"] in (404, 503) and not re.search("has no backfill|there is no document", response["text"])
    return response["status"] not in (0, 401, 403) and not is_off


def assert_as_documented(row: str, pharos: str, name: str, flags: list[str], folder: Path) -> None:
    [cells] = [line.split(" | ")[1:] for line in (ROOT / "docs/manual/security.md").read_text().splitlines() if re.match(rf"\| [^|]*{row}[^|]* \|( [^|]+ \|){{4}}$", line)]
    listens, pushes, imports, admin = (cell.strip(" |") for cell in cells)

    (folder / name).symlink_to(pharos)
    (folder / "prometheus.yml").write_text("global: {}")
    (folder / "alertmanager.yml").write_text("{route: {receiver: r}, receivers: [{name: r}]}")
    port = "9093" if name == "alertmanager" else "9090"
    command = [f"./{name}", *(["server"] if name == "pharos" else []), *(flag.replace("{folder}", str(folder)) for flag in flags)]
    done = subprocess.run([sys.executable, Path(__file__).with_name("stranger.py"), port, *command], cwd=folder, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-2000:]
    responses = json.loads(done.stdout)

    page = responses["page"]
    assert [route for route, response in page.items() if response["is_readable"]] == []
    assert [route for route in page if is_open(page[route]) and not re.fullmatch(f"GET .*|{READS}", route)] == []

    opened = {route for route, response in responses["host"].items() if is_open(response)}
    if listens == "Loopback":
        assert {response["status"] for response in responses["host"].values()} == {0}
        return
    assert "GET /api/v1/labels" in opened
    assert opened & PUSHES == (PUSHES if pushes == "Anybody" else set())
    assert opened & IMPORTS == (IMPORTS if imports == "Anybody" else set())

    allowed = {"Operator token": "", "Upkeep": UPKEEP, "Upkeep and reloads": UPKEEP + "|.* /-/reload", "Anybody": ".*"}[admin]
    assert {route for route in opened & ADMIN_ROUTES if not re.fullmatch(allowed, route)} == set()
    assert ("GET /api/v1/config/documents/{name}" in opened) == (admin == "Anybody")


@pytest.mark.parametrize(
    "row, name, flags",
    [
        pytest.param("`make run`", "pharos", of_make_run, marks=pytest.mark.long),
        pytest.param("a package", "pharos", of_package, marks=pytest.mark.long),
        pytest.param("the image", "pharos", lambda: shipped("deploy/image/Containerfile", r"^CMD .*?$")),
        pytest.param("A node of a cluster", "pharos", lambda: MEMBER, marks=pytest.mark.long),
        pytest.param("Compose", "pharos", of_compose, marks=pytest.mark.long),
        pytest.param("link `prometheus`", "prometheus", list, marks=pytest.mark.long),
        pytest.param("link `alertmanager`", "alertmanager", list, marks=pytest.mark.long),
    ],
    ids=["make run", "package", "image", "member", "compose", "prometheus", "alertmanager"],
)
def test_only_what_the_manual_lists_is_open(pharos, tmp_path, row, name, flags):
    """The release stored the samples of any host, and any page could read them."""
    assert_as_documented(row, pharos, name, flags(), tmp_path)


@pytest.mark.long
def test_only_what_the_manual_lists_is_open_with_the_chart(pharos, tmp_path, render):
    """The release gave every pod the admin routes."""
    objects = render()
    encoded = {one["metadata"]["name"]: one.get("data", {}) for one in of_kind(objects, "Secret")}
    secrets = {name: {key: base64.b64decode(value).decode() for key, value in data.items()} for name, data in encoded.items()}
    etc = mount(pod(objects), secrets, tmp_path / "etc")
    flags = access_flags(" ".join(pod(objects)["spec"]["containers"][0]["args"]))
    assert_as_documented("The Helm chart", pharos, "pharos", [*(flag.replace("/etc/", etc) for flag in flags), *MEMBER], tmp_path)
