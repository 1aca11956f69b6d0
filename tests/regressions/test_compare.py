"""Plants one kind of difference at a time, and expects `pharos compare` to name it and nothing after its removal."""

import copy
import json
import re
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import alerts
import pytest
from blocks_of_promtool import usual_value, write_blocks
from mocks import Request, Response, as_json, mock_fixture  # noqa: F401
from samples import HOUR, LIFECYCLE, MINUTE, ONE_PARTITION, confirm_deletion, now, output, reload, run, series, url, write
from servers import Server, Servers, eventually
from thanos_blocks import write_block
from thanos_query import ThanosQuery

DAY = 24 * HOUR
LONG_RETENTION = "--storage.tsdb.retention.time=100d"
ONLY_SAMPLES = "--skip=settings,targets,rules,selectors,alerts,notifications"
# An even hour, which is too old for the head of a server.
END = (now() // (2 * HOUR) - 3) * 2 * HOUR


def shown(at: int) -> str:
    return time.strftime("%FT%TZ", time.gmtime(at // 1000))


def prometheus_on(group: Servers, blocks: Path, *rules: object, retention: str = LONG_RETENTION) -> Server:
    blocks.with_suffix(".yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
    flags = ["--config.file={folder}/config", "--web.listen-address=127.0.0.1:{port}", f"--storage.tsdb.path={blocks}", retention]
    return group.start(["prometheus", *flags], json.dumps({"rule_files": [f"{blocks}.yml"]})).ready()


def refusal(status: int, kind: str, message: str) -> Response:
    return Response(status, json.dumps({"status": "error", "errorType": kind, "error": message}))


def alertmanager_config(service: str) -> dict[str, Any]:
    """Has the spellings and the integrations that releases of the Alertmanager print differently."""
    others = {
        "email_configs": [{"to": "team@example.org"}],
        "slack_configs": [{"channel": "#alerts"}],
        "pagerduty_configs": [{"routing_key": "key", "url": service}],
        "opsgenie_configs": [{"api_key": "key", "api_url": service}],
        "victorops_configs": [{"api_key": "key", "routing_key": "team", "api_url": service}],
        "telegram_configs": [{"bot_token": "token", "chat_id": 5, "api_url": service}],
        "discord_configs": [{"webhook_url": service}],
    }
    routes = [
        {"match": {"team": "db"}, "match_re": {"severity": "page|ticket"}, "receiver": "team", "mute_time_intervals": ["night"]},
        {"matchers": ["severity=page"], "group_by": [], "routes": [{"matchers": ["site!=eu"], "group_by": ["..."]}]},
    ]
    night = {"times": [{"start_time": "01:00", "end_time": "06:00"}], "weekdays": ["monday:friday"], "months": ["january:june"]}
    return {
        "global": {"smtp_smarthost": service.removeprefix("http://"), "smtp_from": "alerts@example.org", "slack_api_url": service},
        "route": {"receiver": "pager", "group_by": ["site", "alertname"], "repeat_interval": "1m", "routes": routes},
        "inhibit_rules": [{"source_match": {"severity": "page"}, "target_match_re": {"severity": "ticket|info"}, "equal": ["site"]}],
        "mute_time_intervals": [{"name": "night", "time_intervals": [night]}],
        "receivers": [{"name": "pager", "webhook_configs": [{"url": f"{service}/hook?token=hunter2"}]}, {"name": "team", **others}],
    }


# The path of a setting in `alertmanager.yml` or `prometheus.yml`, its value in Pharos, and what must be reported.
PLANTED_SETTINGS: list[tuple[str, object, str]] = [
    ("receivers.0.webhook_configs", [], "the receiver pager: it has no integration in Pharos, but 1 of webhook_configs"),
    ("receivers.0.webhook_configs.0.send_resolved", False, "webhook_configs[0].send_resolved is false in Pharos"),
    ("receivers.1.slack_configs.0.channel", "#other", 'slack_configs[0].channel is "#other" in Pharos, but "#alerts"'),
    ("receivers.1.slack_configs.0.text", "Hello", 'slack_configs[0].text is "Hello" in Pharos, but the default'),
    ("receivers.1.email_configs.0.to", "other@example.org", 'email_configs[0].to is "other@example.org" in Pharos'),
    ("route.repeat_interval", "12h", "the root route: repeat_interval is 12h in Pharos, but 1m"),
    ("route.routes.0.receiver", "pager", 'team="db"}: receiver is pager in Pharos, but team'),
    ("route.routes.0.continue", True, "continue is true in Pharos"),
    ("route.routes.1.routes.0.group_wait", "1h", 'the route {severity="page"}{site!="eu"}: group_wait is 1h in Pharos, but 30s'),
    ("route.routes.1.matchers", ["severity=pages"], 'only the old Alertmanager has the route {severity="page"}'),
    ("route.routes", alertmanager_config("")["route"]["routes"][::-1], "the routes below the root route have another order"),
    ("inhibit_rules.0.equal", [], "only Pharos has the inhibition of"),
    ("mute_time_intervals.0.time_intervals.0.weekdays", ["monday"], "the time interval night is missing or different"),
    ("global.resolve_timeout", "1m", "resolve_timeout is different"),
    ("scrape_configs.0.metric_relabel_configs.0.regex", "go_.*|load", "the job node: rule 1 of metric_relabel_configs is"),
    ("alerting.alert_relabel_configs", [], "rule 1 of alert_relabel_configs is missing in Pharos"),
]


def changed(config: Any, path: str, value: object) -> Any:
    config = copy.deepcopy(config)
    *parents, last = (int(key) if key.isdigit() else key for key in path.split("."))
    section = config
    for key in parents:
        section = section[key]
    section[last] = value
    return config


def test_each_difference_in_the_configurations_is_named(group, pharos, mock, tmp_path):
    routing = alertmanager_config(mock().url)
    flags = ["--config.file={folder}/config", "--storage.path={folder}", "--cluster.listen-address=", "--web.listen-address=127.0.0.1:{port}"]
    alertmanager = group.start(["prometheus-alertmanager", *flags], json.dumps(routing)).ready()
    (tmp_path / "rules.yml").write_text("groups: []")
    scraping = {
        "rule_files": [f"{tmp_path}/rules.yml"],
        "scrape_configs": [{"job_name": "node", "metric_relabel_configs": [{"action": "drop", "source_labels": ["__name__"], "regex": "go_.*"}]}],
        "alerting": {"alert_relabel_configs": [{"action": "labeldrop", "regex": "instance"}]},
    }
    old = group.prometheus("prometheus", config=json.dumps(scraping)).ready()
    file = tmp_path / "alertmanager.yml"
    file.write_text(json.dumps(routing))
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE, f"--alertmanager.config.file={file}", config=json.dumps(scraping)).ready()
    command = [pharos, "compare", url(old), f"--url={url(new)}", f"--alertmanager.url={url(alertmanager)}", "--skip=history,results"]
    correct = run(*command)

    overlooked = []
    for path, value, expected in PLANTED_SETTINGS:
        is_routing = path.partition(".")[0] in routing
        file.write_text(json.dumps(changed(routing, path, value) if is_routing else routing))
        reload(new, json.dumps(scraping if is_routing else changed(scraping, path, value)))
        done = run(*command)
        if done.returncode != 3 or expected not in done.stdout or "hunter2" in done.stdout:
            overlooked.append((path, done.stdout))
    assert not overlooked

    assert correct.returncode == 0, correct.stdout
    assert re.findall("not checked: (.*)", correct.stdout)[2:] == ["the secrets and secret URLs of pager, team: they are masked"]
    assert alerts.get(alertmanager, "/api/v2/alerts") == []


def test_each_difference_in_the_history_is_named(group, pharos, tmp_path):
    begin = END - 40 * DAY
    times = range(begin + 1000, END, 5 * MINUTE)
    recent = range(END - DAY + 1000, END, 5 * MINUTE)
    first, second, recorded = 'load{job="a",instance="1"}', 'load{job="a",instance="2"}', "orders:increase1d"
    truth = {'up{job="a"}': times, first: recent, second: recent, 'unread{job="a"}': recent, recorded: times}
    write_blocks(tmp_path / "old", truth, length="1458h")
    old = prometheus_on(group, tmp_path / "old", {"record": recorded, "expr": "sum(increase(orders[1d]))"})
    new = group.pharos(pharos, ONE_PARTITION, LONG_RETENTION).ready()

    def without(name: str, start: int, end: int) -> dict:
        return {name: [at for at in truth[name] if not start <= at < end]}

    def scaled(factor: float, start: int, end: int) -> Callable[[str, int], float]:
        return lambda name, at: usual_value(name, at) * (factor if name == recorded and start <= at < end else 1)

    def period(start: int, end: int) -> str:
        return f"from {shown(start)} to {shown(end)}"

    def compare(tenant: str, changes: dict, value: Callable[[str, int], float] = usual_value, *flags: str):
        if not (tmp_path / tenant).exists():
            write_blocks(tmp_path / tenant, truth | changes, length="1458h", value=value)
            output(pharos, "import", tmp_path / tenant, f"--url={url(new)}", f"--tenant={tenant}")
        return run(pharos, "compare", url(old), f"--url={url(new)}", f"--tenant={tenant}", f"--until={END // 1000}", ONLY_SAMPLES, *flags)

    oldest = (begin, begin + 8 * DAY)
    weeks = (END - 20 * DAY, END - 2 * DAY)
    hour = (END - 150 * MINUTE, END - 90 * MINUTE)
    dip = (END - 10 * DAY, END - 10 * DAY + 3 * HOUR)
    relabeled = without(recorded, END - HOUR, END) | {recorded + '{site="eu"}': times[-12:]}
    overlooked = []
    for tenant, changes, value, expected in [
        ("oldest", without('up{job="a"}', *oldest), usual_value, f'up{{job="a"}} are missing in Pharos {period(*oldest)}'),
        ("unread", {'unread{job="a"}': []}, usual_value, f"series of unread are missing in Pharos {period(END - DAY, END)}"),
        ("weeks", without(recorded, *weeks), usual_value, f"series of {recorded} are missing in Pharos {period(*weeks)}"),
        ("hour", without(second, *hour), usual_value, f"series of load are missing in Pharos {period(*hour)}"),
        ("twice", {'unread{job="a",replica="b"}': recent}, usual_value, "series of unread are more numerous in Pharos"),
        ("dip", {}, scaled(0.001, *dip), f"the recorded series {recorded} differs {period(*dip)}"),
        ("labels", relabeled, usual_value, f'only Pharos has {{__name__="{recorded}", site="eu"}}'),
    ]:
        done = compare(tenant, changes, value)
        if done.returncode != 3 or expected not in done.stdout:
            overlooked.append((tenant, done.stdout + done.stderr))
    assert not overlooked

    assert compare("unread", {}, usual_value, "--ignore-metrics=un.*").returncode == 0
    close = compare("close", {}, scaled(1.02, *dip), "-o", "json")
    report = json.loads(close.stdout)
    assert (close.returncode, report["not_checked"], report["range"]) == (0, 6, {"start": shown(begin), "end": shown(END)}), report
    assert f"range: {period(begin, END)}, the whole history" in close.stderr and "the numbers of series of 4 metrics" in close.stderr


def test_expiring_blocks_and_the_alerts_before_the_rules_start_are_no_difference(group, pharos, tmp_path):
    times = range(END - 64 * HOUR + 1000, END, MINUTE)
    retention = "--storage.tsdb.retention.time=60h"
    write_blocks(tmp_path / "old", {"up": times, "ALERTS": times}, length="162h")
    write_blocks(tmp_path / "new", {"up": times[4 * 60 :], "ALERTS": times[4 * 60 : -6 * 60]})
    write_blocks(tmp_path / "new", {"ALERTS": times[-60:]})
    old = prometheus_on(group, tmp_path / "old", retention=retention)
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE, LONG_RETENTION).ready()
    output(pharos, "import", tmp_path / "new", f"--url={url(new)}")
    reload(new, "storage: {tsdb: {retention: {time: 60h}}}")
    confirm_deletion(new)
    (tmp_path / "log").write_text("ALERTS\ncount_over_time(up[6h])\n")

    said = output(pharos, "compare", url(old), f"--url={url(new)}", f"--until={END // 1000}", f"--query-log={tmp_path}/log", ONLY_SAMPLES)
    assert f"the time before {shown(END - 59 * HOUR)}: it is past both retentions" in said and "lacks some past series of ALERTS" in said


class Imported:
    """A Prometheus with six hours of four metrics, and a Pharos that has imported them."""

    def __init__(self, group: Servers, pharos: str, folder: Path) -> None:
        times = range(END - 6 * HOUR + 1000, END, MINUTE)
        blocks = {f'{name}{{job="a",instance="{at}"}}': times for name in ["up", "load", "orders", "errors"] for at in range(4)}
        write_blocks(folder / "old", blocks)
        self.pharos = pharos
        self.new = group.pharos(pharos, ONE_PARTITION, LONG_RETENTION).ready()
        output(pharos, "import", folder / "old", f"--url={url(self.new)}")
        self.old = prometheus_on(group, folder / "old")

    def compare(self, old_url: str, *flags: str):
        return run(self.pharos, "compare", old_url, f"--url={url(self.new)}", f"--until={END // 1000}", *flags)


def test_a_failed_request_is_no_approval_but_a_limit_is_no_failure(group, pharos, mock, tmp_path):
    move = Imported(group, pharos, tmp_path)
    thanos = ThanosQuery(move.old, stores={"store": {"cluster": "eu"}})
    front = mock(thanos)
    assert move.compare(front.url).returncode == 0

    def of_queries(response: Response, word: str) -> Callable[[Request], Response | None]:
        return lambda request: response if word in request.form.get("query", "") else None

    def of_path(response: Response, word: str) -> Callable[[Request], Response | None]:
        return lambda request: response if word in request.path else None

    store_is_down = refusal(422, "execution", "expanding series: proxy Series(): rpc error: code = Aborted desc = connection refused")
    statuses = []
    for thanos.intercept, flags in [
        (of_queries(store_is_down, "up"), []),
        (of_queries(store_is_down, "orders"), []),
        (of_queries(Response(404), "up"), []),
        (of_queries(as_json({"status": "success"}), "up"), []),
        (of_path(store_is_down, "label"), []),
        (of_path(Response(500), "rules"), ["--skip=rules"]),
        (of_path(Response(500), "stores"), []),
    ]:
        statuses.append(move.compare(front.url, *flags).returncode)
    assert statuses == [1] * 7

    thanos.intercept = of_queries(store_is_down, "(")
    front.requests.clear()
    assert move.compare(front.url, "--since=300d").returncode == 1
    assert sum("(" in request.form.get("query", "") for request in front.requests) <= 4

    thanos.intercept = lambda _: None
    thanos.store_error = "connection refused"
    done = move.compare(front.url)
    assert done.returncode == 1 and "Thanos cannot reach its store" in done.stdout
    thanos.store_error = None

    thanos.intercept = of_queries(refusal(422, "execution", "rpc error: exceeded chunks limit: limit 100 violated (got 101)"), "orders")
    done = move.compare(front.url)
    assert done.returncode == 0 and "not checked: the series of orders since" in done.stdout and "series of 3 metrics" in done.stdout

    # Without the samples, only the settings are equal.
    done = move.compare(url(move.old), "--skip=history,results")
    assert done.returncode == 1 and "Nothing could be compared" in done.stdout


def test_the_slices_are_small_and_suit_a_service_that_rejects_unknown_parameters(group, pharos, mock, tmp_path):
    move = Imported(group, pharos, tmp_path)

    def respond_as_google(request: Request) -> Response | None:
        if unknown := set(request.form | request.query) - {"query", "time", "start", "end", "step"}:
            message = f'Invalid JSON payload received. Unknown name "{unknown.pop()}": Cannot bind query parameter.'
            return Response(400, json.dumps({"error": {"code": 400, "message": message, "status": "INVALID_ARGUMENT"}}))
        if "__name__=~" in request.form.get("query", ""):
            return refusal(400, "bad_data", 'invalid parameter "query": =~ is an unsupported matchtype for the __name__ label')
        return None if re.search("query|label", request.path) else Response(404)

    done = move.compare(mock(ThanosQuery(move.old, intercept=respond_as_google)).url, "--skip=targets")
    assert done.returncode == 0 and "the numbers of series of 4 metrics" in done.stdout, done

    # Each metric has four series, so one query may read it for all 24 windows, but no second one with it.
    front = mock(ThanosQuery(move.old))
    assert move.compare(front.url, "--max-series=4", ONLY_SAMPLES).returncode == 0
    read = [request.form["query"] for request in front.requests if "__name__" in request.form.get("query", "") and "step" in request.form]
    assert len(read) == 4 and not any("|" in query for query in read)


@pytest.mark.parametrize("runs", [2, pytest.param(20, marks=pytest.mark.long)])
def test_the_samples_of_any_replica_are_no_difference(group, pharos, mock, tmp_path, runs):
    of_a = range(END - 6 * HOUR + 1000, END, MINUTE)
    of_b = range(of_a.start + 24_000, END, MINUTE)
    # Thanos switches replicas within a query, and skips a sample when it does.
    switching = [(of_a if at // 20 % 2 else of_b)[at] for at in range(len(of_a)) if at % 20 or not at]
    names = ['up{job="a",instance="1"', 'orders{job="a",instance="1"', 'orders{job="a",instance="2"']
    # A series ends between the last scrapes of the replicas.
    ending = 'orders{job="a",instance="3"'
    last_at = END - 3 * HOUR + 1000

    def value(name: str, at: int) -> float:
        return 1 if name.startswith("up") else (at - of_a.start) // 1000 + at // 1000 % 17

    separate = {f'{name},replica="{replica}"}}': times for name in names for replica, times in [("a", of_a), ("b", of_b)]}
    write_blocks(tmp_path / "separate", separate | {ending + ',replica="a"}': of_a[:181], ending + ',replica="b"}': of_b[:180]}, value=value)
    merged = {name + "}": sorted({*switching, *of_b[::20]} if name.startswith("up") else switching) for name in names}
    write_blocks(tmp_path / "merged", merged | {ending + "}": [*of_b[:180], last_at]}, value=value)
    front = mock(ThanosQuery(prometheus_on(group, tmp_path / "merged"), prometheus_on(group, tmp_path / "separate")))
    new = group.pharos(pharos, ONE_PARTITION).ready()
    (tmp_path / "log").write_text('sum(rate(orders[5m]))\nrate(orders{instance="1"}[30m])\norders\n')

    def compare(tenant: str, chosen: dict, value: Callable[[str, int], float]):
        if not (tmp_path / tenant).exists():
            write_blocks(tmp_path / tenant, chosen, value=value)
            output(pharos, "import", tmp_path / tenant, f"--url={url(new)}", f"--tenant={tenant}")
        until = END // 1000 - len(front.requests) % 60
        flags = [f"--tenant={tenant}", f"--until={until}", f"--query-log={tmp_path}/log", ONLY_SAMPLES]
        return run(pharos, "compare", front.url, f"--url={url(new)}", *flags)

    chosen = {name + "}": times for name, times in zip([*names, ending], [of_a, of_a, of_b, of_b[:180]])}
    for _ in range(runs):
        done = compare("right", chosen, value)
        assert done.returncode == 0 and "results: 3 equal" in done.stdout, done.stdout

    done = compare("altered", chosen, lambda name, at: value(name, at) + 5000 * name.startswith("orders"))
    assert done.returncode == 3 and "in Pharos, but in no replica" in done.stdout, done.stdout
    done = compare("hole", chosen | {names[1] + "}": [*of_a[:30], *of_a[90:]]}, value)
    assert done.returncode == 3 and f"series of orders are missing in Pharos from {shown(of_a[30] - 1000)}" in done.stdout, done.stdout


def test_the_series_of_downsampled_blocks_are_counted(group, pharos, mock, tmp_path):
    span = (END - 6 * HOUR, END)
    samples = [(at, 1) for at in range(span[0] + 7000, END, MINUTE)]
    write_block(tmp_path / "first", {"up": samples}, span, {}, HOUR)
    write_block(tmp_path / "second", {"load": samples}, span, {}, HOUR)
    write_blocks(tmp_path / "old", dict.fromkeys(["up", "load"], range(span[0] + HOUR - 1, END, HOUR)))
    nothing = as_json({"status": "success", "data": {"resultType": "matrix", "result": []}})

    def hide_from_raw_reads(request: Request) -> Response | None:
        return nothing if request.form.get("max_source_resolution", "1h") != "1h" else None

    front = mock(ThanosQuery(prometheus_on(group, tmp_path / "old"), intercept=hide_from_raw_reads))
    new = group.pharos(pharos, ONE_PARTITION).ready()
    command = [pharos, "compare", front.url, f"--url={url(new)}", f"--until={END // 1000}", ONLY_SAMPLES]
    output(pharos, "import", tmp_path / "first", f"--url={url(new)}")
    done = run(*command)
    assert done.returncode == 3 and f"series of load are missing in Pharos from {shown(span[0])} to {shown(END)}" in done.stdout
    output(pharos, "import", tmp_path / "second", f"--url={url(new)}")
    assert "the numbers of series of 2 metrics" in output(*command)


def test_the_labels_of_a_store_that_rules_would_lose_are_named(group, pharos, mock, tmp_path):
    of_ruler = {"monitor_cluster": "cluster1"}
    of_sidecar = {"cluster": "eu"}
    global_rules = [{"alert": "Global", "expr": "count(up) > 9"}, {"record": "up:sum", "expr": "sum(up)"}]
    local_rules = [{"alert": "Down", "expr": "up == 0"}, {"alert": "Few", "expr": "sum(up) < 1"}, {"alert": "Gone", "expr": "absent(up)"}]
    # Thanos shows the external labels of a store on its rules.
    labelled = [rule | {"labels": labels} for rules, labels in [(global_rules, of_ruler), (local_rules, of_sidecar)] for rule in rules]
    front = mock(ThanosQuery(prometheus_on(group, tmp_path / "old", *labelled), stores={"rule": of_ruler, "sidecar": of_sidecar}))
    new = group.pharos(pharos, ONE_PARTITION, LIFECYCLE, "--alerts.dry-run").ready()
    write(new, series("up", [now()], **of_sidecar))

    def lost_labels(rules: list, external_labels: dict) -> list[str]:
        (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "rules": rules}]}))
        reload(new, json.dumps({"global": {"external_labels": external_labels}, "rule_files": [f"{tmp_path}/rules.yml"]}))
        eventually("the rules are loaded", lambda: new.data("/api/v1/rules")["groups"])
        done = run(pharos, "compare", front.url, f"--url={url(new)}", "--skip=history,results", "-o", "json")
        return [difference["text"] for difference in json.loads(done.stdout)["checks"]["rules"]["differences"]]

    lost = [
        'these alerts would lose the external label cluster="eu" of their Thanos store: Few, Gone',
        'these alerts would lose the external label monitor_cluster="cluster1" of their Thanos store: Global',
        'these recorded series would lose the external label monitor_cluster="cluster1" of their Thanos store: up:sum',
    ]
    assert lost_labels(global_rules + local_rules, {}) == lost
    assert lost_labels(global_rules + local_rules, of_ruler) == [lost[0], lost[2]]
    rewritten = [{"alert": "Few", "expr": "sum by (cluster) (up) < 1"}, {"alert": "Gone", "expr": 'absent(up{cluster="eu"})'}]
    assert lost_labels([*labelled[:2], local_rules[0], *rewritten], {}) == []


