"""Tests of SQL with real clients. `PHAROS` names the binary, and `tests/node/peers/sql.rs` runs them."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent.parent / "compat"))

import dataset  # noqa: E402
from servers import Server, Servers, servers  # noqa: E402


@pytest.fixture
def group() -> Iterator[Servers]:
    with servers() as started:
        yield started


@pytest.fixture(scope="session")
def node() -> Iterator[Server]:
    """A single node with the data set. It has one query slot, so that a leaked slot fails the next test."""
    with servers() as started:
        nodes = dataset.start(started, 1, "--query.max-memory=32MB", "--query.max-concurrency=1")
        dataset.load(nodes)
        yield nodes[0]
