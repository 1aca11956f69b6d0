"""Runs the Helm chart on real pods. `make test-kubernetes` runs these tests through ../run.sh, which isolates them."""

import os
from pathlib import Path

import pytest
from cluster import cluster
from images import pharos_image, sandbox_image
from isolation import assert_isolated
from observer import Observer
from shop import Shop


@pytest.fixture(scope="session")
def api():
    """The control plane of a cluster whose machines have the images `new` and, if its binary is given, `released`."""
    assert_isolated()
    work = Path(os.environ["WORK"])
    folder = work / "images"
    folder.mkdir()
    archives = [sandbox_image(folder), pharos_image(folder, Path.cwd(), os.environ["PHAROS"], "new")]
    if os.environ["RELEASED"]:
        archives.append(pharos_image(folder, work / "released", os.environ["RELEASED"], "released"))
    with cluster(work, archives) as started:
        yield started


@pytest.fixture(scope="module")
def shop(api):
    with Shop(api) as started:
        yield started
        started.shutdown()


@pytest.fixture(scope="module")
def step(client, shop):
    observer = Observer(client, shop)
    yield observer.step
    observer.traffic.stop()
