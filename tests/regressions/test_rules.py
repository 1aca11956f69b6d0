"""Rules on data that is missing, across reloads, and in the alert history."""

import json
from contextlib import suppress
from pathlib import Path
from urllib.parse import urlencode

import pytest
from alerts import PATIENCE, Receiver, serving, webhook
from nodes import cluster, owner_of, start_with, store_flag, store_of, wait_until_earlier_writes_are_shipped, wipe
from samples import LIFECYCLE, ONE_PARTITION, now, output, query, series, url, write
from servers import eventually, free_port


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


@pytest.mark.parametrize("threshold", [50, 60], ids=["unchanged", "edited"])
def test_a_rule_that_is_inserted_above_rules_of_the_same_name_resolves_nothing(group, pharos, threshold):
    def rule(room, above):
        return {"alert": "Hot", "expr": f'temp{{room="{room}"}} > {above}', "for": "3s"}

    def active_since():
        return {alert["labels"]["room"]: alert["activeAt"] for alert in server.data("/api/v1/alerts")["alerts"]}

    set_rules(group, rule("a", 50), rule("b", 50))
    with serving(Receiver()) as receiver:
        server = start(group, pharos, receiver=receiver)
        write(server, *(series("temp", [now()], 90.0, room=room) for room in "ab"))
        eventually("both are notified", lambda: len(receiver.notified("Hot", "firing")) >= 2, PATIENCE)
        before = active_since()

        set_rules(group, rule("new", 50), rule("a", threshold), rule("b", threshold))
        assert server.ask("POST", "/-/reload")[0] == 200
        wait_for_evaluations(server, 3)
        assert receiver.notified("Hot", "resolved") == []
        assert active_since() == before


def test_an_alert_has_one_identity_in_the_history_whatever_labels_it_is_sent_with(group, pharos):
    def history(**parameters):
        return sorted(server.data("/api/v1/alert_history", **parameters)["alerts"], key=lambda alert: alert["labels"].get("room", ""))

    # Without `room`, both alerts are sent as one.
    relabeling = [{"action": "labeldrop", "regex": "replica|room"}, {"target_label": "job", "replacement": "other"}]
    config = {"global": {"external_labels": {"region": "eu", "replica": "1"}}, "alerting": {"alert_relabel_configs": relabeling}}
    set_rules(group, {"alert": "Hot", "expr": "temp > 50"})
    with serving(Receiver()) as receiver:
        server = start(group, pharos, "--alerts.history", receiver=receiver, **config)
        at = now()
        write(server, *(series("temp", [at], 90.0, room=room) for room in "ab"))
        sent = receiver.wait_until_notified("Hot", "firing")["labels"]
        assert sent == {"alertname": "Hot", "instance": "i", "job": "other", "region": "eu"}
        eventually("the history is stored", lambda: query(server, "ALERTS") and query(server, 'ALERTS_NOTIFICATIONS{region="eu"}'), PATIENCE)

    for selector, rooms in [("{job!='none'}", "ab"), ("{region='eu'}", "ab"), ("{room='b'}", "b"), ("{room='a',region!='us'}", "a")]:
        found = [(alert["labels"], len(alert["periods"]), len(alert["notifications"])) for alert in history(match=selector)]
        assert found == [({"alertname": "Hot", "instance": "i", "job": "j", "room": room}, 1, 1) for room in rooms], selector
    statement = """SELECT count(*) FROM alert_changes c JOIN alert_notifications n ON c.labels = n.labels
        WHERE c.ts > now() - INTERVAL '1 hour' AND n.ts > now() - INTERVAL '1 hour'"""
    assert server.ask("GET", f"/api/v1/sql?{urlencode({'query': statement, 'format': 'csv'})}")[1].split()[-1] == b"2"


def test_no_value_is_recorded_for_a_time_before_the_node_started(group, pharos):
    """After a recovery, the newest missed evaluation was made up from the samples that were left."""
    rules = [{"record": "evaluated_at", "expr": "vector(time())"}]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "3s", "rules": rules}]}))
    server = start(group, pharos)
    eventually("the rule is evaluated", lambda: query(server, "evaluated_at"), PATIENCE)
    server.kill()
    down_from = now()
    eventually("an evaluation is missed", lambda: now() > down_from + 3000, PATIENCE)
    down_until = now()
    server.start()
    server.ready()
    eventually("the rule is evaluated again", lambda: query(server, f"evaluated_at > {down_until / 1000}"), PATIENCE)
    [recorded] = query(server, "evaluated_at[1h]")
    assert [at for at, _ in recorded["values"] if down_from < at * 1000 < down_until] == []
    times = [at for at, _ in recorded["values"]]
    assert server.metric("prometheus_rule_group_iterations_missed_total") >= round((times[-1] - times[0]) / 3) + 1 - len(times) > 0


