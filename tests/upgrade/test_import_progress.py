"""This version completes the imports of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os

from conftest import group, pharos  # noqa: F401
from samples import HOUR, output, reload, run, series, url, write
from servers import eventually
from test_import import FLAGS, count, imported, retention
from test_import_downsampled import at, scraped
from thanos_blocks import write_block


def upgrade(server, program):
    server.process.terminate()
    server.process.wait()
    server.command[0] = program
    server.start()
    server.ready()


def test_an_import_that_a_release_left_incomplete_is_completed(group, pharos, tmp_path):  # noqa: F811
    released = os.environ["PHAROS_RELEASED"]
    write_block(tmp_path, scraped(18), (at(0), at(18)), {})
    server = group.pharos(released, *FLAGS, config=retention("30h")).ready()
    write(server, series("newest", [at(40)]))
    run(released, "import", tmp_path, f"--url={url(server)}")
    assert count(server) == 8 * 60
    reload(server, retention("30d"))
    upgrade(server, pharos)
    output(pharos, "import", tmp_path, f"--url={url(server)}")
    assert count(server) == 18 * 60


def test_samples_that_a_release_has_removed_are_sent_again(group, pharos, tmp_path):  # noqa: F811
    """Releases up to 6894342b keep the progress of samples that they remove."""
    write_block(tmp_path, scraped(18), (at(0), at(18)), {})
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    for _ in range(2):
        assert imported(pharos, server, tmp_path)[0] == 0
        assert count(server) == 18 * 60
        assert server.ask("POST", "/api/v1/admin/tsdb/delete_series?match[]=up")[0] == 204
    upgrade(server, pharos)
    assert imported(pharos, server, tmp_path)[0] == 0
    assert count(server) == 18 * 60


def test_downsampled_blocks_wait_for_the_upgrade(group, pharos, tmp_path):  # noqa: F811
    write_block(tmp_path, scraped(18), (at(0), at(18)), {}, HOUR)
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS).ready()
    refused = run(pharos, "import", tmp_path, f"--url={url(server)}")
    assert refused.returncode == 1 and "upgrade all nodes" in refused.stdout
    upgrade(server, pharos)
    eventually("the new protocol version is in effect", lambda: imported(pharos, server, tmp_path)[0] == 0, 30)
    assert count(server) == 18 * 60
