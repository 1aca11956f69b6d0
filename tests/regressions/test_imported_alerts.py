"""An imported `ALERTS_FOR_STATE` resumes a timer only if the alert has been active without a break."""

import json

import pytest
from samples import HOUR, LIFECYCLE, MINUTE, ONE_PARTITION, now, output, query, reload, series, total, url, write
from servers import eventually
from thanos_blocks import write_block

HEARTBEAT = {"record": "evaluated", "expr": "vector(1)"}
RULE = {"alert": "Errors", "expr": "errors > 0 # a comment", "for": "1d", "labels": {"team": "of_{{ $labels.instance }}"}}


def load(server, *rules):
    (server.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))
    reload(server, json.dumps({"rule_files": ["rules.yml"]}))


def states(server):
    return {alert["labels"]["instance"]: alert["state"] for alert in server.data("/api/v1/alerts")["alerts"]}


def import_history(pharos, server, folder, minutes_by_instance):
    """Each instance has the minutes since its last evaluation, and those in which it had no errors. Returns when they became active."""
    # The name of the group gives it other evaluation times, so Pharos does not take these samples for its own.
    end = now() // 1000 * 1000 - 5000
    active_at = (end - 30 * HOUR) // 1000
    times = range(end - 4 * HOUR, end + 1, MINUTE)
    history = {"up": [(at, 1) for at in times]}
    for instance, (gap, quiet) in minutes_by_instance.items():
        history[f"errors instance={instance}"] = [(at, (end - at) // MINUTE not in quiet) for at in times]
        own = [(at, active_at) for at in times if at <= end - gap * MINUTE]
        history[f"ALERTS_FOR_STATE alertname=Errors instance={instance} team=of_{instance}"] = own
    write_block(folder / "blocks", history, (times[0], end + 1), {})
    output(pharos, "import", folder / "blocks", f"--url={url(server)}")
    return active_at


@pytest.mark.parametrize("has_group", [False, True])
def test_only_an_unbroken_alert_resumes_its_timer(group, pharos, tmp_path, has_group):
    server = group.pharos(pharos, ONE_PARTITION, LIFECYCLE).ready()
    courses = {f"unbroken-{gap}": (gap, []) for gap in (3, 20, 180)} | {f"broken-{gap}": (gap, [1]) for gap in (3, 20, 180)}
    active_at = import_history(pharos, server, tmp_path, courses | {"ended": (20, range(10))})
    if has_group:
        load(server, HEARTBEAT)
        eventually("the group runs", lambda: query(server, "evaluated"))

    load(server, RULE, HEARTBEAT)
    eventually("the rule is evaluated", lambda: states(server))
    write(server, series("errors", [now()], instance="ended", job=""))
    eventually("the alert that had ended is back", lambda: "ended" in states(server))
    assert states(server) == {name: "firing" if name.startswith("unbroken") else "pending" for name in [*courses, "ended"]}
    eventually("the start is kept", lambda: total(server, 'ALERTS_FOR_STATE{instance="unbroken-180"}') == active_at, 30)
