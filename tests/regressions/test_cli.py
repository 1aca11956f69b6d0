"""Commands other than the servers, and rules that have to behave as in promtool."""

import json
import re

import pytest
from mocks import Response, mock_fixture  # noqa: F401
from samples import (
    ADMIN,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
    compressed,
    metric,
    minutes,
    now,
    output,
    query,
    run,
    sealed_store,
    series,
    url,
    write,
)
from servers import WRITE_HEADERS, eventually

ABSENT_RULES = """
groups:
  - name: g
    interval: 1s
    rules: [{record: missing, expr: 'absent(m{task="mailer",task!~".*_old"})'}]
"""
# A terminal clears its screen and changes its title when it gets this.
ESCAPES = "before\x1b[2J\x1b]0;title\x07after"


def run_rule_test(pharos, folder, text):
    (folder / "test.yml").write_text(text)
    return run(pharos, "test", "rules", folder / "test.yml")


def test_absent_has_the_same_labels_in_a_rule_as_in_a_query(group, pharos, tmp_path):
    """The release evaluated a rule with its matchers sorted, which kept a label that Prometheus drops."""
    (tmp_path / "rules.yml").write_text(ABSENT_RULES)
    server = group.pharos(pharos, ONE_PARTITION, config=f"rule_files: ['{tmp_path}/rules.yml']").ready()
    eventually("the rule is evaluated", lambda: query(server, "missing"), 30)
    assert query(server, "missing")[0]["metric"] == {"__name__": "missing"}


def test_absent_has_the_same_labels_in_a_rule_test_as_in_promtool(pharos, tmp_path):
    """The release failed this test, because the recorded series kept the label `task`."""
    (tmp_path / "rules.yml").write_text(ABSENT_RULES)
    text = """
rule_files: [rules.yml]
tests:
  - promql_expr_test: [{expr: missing, eval_time: 1m, exp_samples: [{labels: missing, value: 1}]}]
"""
    done = run_rule_test(pharos, tmp_path, text)
    assert done.returncode == 0, done


@pytest.mark.parametrize(("values", "expression"), [("1x1000000", "up"), ("1x1", '"up"#c')], ids=["long series", "comment without a space"])
def test_a_rule_test_that_promtool_runs_is_accepted(pharos, tmp_path, values, expression):
    """The release refused a series of more than a million values, and a comment directly after a quoted string."""
    text = f"""
tests:
  - input_series: [{{series: up, values: {values}}}]
    promql_expr_test:
      - expr: {expression}
        eval_time: 1m
        exp_samples: [{{labels: up, value: 1}}]
"""
    done = run_rule_test(pharos, tmp_path, text)
    assert done.returncode == 0, done


@pytest.mark.parametrize("name", ["prometheus", "alertmanager", "amtool"])
def test_the_version_begins_as_that_of_the_program_that_the_binary_is_named_after(pharos, tmp_path, name):
    """The release printed a line of its own, which deployment tools could not parse."""
    assert re.match(r"pharos \d+\.\d+\.\d+", output(pharos, "--version"))
    (tmp_path / name).symlink_to(pharos)
    assert re.match(rf"{name}, version \d+\.\d+\.\d+", output(tmp_path / name, "--version"))


def assert_escaped(printed):
    assert "before" in printed and "after" in printed
    assert "\x1b" not in printed and "\x07" not in printed


def test_a_query_prints_no_control_characters(group, pharos):
    """The release sent the escape sequences in a metric name to the terminal."""
    server = group.pharos(pharos, ONE_PARTITION).ready()
    write(server, series(ESCAPES, [now()]))
    assert_escaped(output(pharos, "query", "instant", url(server), '{job="j"}'))


def test_the_usage_of_a_store_prints_no_control_characters(group, pharos):
    """The release sent the escape sequences in a metric name to the terminal."""
    assert_escaped(output(pharos, "store", "usage", sealed_store(group, pharos, ESCAPES, minutes(0, 1))))


def test_the_statement_for_a_store_escapes_the_tenant(group, pharos):
    """The release ended the string literal of each path at the quote."""
    server = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS).ready()
    times = minutes(0, 1)
    body = compressed(series("m", times), series("newest", [times.stop + SEAL_DELAY]))
    assert server.ask("POST", "/api/v1/write", body, WRITE_HEADERS | {"X-Scope-OrgID": "o'brien"})[0] == 204
    eventually("the sample is sealed", lambda: metric(server, "pharos_storage_samples_sealed_total") == 1, 30)
    server.kill()
    (path,) = output(pharos, "store", "ls", server.folder / "data", "--paths").splitlines()
    assert "/o'brien/" in path
    assert f"""'{path.replace("'", "''")}'""" in output(pharos, "store", "ls", server.folder / "data", "--sql")


POSTED = {
    "alert": [{"labels": {"alertname": ESCAPES}, "annotations": {"summary": ESCAPES}}],
    "silence": {
        "matchers": [{"name": "alertname", "value": "A", "isRegex": False}],
        "startsAt": "2020-01-01T00:00:00Z",
        "endsAt": "2100-01-01T00:00:00Z",
        "createdBy": "ann",
        "comment": ESCAPES,
    },
}


