"""Reproduces faults that were reported against a release, from outside the binary that `PHAROS` names.

Each test fails on the release that had the fault and passes on later ones. `make test-regressions` runs them.
"""

import os
import sys
from pathlib import Path

import pytest

sys.path[:0] = [str(Path(__file__).parent.parent / folder) for folder in ["compat", "kubernetes"]]


def pytest_configure(config):
    config.addinivalue_line("markers", "long: only `make test-long` runs this test")


@pytest.fixture(scope="session")
def pharos():
    """The absolute path of the binary under test."""
    program = os.environ.get("PHAROS")
    if not program:
        pytest.exit("set PHAROS to the binary under test", returncode=2)
    return str(Path(program).resolve(strict=True))


@pytest.fixture
def group():
    """Starts servers on loopback, and kills them after the test."""
    from servers import servers

    with servers() as started:
        try:
            yield started
        finally:
            # pytest shows this output only for a test that failed.
            for server in started.started:
                print(f"--- log of {' '.join(server.command)}\n{(server.folder / 'log').read_text(errors='replace')[-1500:]}")