@pytest.mark.parametrize("event", ["restore", "recovery", "restart"])
def test_a_query_offset_records_nothing_for_a_time_whose_samples_may_be_lost(group, pharos, event):
    """The offset took the first evaluations after a restore back to the samples that it had lost."""
    rules = [{"record": "evaluated_at", "expr": "vector(time())"}]
    (group.folder / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "query_offset": "6s", "rules": rules}]}))
    address = f"127.0.0.1:{free_port()}"
    member = ["--cluster.name=test", f"--cluster.initial-nodes={address}", f"--cluster.listen-address={address}"]
    server = start(group, pharos, store_flag(group), "--object-store.ship-interval=1s", *member)
    eventually("the rule is evaluated", lambda: query(server, "evaluated_at"), PATIENCE)
    wait_until_earlier_writes_are_shipped(server)
    server.kill()
    stopped, flags = now(), []
    if event == "restore":
        wipe(server)
        flags = [f"--object-store.restore-from={owner_of(store_of(group))}", "--object-store.restore-force"]
    elif event == "recovery":
        output(pharos, "cluster", "recover", "--yes", f"--storage.path={server.folder}/data", store_flag(group))
    started = now()
    start_with(server, *flags).ready()
    ready = now()
    eventually("the rule is evaluated again", lambda: query(server, f"evaluated_at > {ready / 1000}"), PATIENCE)
    [recorded] = query(server, "evaluated_at[1h]")
    times = [at * 1000 for at, _ in recorded["values"] if at * 1000 > stopped - 6000]
    if event == "restart":
        assert times[0] < ready - 1000
    else:
        assert times[0] > started


def test_an_alert_keeps_its_identity_if_it_has_labels_that_the_history_uses(group, pharos):
    """The release listed its periods and its notifications as two alerts, and began it again when its rule moved."""

    def history():
        return sorted((it["labels"]["alertname"], bool(it["periods"]), bool(it["notifications"])) for it in server.data("/api/v1/alert_history")["alerts"])

    def active_since():
        return [alert["activeAt"] for rule in rules_of(server) for alert in rule["alerts"]]

    rules = {"A": "vector(1)", "B": 'ALERTS{alertname="A"}', "C": 'ALERTS_NOTIFICATIONS{alertname="A"}'}
    set_rules(group, *({"alert": name, "expr": expression} for name, expression in rules.items()))
    with serving(Receiver()) as receiver:
        server = start(group, pharos, "--alerts.history", receiver=receiver)
        eventually("all are recorded", lambda: len(query(server, "group by (alertname) (ALERTS and on (alertname) ALERTS_NOTIFICATIONS)")) == 3, PATIENCE)
        assert history() == [(name, True, True) for name in rules]

        before, file = active_since(), group.folder / "rules.yml"
        wait_for_evaluations(server, 2)
        file.write_text(file.read_text().replace('"g"', '"moved"'))
        assert server.ask("POST", "/-/reload")[0] == 200
        wait_for_evaluations(server, 3)
        # The stored start of an alert has whole seconds.
        assert [it[:19] for it in active_since()] == [it[:19] for it in before]


def wakeups(server, thread_name):
    count = 0
    for thread in Path(f"/proc/{server.process.pid}/task").iterdir():
        # Threads come and go.
        with suppress(OSError):
            status = dict(line.split(":", 1) for line in (thread / "status").read_text().splitlines())
            if status["Name"].strip() == thread_name:
                count += int(status["voluntary_ctxt_switches"])
    return count


def test_rule_groups_do_not_run_on_the_threads_of_raft(group, pharos):
    """In the release, a large result held those threads, and a node with a CPU quota then missed its heartbeats."""
    set_rules(group, {"record": "one", "expr": "vector(1)"})
    server = start(group, pharos)
    before = wakeups(server, "rule-groups")
    eventually("the evaluations wake those threads", lambda: wakeups(server, "rule-groups") > before + 5, PATIENCE)


def test_a_worker_runs_the_fragments_of_a_rule_on_its_threads_for_rules(group, pharos):
    """In the release, they shared their threads with requests, so an overload delayed alerts."""
    set_rules(group, {"record": "total", "expr": "sum(m)"})
    nodes = cluster(group, pharos, 4, "--cluster.partitions=4", config=json.dumps({"rule_files": [f"{group.folder}/rules.yml"]}))
    write(nodes[0], *(series("m", [now()], instance=str(instance)) for instance in range(40)))
    eventually("the rule is evaluated", lambda: query(nodes[0], "total == 40"), PATIENCE)

    def counts():
        return [(node.metric("prometheus_rule_evaluations_total"), wakeups(node, "query-rules")) for node in nodes]

    def has_worker():
        before = counts()
        wait_for_evaluations(nodes[0], 4)
        return any(new[0] == old[0] and new[1] > old[1] + 2 for old, new in zip(before, counts()))

    eventually("those threads wake on a node that evaluates nothing", has_worker, PATIENCE)
