"""The commands of the manual, as they behave once TLS is on."""

import re
import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

MANUAL = Path(__file__).parents[2] / "docs/manual"


def test_no_url_of_a_curl_command_has_a_character_that_http2_rejects():
    """The command that deletes series had quotes in its URL."""
    text = "\n".join(page.read_text() for page in MANUAL.glob("*.md")).replace("\\\n", " ")
    urls = re.findall(r"^ *curl .*?'(https?://[^']*)'", text, re.MULTILINE)
    assert urls
    assert [url for url in urls if re.search('["<>]', url)] == []


def test_the_default_settings_of_python_accept_the_certificates_of_the_manual(tmp_path):
    """The authority had no keyUsage."""
    commands = re.search(r"^ +openssl req .*?^ +done$", (MANUAL / "cluster.md").read_text(), re.MULTILINE | re.DOTALL)
    assert commands
    subprocess.run(["sh", "-ec", commands[0].replace("a b c", "a")], cwd=tmp_path, check=True, capture_output=True)

    node = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    node.load_cert_chain(tmp_path / "a.pem", tmp_path / "a.key")
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = node.wrap_bio(to_server, to_client, server_side=True)
    client = ssl.create_default_context(cafile=tmp_path / "ca.pem").wrap_bio(to_client, to_server, server_hostname="a")
    for side in [client, server] * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    assert client.getpeercert()
