"""Rules on data that is missing, across reloads, and in the alert history."""

import json

from alerts import PATIENCE, Receiver, serving, webhook
from samples import LIFECYCLE, ONE_PARTITION, now, query, series, url, write
from servers import eventually


def set_rules(group, *rules):
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))


def start(group, pharos, *flags, receiver=None, **config):
    if receiver:
        (group.folder / "alertmanager.yml").write_text(webhook(receiver))
        flags = (*flags, f"--alertmanager.config.file={group.folder}/alertmanager.yml")
    config = json.dumps({"rule_files": [f"{group.folder}/rules.yml"], **config})
    return group.pharos(pharos, ONE_PARTITION, LIFECYCLE, *flags, config=config).ready()


def rules_of(server):
    return server.data("/api/v1/rules")["groups"][0]["rules"]


def wait_for_evaluations(server, count):
    seen = set()
    eventually("the group is evaluated", lambda: seen.add(rules_of(server)[-1]["lastEvaluation"]) or len(seen) > count, PATIENCE)


def test_rules_fail_while_a_remote_store_with_recent_samples_is_down(group, pharos):
    remote = group.pharos(pharos, ONE_PARTITION).ready()
    write(remote, series("temp", [now()], 90.0, instance="remote"))
    set_rules(group, {"alert": "Hot", "expr": "temp > 50"}, {"record": "total", "expr": "sum(temp)"})
    server = start(group, pharos, remote_read=[{"url": f"{url(remote)}/api/v1/read", "read_recent": True}])
    write(server, series("temp", [now()], 10.0))
    eventually("both stores are read", lambda: query(server, "total == 100") and rules_of(server)[0]["state"] == "firing", PATIENCE)

    remote.kill()
    wait_for_evaluations(server, 2)
    hot, total = rules_of(server)
    assert (hot["state"], hot["health"], total["health"]) == ("firing", "err", "err")
    assert hot["lastError"].startswith("remote_read: ")
    assert query(server, "total")[0]["value"][1] == "100"


def test_rules_continue_while_a_remote_store_with_only_history_is_down(group, pharos):
    remote = group.pharos(pharos, ONE_PARTITION).ready()
    remote.kill()
    set_rules(group, {"alert": "Hot", "expr": "temp > 50"})
    server = start(group, pharos, remote_read=[{"url": f"{url(remote)}/api/v1/read"}])
    write(server, series("temp", [now()], 90.0))
    eventually("the alert fires", lambda: rules_of(server)[0]["state"] == "firing", PATIENCE)
