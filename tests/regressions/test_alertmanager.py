"""Posting alerts, and the timing and content of their notifications."""

import json
import time

import pytest
from alerts import ENVIRONMENT, Receiver, alert, from_now, get, post, post_body, serving, start, webhook
from servers import eventually

MOVED_RULE = {"alert": "Moved", "expr": "vector(1)", "for": "3s"}


@pytest.fixture
def receiver():
    with serving(Receiver()) as mock:
        yield mock


def test_a_firing_alert_keeps_firing_when_its_rule_moves_to_another_file(pharos, group, receiver, tmp_path):
    """The release resolved the alert, and paged again after the rule's `for`."""

    def write_rules(name, *rules):
        (tmp_path / f"{name}.rules").write_text(json.dumps({"groups": [{"name": "g", "interval": "1s", "rules": rules}]}))

    write_rules("old", MOVED_RULE)
    (tmp_path / "alertmanager.yml").write_text(webhook(receiver))
    flags = [f"--alertmanager.config.file={tmp_path}/alertmanager.yml", "--web.enable-lifecycle"]
    server = group.pharos(pharos, *flags, config=f"rule_files: ['{tmp_path}/*.rules']", environment=ENVIRONMENT).ready()
    first = receiver.wait_until_notified("Moved", "firing")

    (tmp_path / "old.rules").unlink()
    # The second rule fires only after the moved one would have been resolved and would have fired again.
    write_rules("new", MOVED_RULE, {"alert": "Later", "expr": "vector(1)", "for": "5s"})
    assert server.ask("POST", "/-/reload")[0] == 200
    receiver.wait_until_notified("Later", "firing")
    assert receiver.notified("Moved", "resolved") == []
    # The new group takes the start from `ALERTS_FOR_STATE`, which has whole seconds.
    assert {it["startsAt"][:19] for it in receiver.notified("Moved", "firing")} == {first["startsAt"][:19]}
    assert len(receiver.requests) == 2


@pytest.mark.parametrize(
    ("body", "labels"),
    [
        pytest.param(b'[{"Labels":{"alertname":"A"}}]', {"alertname": "A"}, id="capitalized key"),
        pytest.param(b'[{"labels":{"alertname":"A"},"labels":{"job":"j"}}]', {"alertname": "A", "job": "j"}, id="repeated key"),
        pytest.param(b'[{"labels":{"alertname":"caf\xe9"}}]', {"alertname": "caf\ufffd"}, id="Latin-1"),
        pytest.param(rb'[{"labels":{"alertname":"cut \ud83d"}}]', {"alertname": "cut \ufffd"}, id="unpaired surrogate"),
    ],
)
def test_posted_alerts_are_decoded_as_in_go(pharos, group, receiver, body, labels):
    """The release rejected these bodies with 400 or 422."""
    server = start(group, pharos, webhook(receiver)).ready()
    status, response = post_body(server, body)
    assert status == 200, response
    assert [it["labels"] for it in get(server, "/api/v2/alerts")] == [labels]


def test_the_keys_of_optional_fields_match_in_any_letter_case(pharos, group, receiver):
    """The release silently ignored `Annotations`, `StartsAt` and `generatorUrl`."""
    server = start(group, pharos, webhook(receiver)).ready()
    post(server, alert("A", Annotations={"summary": "s"}, StartsAt="2020-01-02T01:30:00Z", generatorUrl=receiver.url))
    [shown] = get(server, "/api/v2/alerts")
    assert (shown["annotations"], shown["startsAt"]) == ({"summary": "s"}, "2020-01-02T01:30:00.000Z")
    assert shown["generatorURL"] == receiver.url


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        pytest.param("2020-01-02T01:30:00,250000000+00:00", "2020-01-02T01:30:00.250Z", id="date -Ins"),
        pytest.param("2020-01-02 01:30:00.250000", "2020-01-02T01:30:00.250Z", id="str of a Python datetime"),
        pytest.param("2020-01-02", "2020-01-02T00:00:00.000Z", id="date only"),
    ],
)
def test_posted_times_are_parsed_as_in_go(pharos, group, receiver, written, shown):
    """The release rejected these times with 400."""
    server = start(group, pharos, webhook(receiver)).ready()
    post(server, alert("A", startsAt=written))
    assert [it["startsAt"] for it in get(server, "/api/v2/alerts")] == [shown]


def test_posted_times_keep_their_offset(pharos, group, receiver):
    """The release converted them to UTC, in the API and in webhooks."""
    server = start(group, pharos, webhook(receiver)).ready()
    post(server, alert("A", startsAt="2020-01-02T10:30:00+09:00", endsAt="2100-01-02T10:30:00-03:30"))
    [shown] = get(server, "/api/v2/alerts")
    assert (shown["startsAt"], shown["endsAt"]) == ("2020-01-02T10:30:00.000+09:00", "2100-01-02T10:30:00.000-03:30")
    assert receiver.wait_until_notified("A", "firing")["startsAt"] == "2020-01-02T10:30:00+09:00"


def test_notifications_are_held_until_the_start_delay_is_over(pharos, group, receiver):
    """The release ignored `--dispatch.start-delay` and notified at once."""
    started = time.monotonic()
    server = start(group, pharos, webhook(receiver), "--dispatch.start-delay=6s").ready()
    post(server, alert("A"))
    assert receiver.wait_for(1, "the alert is notified")[0].at - started >= 6


def test_an_alert_that_was_always_inhibited_is_listed_in_the_resolved_notification(pharos, group, receiver):
    """The release listed only the alert that had inhibited it."""
    rule = {"source_matchers": ["alertname=Source"], "target_matchers": ["alertname=Target"]}
    server = start(group, pharos, webhook(receiver, inhibit_rules=[rule])).ready()
    post(server, alert("Source"), alert("Target"))
    receiver.wait_until_notified("Source", "firing")
    end = from_now(0)
    post(server, alert("Source", endsAt=end), alert("Target", endsAt=end))
    receiver.wait_until_notified("Source", "resolved")
    assert receiver.notified("Target", "firing") == []
    assert sorted(it["labels"]["alertname"] for it in receiver.requests[-1].json()["alerts"]) == ["Source", "Target"]


def test_a_resolved_notification_still_lists_the_inhibited_alert_when_it_is_repeated(pharos, group, receiver):
    """The next flush forgot that alert, although the notification had not succeeded."""
    rule = {"source_matchers": ["alertname=Source"], "target_matchers": ["alertname=Target"]}
    server = start(group, pharos, webhook(receiver, inhibit_rules=[rule])).ready()
    post(server, alert("Source"), alert("Target"))
    receiver.wait_until_notified("Source", "firing")

    receiver.respond = lambda _: (503, {}, b"unavailable")
    end = from_now(0)
    post(server, alert("Source", endsAt=end), alert("Target", endsAt=end))
    receiver.wait_until_notified("Source", "resolved")
    eventually("two more flushes have passed", lambda: receiver.requests[-1].at > receiver.requests[1].at + 2, 60)
    assert sorted(it["labels"]["alertname"] for it in receiver.requests[-1].json()["alerts"]) == ["Source", "Target"]


def test_a_reload_sends_a_pending_change_without_waiting_for_the_group_interval(pharos, group, receiver):
    """The release kept the group's timer, so the new alert waited for an hour."""
    server = start(group, pharos, webhook(receiver, group_interval="1h")).ready()
    post(server, alert("First"))
    receiver.wait_until_notified("First", "firing")
    post(server, alert("Second"))
    assert server.ask("POST", "/-/reload")[0] == 200
    receiver.wait_until_notified("Second", "firing")
