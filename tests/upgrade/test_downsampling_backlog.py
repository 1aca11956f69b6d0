"""This version opens the store of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os

from conftest import group, pharos  # noqa: F401
from samples import MINUTE, SEAL_DELAY, START, metric, minutes, series, write
from servers import eventually
from test_downsampling import FLAGS, SHORT_RETENTION, count, expire, problems


def test_files_that_a_release_left_without_downsampled_files_catch_up(group, pharos):  # noqa: F811
    """With this retention, releases up to 6894342b neither compacted nor downsampled any file."""
    server = group.pharos(os.environ["PHAROS_RELEASED"], *FLAGS, SHORT_RETENTION).ready()
    write(server, series("m", minutes(1, 13)), series("newest", [START + 18 * MINUTE + SEAL_DELAY]))
    eventually("the samples are sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 12, 30)
    server.process.terminate()
    server.process.wait()

    server.command[0] = pharos
    server.start()
    server.ready()
    hourly_files = 'pharos_storage_downsampled_files{resolution="1h"}'
    eventually("each raw file is downsampled", lambda: metric(server, hourly_files) == metric(server, "pharos_storage_files") > 0, 30)
    expire(server)
    assert count(server) == 12
    assert not problems(server)
