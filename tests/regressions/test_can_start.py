"""`can-stop` refuses while a node knows that it could not start again."""

import json

import pytest
from mocks import STATIC_KEYS, ListedStore, Response, environment, mock_fixture, starts  # noqa: F401
from nodes import start_with
from samples import ONE_PARTITION, output, run, url
from servers import Server

REVOKED = Response(403, "<Error><Code>InvalidAccessKeyId</Code></Error>")


def refusals(pharos: str, node: Server) -> list[bool]:
    """Asks with and without a lease."""
    asked = [run(pharos, "cluster", "can-stop", f"--url={url(node)}", "--timeout=5s", *flags) for flags in ([], ["--lease=1m"])]
    return [done.returncode != 0 and "could not start again: " in done.stdout + done.stderr for done in asked]


def can_stop(pharos: str, node: Server) -> bool:
    return run(pharos, "cluster", "can-stop", f"--url={url(node)}", "--timeout=60s").returncode == 0


def test_a_node_can_stop_while_its_bucket_is_down_but_not_while_its_key_is_revoked(group, pharos, mock):
    """The release said yes, and then exited at every start."""
    store = ListedStore()
    failures: list[Response] = []
    variables = environment(group.folder, mock(lambda request: failures[-1] if failures else store(request)), **STATIC_KEYS)
    node = group.pharos(pharos, ONE_PARTITION, "--object-store=s3://right/p", environment=variables).ready()
    failures.append(Response(503))
    assert can_stop(pharos, node)

    failures.append(REVOKED)
    assert refusals(pharos, node) == [True, True]
    node.kill()
    assert not starts(start_with(node))


@pytest.mark.parametrize("flag", ["config.file", "web.config.file", "alertmanager.config.file"])
def test_a_node_cannot_stop_while_a_file_that_it_needs_to_start_is_invalid(group, pharos, flag):
    """The release said yes, and then exited at every start."""
    file = group.folder / "file.yml"
    valid = "{route: {receiver: a}, receivers: [{name: a}]}" if flag.startswith("alertmanager") else "{}"
    file.write_text(valid)
    node = group.pharos(pharos, ONE_PARTITION).ready()
    node.kill()
    start_with(node, f"--{flag}={file}").ready()

    file.write_text("unknown_key: 1")
    assert refusals(pharos, node) == [True, True]
    file.write_text(valid)
    assert can_stop(pharos, node)


def test_a_node_that_will_start_with_other_files_can_stop(group, pharos, monkeypatch):
    """A Helm upgrade that turned on TLS waited five minutes for a pod, whose new configuration named a file that it lacked."""
    node = group.pharos(pharos, ONE_PARTITION).ready()
    job = {"job_name": "j", "tls_config": {"ca_file": f"{group.folder}/not-mounted.crt"}}
    (node.folder / "config").write_text(json.dumps({"scrape_configs": [job]}))
    assert refusals(pharos, node) == [True, True]

    output(pharos, "cluster", "can-stop", f"--url={url(node)}", "--timeout=60s", "--skip-start-check")
    monkeypatch.setenv("PHAROS_SKIP_START_CHECK", "1")
    output(pharos, "cluster", "can-stop", f"--url={url(node)}", "--timeout=60s", "--lease=1m")


@pytest.mark.parametrize("section", ["remote_write", "remote_read"])
def test_a_node_cannot_stop_while_the_client_of_another_store_lacks_a_file(group, pharos, section):
    node = group.pharos(pharos, ONE_PARTITION).ready()
    (node.folder / "config").write_text(f"{section}: [{{url: 'http://127.0.0.1:1/', tls_config: {{ca_file: missing}}}}]")
    assert refusals(pharos, node) == [True, True]
    node.kill()
    assert not starts(start_with(node))


def test_the_refusal_does_not_quote_the_configuration(group, pharos):
    node = group.pharos(pharos, ONE_PARTITION).ready()
    (node.folder / "config").write_text("remote_write:\n- url: http://127.0.0.1:1/\n  basic_auth:\n    pasword: planted\n")
    obstacle = node.data("/api/v1/status/cluster", check_start="true")["start_obstacle"]
    assert "could not start again" in obstacle and "planted" not in obstacle
