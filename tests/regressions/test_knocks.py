"""The bucket witnesses an outage even if it limits the writes to one object, but not if it accepts none."""

import threading

from alerts import Receiver, serving
from mocks import ListedStore, Request, Response, mock_fixture  # noqa: F401
from outages import ACTIVE, PATIENCE, exposition, job, kill, start
from samples import metric, total
from servers import eventually
from test_replays import rule_file


def test_a_pending_knock_is_not_written_again(group, pharos, mock):
    """The release needed all of its knocks to be written each second, and so notified minutes late or never."""
    store = ListedStore()
    is_broken = threading.Event()
    is_read_only = threading.Event()

    def respond(request: Request) -> Response:
        # Further survivors would have used up the writes that the key is allowed.
        is_limited = request.path.endswith(".knock") and request.path in store.objects
        if request.method == "PUT" and (is_limited or is_read_only.is_set()):
            return Response(429)
        return store(request)

    jobs = [job("app", mock(lambda _: exposition(f"fault {int(is_broken.is_set())}\n")), 1)]
    with serving(Receiver()) as receiver:
        rules = rule_file("g", {"alert": "Fault", "expr": "fault == 1"})
        survivor, *others = start(group, pharos, receiver, jobs, rules, partitions=1, bucket=mock(respond))
        eventually("the target is scraped", lambda: total(survivor, "count(fault)") == 1, PATIENCE)
        kill(others)
        is_broken.set()
        eventually("the fault is notified", lambda: receiver.notified("Fault", "firing"), PATIENCE)

        # A live node could not respond now, so the pending knocks show nothing.
        is_read_only.set()
        eventually("the evaluation stops", lambda: metric(survivor, ACTIVE) == 0, PATIENCE)