@pytest.mark.parametrize("kind", POSTED)
def test_lists_of_alerts_and_silences_print_no_control_characters(group, pharos, tmp_path, kind):
    """The release sent the escape sequences in an alert or a silence's comment to the terminal."""
    (tmp_path / "alertmanager.yml").write_text("route: {receiver: nobody}\nreceivers: [{name: nobody}]\n")
    server = group.pharos(pharos, ONE_PARTITION, f"--alertmanager.config.file={tmp_path}/alertmanager.yml").ready()
    assert server.ask("POST", f"/api/v2/{kind}s", json.dumps(POSTED[kind]).encode(), {"Content-Type": "application/json"})[0] == 200
    eventually(f"the {kind} is listed", lambda: b"before" in server.ask("GET", f"/api/v2/{kind}s")[1], 30)
    assert_escaped(output(pharos, kind, "query", f"--alertmanager.url={url(server)}"))


@pytest.mark.parametrize("key", ["tenant", "match"])
def test_a_retention_rule_with_an_empty_value_is_refused(group, pharos, tmp_path, key):
    """The release applied such a rule, which an unset template variable leaves, to all data."""
    server, rules = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), tmp_path / "retention.yml"
    rules.write_text(f"retention:\n- {key}:\n  keep: 1d\n")
    for command in [["store", "retention", rules, "--dry-run"], ["cluster", "config", "push", "retention.yml", rules]]:
        done = run(pharos, *command, f"--url={url(server)}")
        assert done.returncode == 1 and f"`{key}`" in done.stderr, done
    assert server.ask("GET", "/api/v1/config/documents/retention.yml")[0] == 404


def test_a_push_of_retention_rules_says_what_they_delete(group, pharos, tmp_path):
    """The release printed only the number of the new version."""
    server, rules = group.pharos(pharos, ONE_PARTITION, QUICK_SEALS, ADMIN).ready(), tmp_path / "retention.yml"
    times = minutes(0, 1)
    write(server, series("debug", [times.start, times.stop + SEAL_DELAY]))
    eventually("there is a data file", lambda: metric(server, "pharos_storage_files") > 0, 30)
    rules.write_text("retention: [{match: debug, keep: 1h}]")
    printed = output(pharos, "cluster", "config", "push", "retention.yml", rules, f"--url={url(server)}")
    assert re.search(r"^[1-9].* would be deleted", printed, re.MULTILINE), printed


@pytest.mark.parametrize(
    ("kind", "valid", "invalid"),
    [
        ("retention", "retention: [{tenant: a, keep: 1d}]", "retention:\n- tenant:\n  keep: 1d\n"),
        ("limits", "tenants: {a: {series_limit: 5}}", "tenants: {a: {series: 5}}"),
    ],
    ids=["retention", "limits"],
)
def test_retention_rules_and_limits_are_checked_without_a_cluster(pharos, tmp_path, kind, valid, invalid):
    """The release had no command for it."""
    for text, code in [(valid, 0), (invalid, 1)]:
        (tmp_path / "document.yml").write_text(text)
        done = run(pharos, "check", kind, tmp_path / "document.yml")
        assert done.returncode == code, done


@pytest.mark.parametrize(
    "name, text",
    [
        ("retention", "retention: [{keep: 3d}]\n---\nretention: [{tenant: billing, keep: 5y}]\n"),
        ("limits", "tenants: {}\n---\ndefault: {series_limit: 10}\n"),
        ("auth", "{}\n---\nmode: enforce\n"),
    ],
)
def test_a_document_with_text_after_a_separator_is_refused(group, pharos, tmp_path, name, text):
    """The release dropped that text without a word, and with it retention rules, limits or access control."""
    server, file = group.pharos(pharos, ONE_PARTITION, ADMIN).ready(), tmp_path / f"{name}.yml"
    file.write_text(text)
    for command in [["check", name, file], ["cluster", "config", "push", file.name, file, f"--url={url(server)}"]]:
        done = run(pharos, *command)
        assert done.returncode == 1 and "after `---`" in done.stdout + done.stderr, done
    assert server.ask("GET", f"/api/v1/config/documents/{file.name}")[0] == 404


def test_valid_operator_objects_do_not_break_the_converted_configuration(pharos, tmp_path):
    """In the release, a timeout without an interval made the whole configuration invalid, and a long name ended `convert`."""
    objects = [
        {"kind": "ServiceMonitor", "metadata": {"name": "slow"}, "spec": {"selector": {}, "endpoints": [{"port": "http", "scrapeTimeout": "20s"}]}},
        *({"kind": "PrometheusRule", "metadata": {"name": "r" * 250 + end}, "spec": {"groups": []}} for end in "ab"),
    ]
    for one in objects:
        one["apiVersion"], one["metadata"]["namespace"] = "monitoring.coreos.com/v1", "team"
    (tmp_path / "objects.yml").write_text("\n---\n".join(map(json.dumps, objects)))
    (tmp_path / "prometheus.yml").write_text("{global: {scrape_interval: 15s}, scrape_config_files: [out/scrape_configs.yml]}")

    output(pharos, "convert", tmp_path / "objects.yml", f"--output={tmp_path}/out")
    assert len(list((tmp_path / "out/rules").iterdir())) == 2
    output(pharos, "check", "config", tmp_path / "prometheus.yml")


