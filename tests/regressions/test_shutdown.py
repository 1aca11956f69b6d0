"""SIGTERM ends a node whatever hangs."""

import os
import signal
import threading

from mocks import STATIC_KEYS, Store, environment, mock_fixture  # noqa: F401
from nodes import log_of
from samples import ONE_PARTITION, QUICK_SEALS, minutes, series, write
from servers import eventually


def test_a_seal_is_abandoned_while_the_object_store_hangs(group, pharos, mock):
    """The release waited for the seal for as long as the store did not respond."""
    store, hangs, is_sealing, released = Store(), threading.Event(), threading.Event(), threading.Event()

    def respond(request):
        if hangs.is_set():
            if "anonymous" in request.path + request.query.get("prefix", ""):
                is_sealing.set()
            released.wait()
        return store(request)

    variables = environment(group.folder, mock(respond), **STATIC_KEYS)
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, "--object-store=s3://right/p", environment=variables).ready()
    try:
        hangs.set()
        write(server, series("m", minutes(0, 80)))
        assert is_sealing.wait(30)
        server.process.terminate()
        assert server.process.wait(20) == 0
    finally:
        released.set()


def test_the_deadline_ends_a_node_whose_reload_hangs(group, pharos):
    """The release did not look at the signal until the configuration file had been read."""
    server = group.pharos(pharos, ONE_PARTITION, "--web.shutdown-timeout=2s").ready()
    config, writers = server.folder / "config", []
    config.unlink()
    os.mkfifo(config)
    server.process.send_signal(signal.SIGHUP)

    def is_reading():
        try:
            writers.append(os.open(config, os.O_WRONLY | os.O_NONBLOCK))
        except OSError:
            return False
        return True

    eventually("the node reads the file", is_reading, 15)
    try:
        server.process.terminate()
        assert server.process.wait(20) == 1
        assert "--web.shutdown-timeout" in log_of(server)
    finally:
        os.close(writers[0])
