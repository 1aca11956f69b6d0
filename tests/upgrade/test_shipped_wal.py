"""This version takes over the shipped WAL of the release that `PHAROS_RELEASED` names. `make test-upgrade` runs it."""

import os
import shutil

import pytest
from conftest import group, pharos  # noqa: F401
from nodes import start_with, store_flag, store_of, wait_until_shipped
from samples import ONE_PARTITION, minutes, series, write
from servers import eventually
from test_old_disks import QUICK_SHIPPING, copy_disk, count, put_copy_back


@pytest.mark.parametrize("disk", ["current", "old"])
def test_the_chain_of_the_release_is_replaced_once_the_head_has_its_samples(group, pharos, disk):  # noqa: F811
    server = group.pharos(os.environ["PHAROS_RELEASED"], ONE_PARTITION, store_flag(group), QUICK_SHIPPING).ready()
    write(server, series("m", minutes(0, 10)))
    copy_disk(server)
    write(server, series("m", minutes(10, 49)))
    wait_until_shipped(server)
    server.kill()
    if disk == "old":
        put_copy_back(server)
        shutil.rmtree(store_of(group) / "state/nodes")
    bases = list(store_of(group).glob("wal-v1/*/*.base"))
    assert bases

    server.command[0] = pharos
    wait_until_shipped(start_with(server).ready())
    assert count(server, "m") == 49
    eventually("the old chain is deleted", lambda: not any(base.exists() for base in bases), 30)
