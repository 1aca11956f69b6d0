"""The requests that integrations send, and how they handle the responses."""

import json
import time
from urllib.parse import parse_qsl

import pytest
from alerts import OK, PATIENCE, MailServer, Receiver, alert, config, get, post, serving, start, webhook
from samples import run
from servers import eventually

# Teams has rejected a message of this size, because it counts more bytes than are sent.
TEAMS_BYTES_REJECTED = 24_453
SNS_BYTES_MAX = 256 << 10


def test_a_teams_workflow_gets_a_message_that_fits(pharos, group):
    """The release sent about 50 KB, which a workflow accepts with 202 and then fails to post."""
    with serving(Receiver(lambda _: (202, {}, b""))) as teams:
        server = start(group, pharos, config("msteamsv2", {"webhook_url": teams.url})).ready()
        post(server, *(alert(f"Alert{number}", annotations={"description": f"{number} " + "x" * 500}) for number in range(80)))
        body = teams.wait_for(1, "the alerts are notified")[0].body
    assert b"Alert0" in body
    assert len(body) < TEAMS_BYTES_REJECTED


def test_telegram_names_the_alerts_of_a_large_group(pharos, group):
    """The release sent a text that only asked for a shorter template, and counted that as a success."""
    with serving(Receiver()) as telegram:
        server = start(group, pharos, config("telegram", {"api_url": telegram.url, "bot_token": "1:A", "chat_id": 1})).ready()
        post(server, *(alert(f"Alert{number}", annotations={"description": "a < b " + "x" * 500}) for number in range(12)))
        message = json.loads(telegram.wait_for(1, "the alerts are notified")[0].body)
    assert "alertname = Alert" in message["text"] and "a < b" in message["text"]
    assert len(message["text"]) <= 4096 and "parse_mode" not in message


@pytest.mark.parametrize(("status", "retry_after"), [(429, "0"), (503, "Wed, 21 Oct 2015 07:28:00 GMT")], ids=["zero", "past date"])
def test_retry_after_does_not_shorten_the_backoff(pharos, group, status, retry_after):
    """The release retried without a pause, about a hundred times a second."""
    with serving(Receiver(lambda _: (status, {"Retry-After": retry_after}, b""))) as receiver:
        post(start(group, pharos, webhook(receiver, group_interval="5m")).ready(), alert("A"))
        requests = receiver.wait_for(5, "the notification is retried")
    # The four shortest possible pauses are 0.25, 0.38, 0.56 and 0.84 seconds.
    assert requests[4].at - requests[0].at > 1.9


@pytest.mark.parametrize("code", [450, 451, 452])
def test_a_deferred_recipient_gets_the_email_later(pharos, group, code):
    """The release sent the email to the other recipient only, and counted that as a success."""
    with serving(MailServer({"oncall@example.org": code})) as mail:
        email = {"to": "list@example.org, oncall@example.org", "from": "am@example.org", "smarthost": mail.address, "require_tls": False}
        post(start(group, pharos, config("email", email)).ready(), alert("A"))
        eventually("the first recipient has the email", lambda: "list@example.org" in mail.delivered, PATIENCE)
        eventually("the deferred recipient has the email", lambda: "oncall@example.org" in mail.delivered, 15)
    assert mail.delivered == ["list@example.org", "oncall@example.org"]


@pytest.mark.parametrize("status", [302, 303])
def test_a_webhook_that_redirects_to_its_result_is_notified_once(pharos, group, status):
    """The release counted the redirect as a failure, and posted the message again at every flush."""
    with serving(Receiver(lambda request: (status, {"Location": "/result"}, b"") if request.method == "POST" else OK)) as receiver:
        post(start(group, pharos, webhook(receiver)).ready(), alert("A"))
        receiver.wait_for(1, "the alert is notified")
        # Three more flushes pass, which leave no trace if they send nothing.
        time.sleep(3.5)
    assert [request.method for request in receiver.requests].count("POST") == 1


def test_a_truncated_sns_message_leaves_room_for_its_attributes(pharos, group):
    """The release cut the text to the limit of the whole message, and then added the attributes."""
    with serving(Receiver()) as sns:
        settings = {
            "api_url": sns.url,
            "sigv4": {"region": "us-east-1", "access_key": "dummy", "secret_key": "dummy"},
            "topic_arn": "arn:aws:sns:us-east-1:123456789012:alerts",
            "message": "{{ range .Alerts }}{{ .Annotations.text }}{{ .Annotations.text }}{{ end }}",
            "attributes": {"team": "database"},
        }
        post(start(group, pharos, config("sns", settings)).ready(), alert("A", annotations={"text": "x" * 150_000}))
        form = dict(parse_qsl(sns.wait_for(1, "the alert is notified")[0].body.decode()))
    counted = [value for key, value in form.items() if key == "Message" or key.startswith("MessageAttributes.")]
    assert {"team", "truncated"} <= set(counted)
    assert SNS_BYTES_MAX - 1000 < len("".join(counted).encode()) <= SNS_BYTES_MAX


def test_wechat_gets_few_requests_if_every_response_has_a_new_token(pharos, group):
    """The release sent the message again for each token, more than a hundred times a second."""

    def respond(request):
        return 200, {"Content-Type": "application/json"}, json.dumps({"errcode": 0, "access_token": f"token{request.at}"}).encode()

    with serving(Receiver(respond)) as wechat:
        settings = {"api_url": f"{wechat.url}/", "api_secret": "dummy", "corp_id": "dummy", "to_user": "user", "agent_id": "1"}
        post(start(group, pharos, config("wechat", settings)).ready(), alert("A"))
        wechat.wait_for(2, "a token is fetched and the message is sent")
        # A loop would continue during this time.
        time.sleep(2)
    assert len(wechat.requests) <= 3


def test_the_status_shows_the_parameters_of_links(pharos, group):
    """The release masked them like those of the addresses that it calls."""
    link = "http://user:hidden@127.0.0.1/d?from=now-1h"
    settings = {"url": "http://127.0.0.1:1/?key=hidden", "routing_key": "hidden", "client_url": link}
    shown = get(start(group, pharos, config("pagerduty", settings)).ready(), "/api/v2/status")["config"]["original"]
    assert "http://user:xxxxx@127.0.0.1/d?from=now-1h" in shown and "hidden" not in shown


@pytest.mark.parametrize(
    ("integration", "settings", "advice"),
    [
        ("opsgenie", {"api_key": "k"}, ["Jira Service Management"]),
        ("opsgenie", {"api_key": "k", "api_url": "http://127.0.0.1:1/jsm/"}, []),
        ("msteams", {"webhook_url": "http://127.0.0.1:1/"}, ["msteamsv2_configs"]),
    ],
)
def test_a_check_warns_about_a_service_that_is_being_retired(pharos, tmp_path, integration, settings, advice):
    """The release called such a file valid, and said no more."""
    (tmp_path / "alertmanager.yml").write_text(config(integration, settings))
    done = run(pharos, "check", "alertmanager", tmp_path / "alertmanager.yml")
    warnings = [line for line in done.stderr.splitlines() if "WARNING" in line]
    assert done.returncode == 0 and len(warnings) == len(advice), done
    assert all(warning.endswith(text) for warning, text in zip(warnings, advice))