def two_nodes(group: Servers, pharos: str, tmp_path: Path, header_values: tuple[str, str] = ("a", "a")) -> list[Server]:
    """Returns an old and a new system with the recording rule `ratio`, and a receiver that sends a header."""
    (tmp_path / "rules.yml").write_text(json.dumps({"groups": [{"name": "g", "interval": "1h", "rules": [{"record": "ratio", "expr": "up"}]}]}))
    config = json.dumps({"storage": {"tsdb": {"out_of_order_time_window": "30d"}}, "rule_files": [f"{tmp_path}/rules.yml"]})
    nodes = []
    for number, value in enumerate(header_values):
        webhook = {"url": "http://127.0.0.1:1/", "http_config": {"http_headers": {"X-Api-Key": {"values": [value]}}}}
        (tmp_path / f"{number}.yml").write_text(alerts.config("webhook", webhook))
        nodes.append(group.pharos(pharos, ONE_PARTITION, f"--alertmanager.config.file={tmp_path}/{number}.yml", config=config))
    return [node.ready() for node in nodes]


@pytest.mark.parametrize(("values", "status"), [((0.5, "nan"), 3), (("nan", 0.5), 3), ((0.5, "inf"), 3), (("nan", "nan"), 0)])
def test_recorded_values_that_are_not_finite_equal_only_themselves(group, pharos, tmp_path, values, status):
    old, new = two_nodes(group, pharos, tmp_path)
    times = range(END - 3 * HOUR, END, MINUTE)
    for node, value in zip((old, new), values):
        write(node, series("up", times), series("ratio", times, float(value)))
    done = run(pharos, "compare", url(old), f"--url={url(new)}", ONLY_SAMPLES, f"--until={END // 1000 - 120}")
    assert (done.returncode, "ratio differs" in done.stdout) == (status, status == 3), done


