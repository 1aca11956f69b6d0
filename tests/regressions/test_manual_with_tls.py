"""The commands of the manual, as they behave once TLS is on."""

import re
import socket
import ssl
import subprocess
from contextlib import suppress
from pathlib import Path

from mocks import Certificate
from samples import ONE_PARTITION, output, run
from servers import eventually

MANUAL = Path(__file__).parents[2] / "docs/manual"


def test_curl_may_leave_quotes_unescaped_and_clients_of_grpc_still_get_http2(group, pharos):
    """curl chose HTTP/2, and got PROTOCOL_ERROR."""
    authority = Certificate(group.folder, "authority")
    certificate = Certificate(group.folder, "server", authority)
    web = group.folder / "web.yml"
    web.write_text(f"tls_server_config: {{cert_file: {certificate.file}, key_file: {certificate.key}}}")
    server = group.pharos(pharos, ONE_PARTITION, f"--web.config.file={web}")
    curl = ["curl", "-gsSf", "--noproxy", "*", "--cacert", authority.file]
    eventually("the node is ready", lambda: run(*curl, f"https://127.0.0.1:{server.port}/-/ready").returncode == 0)

    assert '"success"' in output(*curl, f'https://127.0.0.1:{server.port}/api/v1/query?query=up{{job="old"}}>0')
    context = ssl.create_default_context(cafile=authority.file)
    context.set_alpn_protocols(["h2"])
    with context.wrap_socket(socket.create_connection(("127.0.0.1", server.port)), server_hostname="127.0.0.1") as connection:
        assert connection.selected_alpn_protocol() == "h2"


def test_the_default_settings_of_python_accept_the_certificates_of_the_manual(tmp_path):
    """The authority had no keyUsage."""
    commands = re.search(r"^ +openssl req .*?^ +done$", (MANUAL / "setup.md").read_text(), re.MULTILINE | re.DOTALL)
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
