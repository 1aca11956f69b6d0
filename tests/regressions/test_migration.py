"""Moves from a real Prometheus and a real Alertmanager, with the commands of migration.md."""

import itertools
import json
import re
import shlex
import shutil
import subprocess
import time
from pathlib import Path

import alerts
import pytest
from blocks_of_promtool import usual_value, write_blocks
from mocks import Response, as_json, mock_fixture  # noqa: F401
from nodes import log_of, start_with, store_flag
from samples import ADMIN, HOUR, LIFECYCLE, MINUTE, ONE_PARTITION, now, output, query, reload, run, series, total, url, write
from servers import eventually, free_port
from thanos_blocks import write_block
from thanos_query import ThanosQuery

PAGE = Path(__file__).parents[2] / "docs/manual/migration.md"
GLOBAL = {"scrape_interval": "1s", "evaluation_interval": "1s", "external_labels": {"site": "eu"}}
SLO_RULE = {"record": "requests:increase1d", "expr": "sum(increase(requests_total[1d]))"}


def rule_file(hold, **expressions):
    return json.dumps(
        {"groups": [{"name": "g", "rules": [{"alert": name, "expr": expr, "for": hold} for name, expr in expressions.items()]}]}
    )


def firing(server):
    return {alert["labels"]["alertname"] for alert in server.data("/api/v1/alerts")["alerts"] if alert["state"] == "firing"}


def paged(pager):
    return [(alert["labels"]["alertname"], alert["status"]) for request in pager.requests for alert in json.loads(request.body)["alerts"]]


def stop(*servers):
    for server in servers:
        server.process.terminate()
        server.process.wait(60)


def end_dry_run(server):
    stop(server)
    server.command.remove("--alerts.dry-run")
    start_with(server).ready()


def banners(server):
    return " ".join(notice["text"] for notice in server.data("/api/v1/notifications"))