def test_an_empty_list_of_metrics_is_no_approval(group, pharos, mock, tmp_path):
    old, new = two_nodes(group, pharos, tmp_path)
    times = range(END - HOUR, END, MINUTE)
    write(old, series("up", times), series("only_old", times))
    write(new, series("up", times))

    def without_names(request: Request) -> Response:
        if "/label/" in request.path:
            return as_json({"status": "success", "data": []})
        target = f"{request.path}?{urlencode(request.query)}"
        status, body = old.ask(request.method, target, request.body, {"Content-Type": "application/x-www-form-urlencoded"})
        return Response(status, body.decode())

    done = run(pharos, "compare", mock(without_names).url, f"--url={url(new)}", ONLY_SAMPLES, f"--until={END // 1000 - 120}")
    assert done.returncode == 1 and "lists no metrics" in done.stdout + done.stderr, done


def test_two_servers_that_started_in_the_same_millisecond_are_compared(group, pharos, mock, tmp_path):
    old, new = two_nodes(group, pharos, tmp_path)
    for node in (old, new):
        write(node, series("up", range(END - HOUR, END, MINUTE)))

    def with_the_same_start(request: Request) -> Response:
        node = new if request.path.endswith("/status/runtimeinfo") else old
        target = f"{request.path}?{urlencode(request.query)}"
        status, body = node.ask(request.method, target, request.body, {"Content-Type": "application/x-www-form-urlencoded"})
        return Response(status, body.decode())

    done = run(pharos, "compare", mock(with_the_same_start).url, f"--url={url(new)}", ONLY_SAMPLES, f"--until={END // 1000 - 120}")
    assert done.returncode == 0, done


def test_the_values_of_headers_are_not_printed(group, pharos, tmp_path):
    old, new = two_nodes(group, pharos, tmp_path, ("planted-old", "planted-new"))
    skipped = "--skip=settings,targets,rules,selectors,alerts,history,results"
    done = run(pharos, "compare", url(old), f"--url={url(new)}", skipped, f"--alertmanager.url={url(old)}")
    assert done.returncode == 3 and "X-Api-Key" in done.stdout and "planted" not in done.stdout + done.stderr, done
