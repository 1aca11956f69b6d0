"""Moves from a real Thanos with sidecars, Receive and a Ruler to three nodes, with the commands of migration.md."""

import json
import time

import alerts
import pytest
import thanos
from mocks import Response, mock_fixture  # noqa: F401
from samples import HOUR, LIFECYCLE, MINUTE, now, query, reload, run, total, url
from servers import eventually
from test_migration import (
    SLO_RULE,
    Page,
    assert_recorded_as_before,
    end_dry_run_in_turn,
    firing,
    paged,
    start_alertmanager,
    start_exporter,
    stop,
    targets,
)
from thanos_blocks import write_block

pytestmark = pytest.mark.long

INTERVALS = {"scrape_interval": "1s", "evaluation_interval": "1s"}
# Receive accepts no shorter ones.
SHORT_BLOCKS = ["tsdb.min-block-duration=1m", "tsdb.max-block-duration=1m"]
OF_RULER = {"monitor_cluster": "cluster1"}
OF_RECEIVE = {"tenant_id": "default-tenant"}
RULES = [
    SLO_RULE,
    {"alert": "DiskFull", "expr": "max(disk_full) > 0", "for": "1d"},
    {"alert": "Fire", "expr": "max(on_fire) > 0", "for": "2s"},
    {"alert": "Down", "expr": "up == 0", "for": "2s"},
]
SENDERS = [("eu", "a"), ("eu", "b"), ("us", "a")]
RUNS = 20