class Page:
    """Hands out the commands of a section in their order, with the paths and ports of the test."""

    def __init__(self, title, folder, replacements):
        section = PAGE.read_text().split(f"\n## {title}\n")[1].split("\n#")[0]
        self.commands = re.findall(r"(?m)^ {7}(\S.*)", re.sub(r"\\\n +", "", section))
        self.folder = folder
        self.replacements = replacements

    def take(self, start):
        command = self.commands.pop(0)
        assert command.startswith(start), command
        return command

    def adapted(self, command):
        return re.sub("|".join(self.replacements), lambda found: str(self.replacements[found[0]]), command)

    def run(self, start, more=""):
        command = ["bash", "-o", "pipefail", "-c", self.adapted(self.take(start)) + more]
        done = subprocess.run(command, cwd=self.folder, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start_nodes(self, group):
        command = ["env", f"--chdir={self.folder}", *shlex.split(self.adapted(self.take("pharos server")))]
        command.remove("$CLUSTER_FLAGS")
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        command += [ONE_PARTITION, store_flag(group), "--cluster.name=test", f"--cluster.initial-nodes={','.join(addresses)}"]
        command += ["--storage.path={folder}/data", "--web.listen-address=127.0.0.1:{port}"]
        nodes = [group.start([*command, f"--cluster.listen-address={address}"]) for address in addresses]
        self.replacements |= {"a:9090": f"127.0.0.1:{nodes[0].port}", "a:/var/lib/pharos": nodes[0].folder / "data"}
        return [node.ready() for node in nodes]

    def push(self, config):
        (self.folder / "prometheus.yml").write_text(json.dumps(config))
        self.run("pharos cluster config push prometheus.yml")

    def start_rules(self, config):
        """Returns the time in seconds before which no rule has run."""
        self.run("pharos rules backfill")
        started_at = time.time()
        self.push(config)
        self.run("pharos rules backfill")
        return started_at


def start_exporter(mock, gauges):
    """Its counter continues the history of `write_blocks`."""

    def respond(_):
        samples = gauges | {"requests_total": now() / 1000}
        return Response(200, "".join(f"{name} {value}\n" for name, value in samples.items()), {"Content-Type": "text/plain"})

    return mock(respond)


def start_alertmanager(group, config, state):
    flags = [f"--config.file={config}", f"--storage.path={state}", "--cluster.listen-address=", "--web.listen-address=127.0.0.1:{port}"]
    return group.start(["prometheus-alertmanager", *flags]).ready()


def targets(*addresses):
    return {"static_configs": [{"targets": list(addresses)}]}


def snapshot_of(prometheus, data):
    """A snapshot stands in for the hours until Prometheus has written its next block."""
    return data / "snapshots" / json.loads(prometheus.ask("POST", "/api/v1/admin/tsdb/snapshot")[1])["data"]["name"]


def wait_for_scrapes(server):
    """Returns the time of the first scrape in seconds, once some more have followed it."""
    eventually("Pharos has several scrapes", lambda: total(server, "count_over_time(requests_total[1h])") >= 5)
    return min(one["values"][0][0] for one in query(server, "up[1h]"))


def assert_recorded_as_before(old, new, moved_at, rules_started_at):
    [theirs], [ours] = (query(server, "requests:increase1d[1h]") for server in [old, new])
    assert ours["metric"] == theirs["metric"]
    values = [float(value) for at, value in ours["values"] if at > moved_at]
    assert values == [pytest.approx(float(theirs["values"][-1][1]), rel=0.01)] * len(values)
    assert any(moved_at < at < rules_started_at for at, _ in ours["values"])
    times = [at for at, _ in ours["values"] if moved_at - 2 < at < rules_started_at + 2]
    assert max(after - before for before, after in itertools.pairwise(times)) <= 2, times


def end_dry_run_in_turn(pharos, nodes):
    for node in nodes:
        output(pharos, "cluster", "can-stop", "--lease=1m", "--timeout=100s", f"--url={url(node)}")
        end_dry_run(node)


def assert_only_changes_page(pager, exposed):
    # The groups of the other alerts are flushed before this one fires.
    exposed["on_fire"] = 1
    eventually("a new alert is sent", lambda: ("Fire", "firing") in paged(pager))
    assert paged(pager) == [("DiskFull", "firing"), ("Fire", "firing")]
    exposed["disk_full"] = 0
    eventually("the old alert is resolved", lambda: ("DiskFull", "resolved") in paged(pager))


@pytest.mark.parametrize("runs", [2, pytest.param(20, marks=pytest.mark.long)])
def test_the_move_of_the_manual_is_complete_and_pages_nobody(group, pharos, mock, tmp_path, runs):
    exposed = {"disk_full": 1, "fan_broken": 1, "on_fire": 0}
    exporter = start_exporter(mock, exposed)
    pager = mock(lambda _: Response())
    etc, data, state, home = (tmp_path / name for name in ["etc", "prometheus", "alertmanager", "home"])
    etc.mkdir()
    home.mkdir()
    (etc / "alertmanager.yml").write_text(alerts.webhook(pager, group_by=["alertname"]))
    (etc / "rules.yml").write_text(json.dumps({"groups": [{"name": "slo", "rules": [SLO_RULE]}]}))
    (etc / "rules-firing.yml").write_text(rule_file("1d", DiskFull="disk_full > 0"))
    (etc / "rules-later.yml").write_text(rule_file("2s", Fan="fan_broken > 0", Fire="on_fire > 0", Down='up{job="old"} == 0'))
    alertmanager = start_alertmanager(group, etc / "alertmanager.yml", state)
    output(pharos, "silence", "add", "alertname=Fan", "--author=a", "--comment=known", f"--alertmanager.url={url(alertmanager)}")

    history = range(now() - 30 * HOUR, now() - MINUTE, MINUTE)
    of_target = f'job="node",instance="{exporter.address}"'
    names = [f"{name}{{{of_target}}}" for name in ["up", "disk_full", "requests_total"]] + [f'ALERTS_FOR_STATE{{alertname="DiskFull",{of_target}}}']
    write_blocks(data, dict.fromkeys(names, history), value=lambda name, at: usual_value(name, history[0] if "ALERTS" in name else at))
    # Prometheus resumes only the timers of the rules that it starts with.
    (etc / "prometheus.yml").write_text(json.dumps({"global": GLOBAL, "rule_files": ["rules-firing.yml"]}))
    flags = [f"--config.file={etc}/prometheus.yml", f"--storage.tsdb.path={data}", "--storage.tsdb.retention.time=45d"]
    old = group.start(["prometheus", *flags, ADMIN, LIFECYCLE, "--web.listen-address=127.0.0.1:{port}"]).ready()
    eventually("the alert of yesterday fires", lambda: firing(old))

    of_old = targets(f"127.0.0.1:{old.port}", f"127.0.0.1:{alertmanager.port}")
    kept = {"metric_relabel_configs": [{"action": "keep", "source_labels": ["__name__"], "regex": ".*_(http_requests_total|build_info)"}]}
    watching = {"job_name": "old", **of_old, **kept}
    final = {
        "global": GLOBAL,
        "rule_files": ["rules*.yml"],
        "scrape_configs": [{"job_name": "node", **targets(exporter.address)}],
        "alerting": {"alert_relabel_configs": [{"action": "labeldrop", "regex": "instance"}]},
    }
    alerting = final["alerting"] | {"alertmanagers": [targets(f"127.0.0.1:{alertmanager.port}")]}
    config = final | {"scrape_configs": [*final["scrape_configs"], watching], "alerting": alerting}
    (etc / "prometheus.yml").write_text(json.dumps(config))
    assert old.ask("POST", "/-/reload")[0] == 200
    eventually("the old system has scraped", lambda: len(query(old, "up")) == 3)

    paths = {"pharos ": f"{pharos} ", "scp ": "cp ", "/etc/prometheus": etc, "/var/lib/prometheus": data, "/var/lib/alertmanager": state}
    ports = {"localhost:9090": f"127.0.0.1:{old.port}", "localhost:9093": f"127.0.0.1:{alertmanager.port}"}
    page = Page("From Prometheus", home, paths | ports)
    page.run("cp ")
    page.run("pharos check config")
    assert "--storage.tsdb.retention.time=3d" in page.run("pharos import")
    (home / "prometheus.yml").write_text(json.dumps(config | {"rule_files": []}))
    nodes = page.start_nodes(group)
    new = nodes[0]
    assert "--alerts.dry-run" in banners(new) and "--alerts.dry-run" in output(pharos, "cluster", "status", f"--url={url(new)}")

    moved_at = wait_for_scrapes(new)
    page.replacements |= {"/var/lib/prometheus": snapshot_of(old, data), "2026-01-31T12:00:00Z": moved_at}
    page.run("pharos import")
    rules_started_at = page.start_rules(config)
    eventually("both alerts fire on both sides", lambda: len(alerts.get(new, "/api/v2/alerts")) == 2 and paged(pager))
    assert_recorded_as_before(old, new, moved_at, rules_started_at)
    early = run(pharos, "compare", url(old), f"--url={url(new)}", "--skip=history,results")
    assert early.returncode == 3 and 'Pharos lacks the active silence {alertname="Fan"}' in early.stdout

    def would_notify():
        receivers = [one["receivers"][0] for one in new.data("/api/v1/status/notifications")["groups"]]
        return [alert["labels"]["alertname"] for receiver in receivers for alert in receiver.get("wouldNotify", [])]

    page.run("curl ")
    eventually("only the alert without a silence would be sent", lambda: would_notify() == ["DiskFull"])
    page.commands[:1] *= runs
    for _ in range(runs):
        report = json.loads(page.run("pharos compare", " --until=-1s -o json"))
        assert all(check["equal"] for check in report["checks"].values()), report
        open_points = [reason for check in report["checks"].values() for reason in check["not_checked"]]
        # The requests of the comparison start new series in the metrics of Prometheus.
        assert all("they are masked" in reason or "brief series of prometheus_http_requests_total," in reason for reason in open_points), report

    page.push(final)
    eventually("the old servers are no longer scraped", lambda: not query(new, 'up{job="old"}'))
    page.take("sudo systemctl stop prometheus")
    stop(old, alertmanager)
    page.run("scp ")
    end_dry_run_in_turn(pharos, nodes)
    assert not page.commands and not any(banners(node) for node in nodes)
    assert_only_changes_page(pager, exposed)


def test_the_move_from_thanos_keeps_the_labels_of_the_ruler_and_pages_nobody(group, pharos, mock, tmp_path):
    """One Prometheus plays a scraper and the Ruler. Its rules have the label that a Ruler would add to their results."""
    exposed = {"disk_full": 1, "on_fire": 0}
    exporter = start_exporter(mock, exposed)
    pager = mock(lambda _: Response())
    data, home = tmp_path / "prometheus", tmp_path / "home"
    home.mkdir()
    (tmp_path / "alertmanager.yml").write_text(alerts.webhook(pager, group_by=["alertname"]))
    alertmanager = start_alertmanager(group, tmp_path / "alertmanager.yml", tmp_path / "alertmanager")

    of_ruler = {"labels": {"monitor_cluster": "cluster1"}}
    rules = [SLO_RULE, {"alert": "DiskFull", "expr": "disk_full > 0"}, {"alert": "Fire", "expr": "on_fire > 0", "for": "2s"}]
    (tmp_path / "ruler.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": [rule | of_ruler for rule in rules]}]}))
    history = range(now() - 30 * HOUR, now() - 4 * HOUR, MINUTE)
    write_blocks(data, {f'{name}{{cluster="eu",job="node",instance="{exporter.address}"}}': history for name in ["up", "requests_total"]})
    alertmanagers = {"alertmanagers": [targets(f"127.0.0.1:{alertmanager.port}")]}
    config = {
        "global": GLOBAL | {"external_labels": {"replica": "a"}},
        "rule_files": [f"{tmp_path}/ruler.yml"],
        "scrape_configs": [{"job_name": "node", "static_configs": [{"targets": [exporter.address], "labels": {"cluster": "eu"}}]}],
        "alerting": alertmanagers | {"alert_relabel_configs": [{"action": "labeldrop", "regex": "replica"}]},
    }
    flags = ["--config.file={folder}/config", f"--storage.tsdb.path={data}", ADMIN, LIFECYCLE, "--web.listen-address=127.0.0.1:{port}"]
    old = group.start(["prometheus", *flags], json.dumps(config)).ready()
    thanos = mock(ThanosQuery(old, stores={"sidecar": {"cluster": "eu", "replica": "a"}, "rule": of_ruler["labels"]}))
    eventually("the Ruler has paged", lambda: paged(pager))

    def upload():
        bucket = snapshot_of(old, data)
        for file in bucket.glob("*/meta.json"):
            file.write_text(json.dumps(json.loads(file.read_text()) | {"thanos": {"labels": {"replica": "a"}}}))
        return {"s3://thanos": bucket}

    ports = {"thanos:9090": thanos.address, "localhost:9093": f"127.0.0.1:{alertmanager.port}"}
    page = Page("From Thanos", home, {"pharos ": f"{pharos} ", **ports, **upload()})
    page.run("pharos import")
    (home / "prometheus.yml").write_text("global: {evaluation_interval: 1s}")
    nodes = page.start_nodes(group)
    new = nodes[0]
    page.run("echo ")
    page.run("pharos cluster config push limits.yml")
    only_scraped = [{"action": "drop", "source_labels": ["monitor_cluster"], "regex": ".+"}]
    writing = {"url": f"{url(new)}/api/v1/write", "write_relabel_configs": only_scraped, "queue_config": {"batch_send_deadline": "100ms"}}
    reload(old, json.dumps(config | {"remote_write": [writing]}))
    moved_at = wait_for_scrapes(new)
    page.replacements |= upload() | {"2026-01-31T12:00:00Z": moved_at}
    page.run("pharos import")

    (home / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules, **of_ruler}]}))
    rules_started_at = page.start_rules({"global": {"evaluation_interval": "1s"}, "rule_files": ["rules.yml"], "alerting": alertmanagers})
    eventually("the alert fires in Pharos", lambda: firing(new))
    assert_recorded_as_before(old, new, moved_at, rules_started_at)
    # The page expects the targets of each Prometheus to differ.
    report = json.loads(page.run("pharos compare", " --skip=targets --until=-5s -o json"))
    assert all(report["checks"][name]["equal"] for name in ["rules", "history", "results", "alerts", "notifications"]), report

    end_dry_run_in_turn(pharos, nodes)
    reload(old, json.dumps(config | {"remote_write": [writing], "rule_files": []}))
    # The remaining steps move the scrapes, which `test_move_from_thanos.py` does.
    assert_only_changes_page(pager, exposed)


