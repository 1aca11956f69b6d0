"""With the default intervals of Prometheus, an emergency evaluation makes up for missed slots, which must page for nothing."""

import json
import time

import pytest
from alerts import Receiver, serving
from mocks import Response, mock_fixture  # noqa: F401
from outages import DELAY_MAX, PATIENCE, exposition, job, kill, notifications, notified_at, start
from samples import query, total
from servers import eventually

INTERVAL = 60
# The scrapes of so many targets fall into every part of the outage.
TARGETS = 20
FAULTS = ["Fault", "RecordedFault"]
RULES = [
    {"record": "instance:fault", "expr": "max by (instance) (fault)"},
    {"record": "instance:up", "expr": "avg by (instance) (up{job='flaky'})"},
    {"record": "instance:down", "expr": "up{job='dying'} == 0"},
    {"alert": "Heartbeat", "expr": "vector(1)"},
    {"alert": "Fault", "expr": "fault == 1"},
    {"alert": "RecordedFault", "expr": "instance:fault == 1"},
    {"alert": "StillDown", "expr": "instance:down == 0", "for": "1m"},
]
# A healthy cluster fires neither after one failed scrape, nor before its fourth evaluation.
TRAPS = [
    {"alert": "OneFailedScrape", "expr": "instance:up < 1", "for": "1m"},
    {"alert": "DownFourTimes", "expr": "count_over_time(instance:down[10m]) >= 4"},
]


class Targets:
    def __init__(self):
        self.is_broken = False
        self.failed = set()

    def app(self, _):
        return exposition(f"fault {int(self.is_broken)}\n")

    def dying(self, _):
        return Response(503 if self.is_broken else 200)

    def flaky(self, request):
        """Each target fails once."""
        if not self.is_broken or request.path in self.failed:
            return Response(200)
        self.failed.add(request.path)
        return Response(503)


def next_time(known, after):
    """The first time from `after` on that is a whole number of intervals away from `known`."""
    return after + (known - after) % INTERVAL


@pytest.mark.long
def test_intervals_of_a_minute_neither_delay_an_alert_nor_raise_a_false_one(group, pharos, mock):
    targets = Targets()
    jobs = [job(respond.__name__, mock(respond), TARGETS) for respond in [targets.app, targets.dying, targets.flaky]]
    groups = [{"name": "all", "rules": RULES + TRAPS}, {"name": "apart", "rules": [{**it, "labels": {"apart": "yes"}} for it in TRAPS]}]
    with serving(Receiver()) as receiver:
        survivor, *dead = start(group, pharos, receiver, jobs, json.dumps({"groups": groups}), interval="1m")
        eventually("all targets are scraped", lambda: total(survivor, "count(up == 1)") == 3 * TARGETS, PATIENCE)
        eventually("the heartbeat is notified", lambda: receiver.notified("Heartbeat", "firing"), PATIENCE)
        eventually("its slot is stored", lambda: query(survivor, "ALERTS{alertname='Heartbeat'}"), PATIENCE)
        slot = total(survivor, "timestamp(ALERTS{alertname='Heartbeat'})")
        scrapes = {it["metric"]["instance"]: float(it["value"][1]) for it in query(survivor, "timestamp(fault)")}

        # The worst time for the outage is just before a slot, which a healthy cluster would use.
        time.sleep((slot - 8 - time.time()) % INTERVAL)
        broken_at = kill(dead) / 1000
        targets.is_broken = True
        eventually("the fault is notified", lambda: all(len(notified_at(receiver, name)) == TARGETS for name in FAULTS), 3 * INTERVAL)
        for name in FAULTS:
            # A healthy cluster notifies at the first slot after the next scrape, at the earliest. A second is for near misses.
            healthy = {instance: next_time(slot, next_time(at, broken_at + 1) + 1) for instance, at in scrapes.items()}
            delays = {instance: round(at - healthy[instance], 1) for instance, at in notified_at(receiver, name).items()}
            print(f"{name} is notified so many seconds later: {delays}")
            assert max(delays.values()) <= DELAY_MAX

        # The traps have had their chance by the third slot, and the fourth would make one of them true.
        time.sleep(max(0, broken_at + 2.5 * INTERVAL - time.time()))
        assert len(targets.failed) == TARGETS
        assert {it["labels"]["alertname"] for it in notifications(receiver)} == {"Heartbeat", "StillDown", *FAULTS}