def write_history(bucket, of_ruler, exporters):
    """Each replica of `eu` misses an hour. The alert `DiskFull` has been active for 30 hours."""
    end = now() - MINUTE
    begin = end - 30 * HOUR
    for number, (cluster, replica) in enumerate(SENDERS, 1):
        outage = range(begin + 5 * number * HOUR, begin + (5 * number + 1) * HOUR) if cluster == "eu" else range(0)
        times = [at for at in range(begin + number * 7000, end, MINUTE) if at not in outage]
        samples = {"up": [(at, 1) for at in times], "disk_full": [(at, 1) for at in times], "requests_total": [(at, at / 1000) for at in times]}
        instance = exporters[cluster]
        if cluster == "eu":
            own, external = f"instance={instance} job=node", {"cluster": cluster, "replica": replica}
        else:
            own, external = f"cluster={cluster} instance={instance} job=node replica={replica}", OF_RECEIVE | {"receive_replica": "0"}
        write_block(bucket, {f"{name} {own}": values for name, values in samples.items()}, (begin, end), external)
    of_alert = {"ALERTS_FOR_STATE alertname=DiskFull": [(at, begin // 1000) for at in range(begin, end, MINUTE)]}
    write_block(of_ruler, of_alert, (begin, end), OF_RULER | {"replica": "ruler"})


def uploaded_until(bucket):
    """Returns the end of the newest block of the source that is furthest behind."""
    ends = {}
    for file in bucket.glob("*/meta.json"):
        meta = json.loads(file.read_text() or "null")
        if meta:
            source = str(sorted(meta["thanos"]["labels"].items()))
            ends[source] = max(ends.get(source, 0), meta["maxTime"])
    return min(ends.values())


def local_rules(grouping="", matcher=""):
    """Returns the rule file of the HA pair."""
    rules = [
        {"alert": "Fan", "expr": f"max {grouping} (fan_broken{matcher}) > 0", "for": "5s"},
        {"record": "fans:sum", "expr": f"sum {grouping} (fan_broken{matcher})"},
    ]
    return json.dumps({"groups": [{"name": "local", "rules": rules}]})


def compare(page):
    return page.adapted(page.take("pharos compare")).split(" ") + ["--until=-10s", "-o", "json"]


def labelled(job, labels):
    return job | {"relabel_configs": [{"target_label": name, "replacement": value} for name, value in labels.items()]}


def test_the_move_of_the_manual_is_complete_and_pages_nobody(group, pharos, mock, tmp_path):
    exposed = {"disk_full": 1, "on_fire": 0, "fan_broken": 1}
    exporters = {cluster: start_exporter(mock, exposed).address for cluster in ["eu", "us"]}
    pager = mock(lambda _: Response())
    bucket = tmp_path / "bucket"
    home = tmp_path / "home"
    home.mkdir()
    write_history(bucket, tmp_path / "ruler", exporters)
    (tmp_path / "alertmanager.yml").write_text(alerts.webhook(pager, group_by=["alertname"]))
    alertmanager = start_alertmanager(group, tmp_path / "alertmanager.yml", tmp_path / "alertmanager")

    grpc = {name: thanos.address() for name in ["store", "a", "b", "receive", "rule"]}
    objstore = thanos.objstore(bucket)
    received_at = thanos.address()
    listening = [f"--remote-write.address={received_at}", f"--receive.capnproto-address={thanos.address()}"]
    storing = ["--tsdb.path={folder}/data", '--label=receive_replica="0"', objstore, *(f"--{flag}" for flag in SHORT_BLOCKS)]
    # With such blocks, Receive 0.42 prunes in even minutes, and may crash if it does so while it starts.
    eventually("an odd minute has begun", lambda: time.localtime().tm_min % 2 and time.localtime().tm_sec < 50)
    stores = [thanos.start(group, "receive", grpc["receive"], *listening, *storing).ready()]
    stores.append(thanos.start(group, "store", grpc["store"], "--data-dir={folder}/data", objstore, "--sync-block-duration=5s"))

    node_jobs = {cluster: {"job_name": "node", **targets(address)} for cluster, address in exporters.items()}
    sending = {"queue_config": {"batch_send_deadline": "100ms"}}
    alerting = {"alertmanagers": [targets(f"127.0.0.1:{alertmanager.port}")]}
    (tmp_path / "local.yml").write_text(local_rules())
    senders = []
    for cluster, replica in SENDERS:
        config = {"global": INTERVALS | {"external_labels": {"cluster": cluster, "replica": replica}}, "scrape_configs": [node_jobs[cluster]]}
        config["remote_write"] = [{"url": f"http://{received_at}/api/v1/receive", **sending}] if cluster == "us" else []
        config["rule_files"] = [f"{tmp_path}/local.yml"] if cluster == "eu" else []
        config["alerting"] = alerting | {"alert_relabel_configs": [{"action": "labeldrop", "regex": "replica"}]}
        server = group.prometheus("prometheus", LIFECYCLE, *(f"--storage.{flag}" for flag in SHORT_BLOCKS), config=json.dumps(config)).ready()
        senders.append((server, config))
        if cluster == "eu":
            stores.append(thanos.start(group, "sidecar", grpc[replica], f"--prometheus.url={url(server)}", f"--tsdb.path={server.folder}/data", objstore))

    endpoints = [f"--endpoint={address}" for address in grpc.values()]
    for store in stores:
        store.ready()
    old = thanos.start(group, "query", thanos.address(), "--query.replica-label=replica", "--query.replica-label=receive_replica", *endpoints).ready()
    eventually("Thanos Query has found the history", lambda: len(query(old, "up", now() - HOUR)) == len(query(old, "on_fire")) == 2)
    (tmp_path / "ruler.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": RULES}]}))
    of_ruler = [f"--data-dir={tmp_path}/ruler", f"--rule-file={tmp_path}/ruler.yml", "--eval-interval=1s", "--tsdb.block-duration=1m", objstore]
    of_ruler += ['--label=monitor_cluster="cluster1"', '--label=replica="ruler"', "--alert.label-drop=replica"]
    ruler = thanos.start(group, "rule", grpc["rule"], *of_ruler, f"--query=127.0.0.1:{old.port}", f"--alertmanagers.url={url(alertmanager)}").ready()
    eventually("the Ruler and the pair have paged", lambda: len(paged(pager)) == 2)

    only_up = {"metric_relabel_configs": [{"action": "drop", "source_labels": ["__name__"], "regex": ".+"}]}
    watching = {"job_name": "old", **targets(*(f"127.0.0.1:{server.port}" for server in [old, ruler])), **only_up}
    us_server, us_config = senders[-1]
    us_config["scrape_configs"] = [node_jobs["us"], watching]
    reload(us_server, json.dumps(us_config))
    eventually("Thanos is watched", lambda: len(query(old, 'up{job="old"}')) == 2 and query(old, SLO_RULE["record"]))

    ports = {"thanos:9090": f"127.0.0.1:{old.port}", "localhost:9093": f"127.0.0.1:{alertmanager.port}"}
    page = Page("From Thanos", home, {"pharos ": f"{pharos} ", "s3://thanos": bucket, **ports})
    page.run("pharos import")
    (home / "prometheus.yml").write_text("global: {evaluation_interval: 1s}")
    nodes = page.start_nodes(group)
    new = nodes[0]

    page.run("echo ")
    page.run("pharos cluster config push limits.yml")
    for server, config in senders:
        relabeling = labelled({}, OF_RECEIVE if config["remote_write"] else {})["relabel_configs"]
        config["remote_write"].append({"url": f"{url(new)}/api/v1/write", "write_relabel_configs": relabeling, **sending})
        reload(server, json.dumps(config))
    eventually("both clusters send", lambda: len(query(new, "up")) == 4)
    moved_at = now() / 1000

    eventually("that time is uploaded", lambda: uploaded_until(bucket) > moved_at * 1000, 300)
    page.replacements |= {"2026-01-31T12:00:00Z": moved_at}
    page.run("pharos import")

    (home / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": RULES, "labels": OF_RULER}]}))
    config = {"global": INTERVALS, "rule_files": ["rules.yml"], "alerting": alerting}
    rules_started_at = page.start_rules(config)
    eventually("the alert fires in Pharos", lambda: firing(new) == {"DiskFull"})
    eventually("Pharos has found the Alertmanager", lambda: new.data("/api/v1/alertmanagers")["activeAlertmanagers"])
    assert_recorded_as_before(old, new, moved_at, rules_started_at)

    done = run(*compare(page))
    differing = {name for name, check in json.loads(done.stdout)["checks"].items() if check["differences"]}
    assert (done.returncode, differing) == (3, {"targets", "rules", "alerts"}), done.stderr
    end_dry_run_in_turn(pharos, nodes)

    active_at = total(new, 'ALERTS_FOR_STATE{alertname="Fan"}')
    (home / "local.yml").write_text(local_rules("by (cluster)", '{cluster="eu"}'))
    of_us = {"cluster": "us", **OF_RECEIVE}
    jobs = [labelled(node_jobs["eu"], {"cluster": "eu"}), labelled(node_jobs["us"] | {"job_name": "us"}, of_us | {"job": "node"})]
    config |= {"rule_files": ["rules.yml", "local.yml"], "scrape_configs": jobs}
    for server, of_sender in senders:
        of_sender["remote_write"].pop()
        reload(server, json.dumps(of_sender))
    page.push(config | {"scrape_configs": [*jobs, labelled(watching, of_us)]})
    pushed_at = now()
    eventually("Pharos has scraped for a while", lambda: total(new, "min(timestamp(up))") * 1000 > pushed_at + 15_000)
    assert (firing(new), total(new, 'ALERTS_FOR_STATE{alertname="Fan"}')) == ({"DiskFull", "Fan"}, active_at)
    command = compare(page)
    for _ in range(RUNS):
        done = run(*command)
        assert done.returncode == 0, done.stderr
    assert "not checked: the rules of the servers that write to Receive" in done.stderr
    assert all(check["equal"] for check in json.loads(done.stdout)["checks"].values())

    reload(us_server, json.dumps(us_config | {"scrape_configs": [node_jobs["us"]]}))
    page.push(config)
    eventually("the old servers are no longer scraped", lambda: not query(new, 'up{job="old"}'))
    stop(ruler, *(server for server, _ in senders), old, *stores)
    assert not page.commands

    exposed["on_fire"] = 1
    eventually("a new alert is sent", lambda: ("Fire", "firing") in paged(pager))
    assert sorted(paged(pager)) == [("DiskFull", "firing"), ("Fan", "firing"), ("Fire", "firing")]
    assert total(new, "count(count_over_time(fans:sum[1h]))") == 1
    assert total(new, "count(count_over_time(requests_total[2d]))") == 2
    assert total(new, SLO_RULE["record"]) == pytest.approx(2 * 86_400, rel=0.01)