def test_compare_names_each_fault(group, pharos, mock, tmp_path):
    begin = (now() // (2 * HOUR) - 5) * 2 * HOUR
    times = range(begin + 1000, begin + 6 * HOUR, MINUTE)
    blocks = write_blocks(tmp_path / "old", {'up{job="a"}': times, 'up{job="b"}': times, "orders": times}, length="2h")
    shutil.copytree(tmp_path / "old", tmp_path / "new", ignore=shutil.ignore_patterns(blocks[1].name))
    write_blocks(tmp_path / "new", {'up{job="b"}': times[240:]}, {"labels": {"replica": "second"}})
    write_blocks(tmp_path / "old", {"pushed": times[240:]})
    (tmp_path / "rules.yml").write_text(rule_file("1m", Forgotten="pushed < 0"))
    (tmp_path / "log").write_text('{"params": {"query": "sum(rate(orders[5m]))"}}\nvector(1)\nabsent_metric\n')
    flags = ["--config.file={folder}/config", "--web.listen-address=127.0.0.1:{port}", "--storage.tsdb.retention.time=30d"]
    old = group.start(["prometheus", *flags, f"--storage.tsdb.path={tmp_path}/old"], f"rule_files: [{tmp_path}/rules.yml]")
    new = group.pharos(pharos, ONE_PARTITION, "--web.enable-mimir-api").ready()
    output(pharos, "import", tmp_path / "new", f"--url={url(new)}")

    done = run(pharos, "compare", url(old.ready()), f"--url={url(new)}", f"--until={times[-1] / 1000}", f"--query-log={tmp_path}/log")
    print(done.stdout, done.stderr)
    hole = [time.strftime("%FT%TZ", time.gmtime((begin + hours * HOUR) // 1000)) for hours in [2, 4]]
    assert done.returncode == 3
    for expected in [
        f'up{{job="a"}} are missing in Pharos from {hole[0]} to {hole[1]}\n',
        f'up{{job="b"}} are doubled in Pharos from {hole[1]}',
        "only Pharos has the label replica",
        "only in the old system: rule g/Forgotten",
        "leaves these rules blind: Forgotten",
        "the retention is 15d in Pharos, but 30d",
        "results: 1 different, 1 equal, 2 empty on both sides\n  sum(rate(orders[5m])): at ",
        "notifications: 1 not checked",
    ]:
        assert expected in done.stdout

    only_results = ["--skip=settings,targets,rules,history,selectors,alerts,notifications", f"--query-log={tmp_path}/log", "-o", "json"]
    line = '{"params": {"query": "vector(1)"}}\r\n'
    for content, damaged in [(line.encode("utf-8-sig"), 0), (line.encode("utf-16"), 0), (b"\0\0" + line.encode() + b'{"\xc3', 1)]:
        (tmp_path / "log").write_bytes(content)
        results = json.loads(run(pharos, "compare", url(old), f"--url={url(new)}", *only_results).stdout)["checks"]["results"]
        assert (results["equal"], len(results["not_checked"])) == (1, damaged)

    uploaded = json.dumps(json.loads((tmp_path / "rules.yml").read_text())["groups"][0]).encode()
    assert new.ask("POST", "/mimir/prometheus/config/v1/rules/own", uploaded, {"X-Scope-OrgID": "team"})[0] == 202
    of_tenant = [pharos, "compare", url(old), f"--url={url(new)}", "--tenant=team", "--skip=history,results", "-o", "json"]
    eventually("the tenant has the rule", lambda: not json.loads(run(*of_tenant).stdout)["checks"]["rules"]["differences"], 30)

    itself = run(pharos, "compare", f"localhost:{new.port}", f"--url={url(new)}")
    assert itself.returncode == 1 and "the same server" in itself.stderr
    (tmp_path / "token").write_text("secret")
    stranger = mock(lambda _: Response(401))
    assert run(pharos, "compare", stranger.url, f"--url={url(new)}", f"--token-file={tmp_path}/token").returncode == 1
    assert stranger.requests and not any(request.headers["Authorization"] for request in stranger.requests)
    assert "hunter2" not in run(*of_tenant, f"--alertmanager.url=http://ann:hunter2@{stranger.address}").stdout


def test_compare_finds_that_downsampled_history_is_missing(group, pharos, mock, tmp_path):
    begin = (now() // HOUR - 10) * HOUR
    samples = {"up": [(at, 1) for at in range(begin + 7000, begin + 6 * HOUR, MINUTE)]}
    write_block(tmp_path, samples, (begin, begin + 4 * HOUR), {}, HOUR)
    raw = write_block(tmp_path, samples, (begin + 4 * HOUR, begin + 6 * HOUR), {})

    def respond_as_thanos(request):
        """Thanos reads downsampled blocks only on request, and counts their windows instead of their samples."""
        if request.method == "GET":
            return as_json({"status": "success", "data": ["up"]}) if "/label/" in request.path else Response(404)
        form = request.form
        counts = {hour: 60 if form.get("query", "").startswith("sum") else 1 for hour in [5, 6]}
        if form.get("max_source_resolution") == "1h":
            counts = dict.fromkeys(range(1, 5), 1) | counts
        values = [[(begin + hour * HOUR) // 1000, str(count)] for hour, count in counts.items()]
        result = [{"metric": {}, "values": values}] if request.path.endswith("query_range") else []
        return as_json({"status": "success", "data": {"resultType": "matrix", "result": result}})

    old = mock(respond_as_thanos)
    new = group.pharos(pharos, ONE_PARTITION).ready()
    times = [f"--since={(begin - 2 * HOUR) // 1000}", f"--until={(begin + 6 * HOUR) // 1000}"]
    command = [pharos, "compare", old.url, f"--url={url(new)}", *times, "--skip=settings,targets,rules,results,selectors,alerts,notifications"]
    command.append("--ignore-metrics=up")
    hole = [time.strftime("%FT%TZ", time.gmtime((begin + hours * HOUR) // 1000)) for hours in [0, 4]]
    output(pharos, "import", raw, f"--url={url(new)}")
    done = run(*command)
    assert done.returncode == 3 and f"are missing in Pharos from {hole[0]} to {hole[1]}\n" in done.stdout
    output(pharos, "import", tmp_path, f"--url={url(new)}")
    said = output(*command)
    assert "history: 6 equal, 3 not checked" in said and "--ignore-metrics names up" in said and f"results before {hole[1]}" in said


def test_a_dry_run_in_the_directory_of_prometheus_warns_and_suppresses_nothing(group, pharos, mock, tmp_path):
    pager, external, store = (mock(lambda _: Response()) for _ in range(3))
    write_blocks(tmp_path / "data", {"up": [now() - HOUR]})
    (tmp_path / "rules.yml").write_text(rule_file("0s", Always="vector(1)"))
    (tmp_path / "alertmanager.yml").write_text(alerts.webhook(pager))
    alerting = {"alertmanagers": [{"static_configs": [{"targets": [external.address]}]}]}
    config = {"global": GLOBAL, "rule_files": [f"{tmp_path}/rules.yml"], "alerting": alerting, "remote_write": [{"url": store.url}]}
    files = [
        "--config.file={folder}/config",
        f"--storage.tsdb.path={tmp_path}/data",
        f"--alertmanager.config.file={tmp_path}/alertmanager.yml",
    ]
    command = [pharos, "server", *files, ONE_PARTITION, "--web.listen-address=127.0.0.1:{port}", "--alerts.dry-run"]
    server = group.start(command, json.dumps(config)).ready()
    for shown in [log_of(server), banners(server), str(server.data("/api/v1/status/warnings"))]:
        assert "does not stop remote_write" in shown
    eventually("the history is imported", lambda: "no longer needs" in banners(server))
    assert total(server, "count_over_time(up[2h])") == 1

    eventually("the Alertmanager is discovered", lambda: server.data("/api/v1/alertmanagers")["activeAlertmanagers"])
    before = total(server, "count_over_time(ALERTS[1h])")
    eventually("the alert keeps firing", lambda: total(server, "count_over_time(ALERTS[1h])") >= before + 3)
    stop(server)
    assert not pager.requests and not external.requests
    server.command.remove("--alerts.dry-run")
    start_with(server).ready()
    eventually("both are notified", lambda: pager.requests and external.requests)


def test_the_alert_of_a_stopped_prometheus_waits_for_the_first_scrapes(group, pharos, tmp_path):
    """A Prometheus that stops writes no staleness markers, and its alerts were forgotten after three evaluations."""
    rules = [{"alert": "Errors", "expr": "errors > 0", "for": "10m"}, {"record": "evaluated", "expr": "vector(1)"}]
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE).ready()
    # One of the two times could be an evaluation time of Pharos, which would take the alert for its own.
    times = dict(zip("ab", range(now() - MINUTE, now())))
    write(new, *(series("ALERTS_FOR_STATE", [at], (at - HOUR) / 1000, alertname="Errors", instance=host) for host, at in times.items()))
    reload(new, json.dumps({"global": GLOBAL, "rule_files": [f"{tmp_path}/rules.yml"]}))
    eventually("the group has run without the series", lambda: total(new, "count_over_time(evaluated[1h])") > 4)
    write(new, *(series("errors", [now()], instance=host) for host in times))
    eventually("the alert is back", lambda: new.data("/api/v1/alerts")["alerts"])
    assert firing(new) == {"Errors"}


@pytest.mark.long
@pytest.mark.parametrize("first", ["prometheus", "pharos"])
@pytest.mark.parametrize("trial", ["dry_run", "remote_write"])
def test_a_kept_alertmanager_pages_nobody_for_a_switch_of_a_minute(group, pharos, mock, tmp_path, trial, first):
    exporter = mock(lambda _: Response(200, f"disk_full 1\nerrors_total {now()}\n", {"Content-Type": "text/plain"}))
    pager = mock(lambda _: Response())
    flags = ["--config.file={folder}/config", "--storage.path={folder}", "--cluster.listen-address=", "--web.listen-address=127.0.0.1:{port}"]
    alertmanager = group.start(["prometheus-alertmanager", *flags], alerts.webhook(pager, group_by=["alertname"])).ready()
    (tmp_path / "rules.yml").write_text(rule_file("5s", DiskFull="disk_full > 0", Errors="rate(errors_total[20s]) > 0"))
    working = {
        "global": GLOBAL | {"scrape_interval": "5s"},
        "rule_files": [f"{tmp_path}/rules.yml"],
        "scrape_configs": [{"job_name": "node", "static_configs": [{"targets": [exporter.address]}]}],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [f"127.0.0.1:{alertmanager.port}"]}]}]},
    }
    if trial == "dry_run":
        new = group.pharos(pharos, ONE_PARTITION, "--alerts.dry-run", config=json.dumps(working)).ready()
        old = group.prometheus("prometheus", config=json.dumps(working)).ready()
        steps = {"prometheus": lambda: stop(old), "pharos": lambda: end_dry_run(new)}
    else:
        new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE).ready()
        writing = {"remote_write": [{"url": f"{url(new)}/api/v1/write", "write_relabel_configs": [{"action": "labeldrop", "regex": "site"}]}]}
        old = group.prometheus("prometheus", LIFECYCLE, config=json.dumps(working | writing)).ready()
        steps = {"prometheus": lambda: reload(old, json.dumps(writing)), "pharos": lambda: reload(new, json.dumps(working))}
    eventually("both alerts fire", lambda: len(paged(pager)) == len(query(new, 'ALERTS{alertstate="firing"}')) == 2)
    active_at = total(new, "sum(ALERTS_FOR_STATE)")

    steps.pop(first)()
    time.sleep(60)
    steps.popitem()[1]()
    switched_at = now()
    eventually("the staleness markers of Prometheus are due", lambda: total(new, "timestamp(up)") * 1000 > switched_at + 20_000)
    eventually("Pharos has sent both alerts", lambda: str(alerts.get(alertmanager, "/api/v2/alerts")).count(f":{new.port}/") == 2)
    assert len(firing(new)) == 2 and total(new, "sum(max_over_time(ALERTS_FOR_STATE[1h]))") == active_at
    assert sorted(paged(pager)) == [("DiskFull", "firing"), ("Errors", "firing")]


@pytest.mark.parametrize("first", ["prometheus", pytest.param("pharos", marks=pytest.mark.long)])
def test_an_alert_keeps_firing_whichever_system_is_switched_first(group, pharos, tmp_path, first):
    rules = tmp_path / "rules.yml"
    rules.write_text(rule_file("2s", Lasting="vector(1)", Resolved="absent(count_over_time(ALERTS_FOR_STATE[1h]) > 2)"))
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE).ready()
    evaluating = {"global": {"evaluation_interval": "1s"}, "rule_files": [str(rules)]}
    writing = {"remote_write": [{"url": f"{url(new)}/api/v1/write", "queue_config": {"batch_send_deadline": "100ms"}}]}
    old = group.prometheus("prometheus", LIFECYCLE, config=json.dumps(writing)).ready()
    reload(old, json.dumps(evaluating | writing))
    eventually("Pharos has the series of both alerts", lambda: total(new, "count(count_over_time(ALERTS_FOR_STATE[1h]) > 1)") == 2)
    eventually("one of them has ended", lambda: len(query(new, "ALERTS_FOR_STATE")) == 1)
    active_at = total(new, "ALERTS_FOR_STATE")
    if first == "prometheus":
        reload(old, json.dumps(writing))
        eventually("Prometheus has marked the other one stale", lambda: not query(new, "ALERTS_FOR_STATE"))
    switched_at = now() // 1000
    rules.write_text(rule_file("2s", Lasting="vector(1)", Resolved="vector(1)"))
    reload(new, json.dumps(evaluating))
    reload(old, json.dumps(writing))
    eventually("both alerts fire in Pharos", lambda: len(firing(new)) == 2)
    assert total(new, 'max_over_time(ALERTS_FOR_STATE{alertname="Lasting"}[1h])') == active_at
    assert total(new, 'max_over_time(ALERTS_FOR_STATE{alertname="Resolved"}[1h])') >= switched_at
