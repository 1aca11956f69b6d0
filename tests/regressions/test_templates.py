"""Times and durations in the templates of notifications."""

import pytest
from alerts import Receiver, alert, config, post, serving, start

# A Thursday. The alert lasts for 1h30m30.5s.
STARTS_AT, ENDS_AT = "2020-01-02T01:30:00Z", "2020-01-02T03:00:30.5Z"


@pytest.fixture
def render(pharos, group):
    """Returns the text that a template produces for an alert, which is `.` in it."""

    def render(template, zone="UTC", is_resolved=False, **times):
        with serving(Receiver()) as slack:
            text = "{{ range .Alerts }}" + template + "{{ end }}"
            settings = {"api_url": slack.url, "channel": "alerts", "send_resolved": True, "text": text}
            server = start(group, pharos, config("slack", settings), zone=zone).ready()
            post(server, alert("A", **times))
            requests = slack.wait_for(1, "the alert is notified")
            if is_resolved:
                post(server, alert("A", **times, endsAt=ENDS_AT))
                requests = slack.wait_for(2, "the alert is notified as resolved")
        return requests[-1].json()["attachments"][0]["text"]

    return render


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        pytest.param('{{ .StartsAt.Local.Format "15:04 MST" }}', "10:30 JST", id="Local"),
        pytest.param('{{ .StartsAt | tz "Local" | date "15:04 MST" }}', "10:30 JST", id="tz"),
        pytest.param('{{ now | date "MST" }}', "JST", id="now"),
    ],
)
def test_local_times_are_in_the_time_zone_of_the_process(render, template, expected):
    """The release ignored `TZ` and printed UTC."""
    assert render(template, zone="Asia/Tokyo", startsAt=STARTS_AT) == expected


def test_an_alert_that_is_posted_without_a_start_starts_at_the_local_time(render):
    """The release printed its start in UTC."""
    assert render('{{ .StartsAt.Format "-0700 MST" }}', zone="Asia/Tokyo") == "+0900 JST"


def test_a_time_interval_may_be_in_the_local_time_zone(pharos, group):
    """The release rejected `location: Local` and did not start."""
    intervals = "time_intervals: [{name: night, time_intervals: [{location: Local, times: [{start_time: '00:00', end_time: '06:00'}]}]}]"
    start(group, pharos, f"route: {{receiver: none}}\nreceivers: [{{name: none}}]\n{intervals}", zone="Asia/Tokyo").ready()


def test_a_posted_time_is_formatted_with_its_own_offset(render):
    """The release converted it to UTC."""
    assert render('{{ .StartsAt.Format "15:04 -0700" }}', startsAt="2020-01-02T10:30:00+09:00") == "10:30 +0900"


@pytest.mark.parametrize(
    ("template", "expected"),
    [
        pytest.param("{{ gt (.EndsAt.Sub .StartsAt) 3600000000000 }} {{ lt $d 60 }}", "true false", id="compare durations"),
        pytest.param("{{ eq .StartsAt.Month 1 }} {{ lt .StartsAt.Weekday 4 }}", "true false", id="compare months and weekdays"),
        pytest.param('{{ (.EndsAt.Round 60e9).Format "15:04:05" }} {{ .EndsAt.Location }} {{ .EndsAt.IsDST }}', "03:01:00 UTC false",
                     id="methods"),
        pytest.param('{{ ((.StartsAt.AddDate 0 0 29).AddDate 0 1 0).Format "Jan 2" }}', "Mar 2", id="AddDate"),
        pytest.param('{{ printf "%d|%q|%.3s|%02d" $d $d .EndsAt.Month .EndsAt.Month }}', '5430500000000|"1h30m30.5s"|Jan|01', id="printf"),
        pytest.param('{{ printf "%012s" $d }}', "001h30m30.5s", id="printf with zeros"),
        pytest.param('{{ index (stringSlice "So" "Mo" "Di" "Mi" "Do" "Fr" "Sa") .StartsAt.Weekday }}', "Do", id="weekday as index"),
    ],
)
def test_times_and_durations_behave_as_in_go(render, template, expected):
    """The release failed to render these templates, or printed other values."""
    assert render("{{ $d := .EndsAt.Sub .StartsAt }}" + template, is_resolved=True, startsAt=STARTS_AT) == expected