def test_a_table_shows_native_histograms_in_order_with_floats(pharos, mock):
    histogram = {"count": "6", "sum": "2.5", "buckets": [[1, "-2", "-1", "1"], [3, "-0.5", "0.5", "2"], [0, "1", "2", "3"]]}
    shown = "{count:6, sum:2.5, [-2,-1):1, [-0.5,0.5]:2, (1,2]:3}"

    def rows(command, kind, **points):
        body = json.dumps({"status": "success", "data": {"resultType": kind, "result": [{"metric": {"__name__": "h"}, **points}]}})
        server = mock(lambda _: Response(200, body.encode()))
        return [re.split(" {2,}", line.strip())[-1] for line in output(pharos, "query", command, server.address, "h").splitlines()[1:]]

    assert rows("instant", "vector", histogram=[1, histogram]) == [shown]
    assert rows("range", "matrix", values=[[1, "7"], [3, "8"]], histograms=[[2, histogram]]) == ["7", shown, "8"]


def test_list_shows_alerts_and_silences(group, pharos, tmp_path):
    (tmp_path / "alertmanager.yml").write_text("route: {receiver: none}\nreceivers: [{name: none}]")
    server = group.pharos(pharos, ONE_PARTITION, f"--alertmanager.config.file={tmp_path}/alertmanager.yml").ready()
    flag = f"--url={url(server)}"
    output(pharos, "alert", "add", "DiskFull", flag)
    output(pharos, "silence", "add", "Other", "--comment=planned", "--author=ann", flag)
    assert "DiskFull" in output(pharos, "alert", "list", flag)
    assert "planned" in output(pharos, "silence", flag, "ls")
    assert "DiskFull" not in output(pharos, "alert", "query", "list", flag)


def test_commands_take_dates_and_relative_times(group, pharos):
    server = group.pharos(pharos, ONE_PARTITION, ADMIN).ready()
    write(server, series("recent", [now() - 600_000]))
    flag = f"--url={url(server)}"
    assert "86400" in output(pharos, "query", "instant", "time()", "--time=1970-01-02", flag)
    for command in [("query", "range", "recent"), ("sql", "SELECT 'recent' AS name FROM recent"), ("series", "delete", "recent", "--dry-run")]:
        assert "recent" in output(pharos, *command, "--start", "-1h", "--end=now", flag)
        assert "an offset such as -1h" in run(pharos, *command, "--start=soon", flag).stderr


def test_the_environment_names_the_server_unless_a_flag_does(pharos, mock, monkeypatch):
    named, flagged = (mock(lambda _, name=name: Response(400, name)) for name in [b"from the variable", b"from the flag"])
    monkeypatch.setenv("PHAROS_URL", f"http://{named.address}")
    # A binary that ignores the variable stops here, before it contacts whatever listens on the default port.
    assert "PHAROS_URL" in output(pharos, "query", "--help")
    for command in [("query", "instant", "up"), ("tenant", "list"), ("alert", "list")]:
        assert named.address not in output(pharos, *command, "--help")
        assert "from the variable" in run(pharos, *command).stderr
        assert "from the flag" in run(pharos, *command, f"--url=http://{flagged.address}").stderr


def test_https_on_a_plain_port_is_explained(group, pharos, tmp_path):
    server = group.pharos(pharos, ONE_PARTITION).ready()
    (tmp_path / "token").write_text("token")
    for command in [("query", "instant", "up"), ("alert",), ("tenant", "list", f"--token-file={tmp_path}/token")]:
        assert "try http://" in run(pharos, *command, f"--url=https://127.0.0.1:{server.port}").stderr


def test_a_flag_of_the_server_without_the_subcommand_names_it(pharos):
    done = run(pharos, "--config.file=prometheus.yml")
    assert done.returncode == 2 and "run `pharos server`" in done.stderr, done


@pytest.mark.parametrize(
    "template, valid, invalid",
    [
        ("scrape_configs: [{job_name: j, metric_relabel_configs: [{target_label: __type__, replacement: X}]}]", "gauge", "gage"),
        (
            "alerting: {alertmanagers: [{static_configs: [{targets: [a]}], relabel_configs: [{target_label: __address__, replacement: X}]}]}",
            "b",
            "http://b",
        ),
    ],
)
def test_relabeling_that_promtool_refuses_fails_the_check(pharos, tmp_path, template, valid, invalid):
    for replacement, code in [(valid, 0), (invalid, 1)]:
        (tmp_path / "prometheus.yml").write_text(template.replace("X", f"'{replacement}'"))
        done = run(pharos, "check", "config", tmp_path / "prometheus.yml")
        assert done.returncode == code, done
