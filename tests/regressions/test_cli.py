"""Commands other than the servers, and rules that have to behave as in promtool."""

import json
import re

import pytest
from samples import (
    ADMIN,
    ONE_PARTITION,
    QUICK_SEALS,
    SEAL_DELAY,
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
from servers import eventually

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
