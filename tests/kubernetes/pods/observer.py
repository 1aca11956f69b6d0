"""Checks after each step of a test what Pharos promises to its clients."""

import itertools
import time
from collections.abc import Iterator
from contextlib import contextmanager

from client import Client
from cluster import wait_until
from shop import ALERTS, Shop
from traffic import Traffic, failures_in_a_row


class Observer:
    def __init__(self, client: Client, shop: Shop) -> None:
        self.client, self.shop, self.traffic = client, shop, Traffic(client)

    @contextmanager
    def step(self, is_outage: bool = False) -> Iterator[None]:
        """No sample may be lost, no result wrong and no alert resolved. Only in an outage may a request fail twice in a row."""
        shop = self.shop
        started, scrapes, notified = time.monotonic(), len(shop.scrapes), len(shop.notified)
        yield
        self._wait_until_everything_works()

        gap = max(after - before for before, after in itertools.pairwise(shop.scrapes[max(scrapes - 1, 0) :]))
        print(
            f"\n    {time.monotonic() - started:.0f} s, at most {gap:.0f} s between scrapes, {len(shop.notified) - notified} notifications"
        )
        print(f"    other alerts: {sorted(shop.alert_names('firing', notified) - set(ALERTS))}")
        outcomes = {kind: requests.take() for kind, requests in self.traffic.requests.items()}
        for kind, taken in outcomes.items():
            errors = [error for error in taken if error]
            print(
                f"    {len(errors)} of {len(taken)} {kind} failed, at most {failures_in_a_row(taken)} in a row", *errors[:5], sep="\n      "
            )
        print(f"    all {self.traffic.read_back()} acknowledged samples were read back")

        assert not self.traffic.wrong_results
        assert not shop.alert_names("resolved") & set(ALERTS)
        assert is_outage or all(failures_in_a_row(taken) <= 1 for taken in outcomes.values())

    def _wait_until_everything_works(self) -> None:
        shop, requests = self.shop, self.traffic.requests.values()
        scrapes, notified, counts = len(shop.scrapes), len(shop.notified), [len(one.outcomes) for one in requests]
        wait_until("requests succeed", lambda: all(None in one.outcomes[count:] for one, count in zip(requests, counts)))
        wait_until("the target is scraped", lambda: len(shop.scrapes) > scrapes + 1)
        wait_until("all alerts are notified again", lambda: shop.alert_names("firing", notified) >= set(ALERTS))
