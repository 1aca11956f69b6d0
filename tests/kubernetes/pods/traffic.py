"""Writes and queries without a break, and records what the clients saw."""

import itertools
import json
import threading
import time
from collections.abc import Callable
from urllib.parse import urlencode

from client import Client
from samples import compressed, now, series
from servers import WRITE_HEADERS

# Enough instances to reach nearly every partition with each request.
SERIES = 48
PAUSE_SECONDS = 0.5


class Requests(threading.Thread):
    """Repeats a request, which returns its error or nothing."""

    def __init__(self, request: Callable[[], str | None]) -> None:
        super().__init__(daemon=True)
        self.request, self.stopping = request, threading.Event()
        self.outcomes: list[str | None] = []
        self.start()

    def run(self) -> None:
        while not self.stopping.wait(PAUSE_SECONDS):
            error = self.request()
            self.outcomes.append(error and f"{time.strftime('%X', time.gmtime())} {error}")

    def take(self) -> list[str | None]:
        """Returns the outcomes since the last call, up to the latest success, so that no run of failures is split."""
        assert self.is_alive()
        count = max((at + 1 for at, error in enumerate(self.outcomes) if not error), default=0)
        taken = self.outcomes[:count]
        del self.outcomes[:count]
        return taken


def failures_in_a_row(outcomes: list[str | None]) -> int:
    return max((len(list(run)) for failed, run in itertools.groupby(outcomes, bool) if failed), default=0)


class Traffic:
    """Each write has one sample for every series, whose value is its timestamp. Each query reads the last acknowledged write."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.acknowledged: list[int] = []
        self.wrong_results: list[str] = []
        self.unacknowledged: int | None = None
        self.requests = {"writes": Requests(self._write), "queries": Requests(self._query)}

    def _write(self) -> str | None:
        # A failed write is repeated, as Prometheus does.
        at = self.unacknowledged = self.unacknowledged or now()
        body = compressed(*(series("written", [at], float(at), instance=str(number)) for number in range(SERIES)))
        status, response = self.client.ask("POST", "/api/v1/write", body, WRITE_HEADERS)
        if status != 204:
            return f"{status} {response[:300]!r}"
        self.acknowledged.append(at)
        self.unacknowledged = None
        return None

    def _query(self) -> str | None:
        at = self.acknowledged[-1] if self.acknowledged else 0
        status, response = self.client.ask("GET", "/api/v1/query?" + urlencode({"query": f"count(written == {at})", "time": at / 1000}))
        if status != 200:
            return f"{status} {response[:300]!r}"
        if at and [element["value"][1] for element in json.loads(response)["data"]["result"]] != [str(SERIES)]:
            self.wrong_results.append(f"the write at {at}: {response!r}")
        return None

    def read_back(self) -> int:
        """Checks that every acknowledged sample is stored with its value, and returns their number."""
        expected = {(at, at) for at in self.acknowledged[:]}
        found = self.client.query("written[1d]")
        assert len(found) == SERIES
        for one in found:
            lost = expected - {(round(seconds * 1000), float(value)) for seconds, value in one["values"]}
            assert not lost, f"{one['metric']} has lost {sorted(lost)}"
        return len(expected) * SERIES

    def stop(self) -> None:
        for requests in self.requests.values():
            requests.stopping.set()
            requests.join()
