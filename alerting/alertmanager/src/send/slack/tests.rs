use super::*;
use crate::send::testing::{message, test_context};

const HOOK: &str = "https://hooks.slack.com/services/T0/B0/key";
const API: &str = "https://slack.com/api/chat.postMessage";

#[tokio::test]
async fn a_message_is_one_attachment() {
    let keys = "channel: '#c', username: U, color: good, title: T, title_link: L, pretext: P, text: X, footer: '', \
                fallback: F, callback_id: I, icon_emoji: ':e:', icon_url: '', link_names: true, message_text: M, \
                fields: [{title: a, value: b}, {title: c, value: d, short: true}], \
                actions: [{type: button, text: Go, url: 'http://go'}]";
    let receiver = format!("slack_configs: [{{api_url: '{HOOK}', {keys}}}]");
    let sent = test_context().send_to(&receiver, &message(1), &[(200, "ok")]).await;
    assert_eq!(sent.requested, [format!("POST {HOOK}")]);
    let attachment = json!({
        "title": "T", "title_link": "L", "pretext": "P", "text": "X", "fallback": "F", "callback_id": "I",
        "footer": "", "color": "good", "mrkdwn_in": ["fallback", "pretext", "text"],
        "fields": [{ "title": "a", "value": "b", "short": false }, { "title": "c", "value": "d", "short": true }],
        "actions": [{ "type": "button", "text": "Go", "url": "http://go" }],
    });
    let body = json!({
        "channel": "#c", "username": "U", "icon_emoji": ":e:", "text": "M", "link_names": true,
        "attachments": [attachment],
    });
    assert_eq!(sent.bodies, [body]);
    assert_eq!(sent.send_result, SendResult::accepted());
}

#[tokio::test]
async fn an_app_shows_its_token() {
    let sent =
        test_context().send_to("slack_configs: [{app_token: xoxb-1, channel: c}]", &message(1), &[(200, "{}")]).await;
    assert_eq!((&*sent.requested[0], sent.header(0, "authorization")), (&*format!("POST {API}"), "Bearer xoxb-1"));
}

#[tokio::test]
async fn a_response_with_status_200_can_report_an_error() {
    let receiver = format!("slack_configs: [{{api_url: '{HOOK}'}}]");
    for (status, body, expected) in [
        (200, "ok", "accepted"),
        (200, r#"{"ok": true}"#, "accepted"),
        (200, "invalid_payload", "refused: error response from Slack: invalid_payload"),
        (200, r#"{"ok": false, "error": "not_in_channel"}"#, "refused: error response from Slack: not_in_channel"),
        (200, r#"{"ok": false, "error": "ratelimited"}"#, "later: error response from Slack: ratelimited"),
        (200, "{", "unknown: could not parse the response as JSON: {"),
        (404, "no_service", "refused: unexpected status code 404: no_service"),
        (500, "", "later: unexpected status code 500"),
    ] {
        let sent = test_context().send_to(&receiver, &message(1), &[(status, body)]).await;
        let send_result = match sent.send_result {
            SendResult::Accepted { .. } => "accepted".to_owned(),
            SendResult::Rejected(failure) => format!("refused: {failure}"),
            SendResult::Later { failure, .. } => format!("later: {failure}"),
            SendResult::Unknown(failure) => format!("unknown: {failure}"),
            SendResult::Partial { failure, .. } => format!("partial: {failure}"),
        };
        assert_eq!(send_result, expected);
    }
}

/// Checks the receiver data that is stored after a message, and how the next message uses it.
#[tokio::test]
async fn a_message_is_updated_until_the_group_starts_over() {
    let receiver = format!(
        "slack_configs: [{{api_url: '{API}', http_config: {{authorization: {{credentials: x}}}}, \
         channel: '#c', update_message: true}}]"
    );
    let sent = (200, r#"{"ok": true, "channel": "C1", "ts": "5.6"}"#);
    let mut message = message(1);
    let first = test_context().send_to(&receiver, &message, &[sent]).await;
    assert_eq!((&*first.requested[0], &first.bodies[0]["channel"]), (&*format!("POST {API}"), &json!("#c")));
    let SendResult::Accepted { receiver_data } = first.send_result else { panic!("{:?}", first.send_result) };

    (message.reason, message.receiver_data) = (Reason::NewAlerts, receiver_data);
    let second = test_context().send_to(&receiver, &message, &[sent]).await;
    assert_eq!(second.requested, [format!("POST {UPDATE}")]);
    assert_eq!((&second.bodies[0]["channel"], &second.bodies[0]["ts"]), (&json!("C1"), &json!("5.6")));
    assert_eq!(second.send_result, SendResult::Accepted { receiver_data: message.receiver_data.clone() });

    let gone = (200, r#"{"ok": false, "error": "message_not_found"}"#);
    let third = test_context()
        .send_to(&receiver, &message, &[gone, (200, r#"{"ok": true, "channel": "C1", "ts": "7"}"#)])
        .await;
    assert_eq!(third.requested, [format!("POST {UPDATE}"), format!("POST {API}")]);
    let SendResult::Accepted { receiver_data } = third.send_result else { panic!("{:?}", third.send_result) };
    assert_eq!(receiver_data[MESSAGE], "7", "somebody had deleted it");

    message.reason = Reason::First;
    let fourth = test_context().send_to(&receiver, &message, &[sent]).await;
    assert_eq!(fourth.requested, [format!("POST {API}")]);
}

#[tokio::test]
async fn replies_stay_in_the_thread_of_the_first_message() {
    let posted = (200, r#"{"ok": true, "channel": "C1", "ts": "5.6"}"#);
    let replied = (200, r#"{"ok": true, "channel": "C1", "ts": "7.8"}"#);
    for (is_updated, responses, urls) in
        [(false, vec![replied], vec![API]), (true, vec![posted, replied], vec![UPDATE, API])]
    {
        let receiver = format!(
            "slack_configs: [{{app_token: t, channel: '#c', post_updates_to_thread: true, update_message: {is_updated}}}]"
        );
        let mut message = message(1);
        let first = test_context().send_to(&receiver, &message, &[posted]).await;
        assert_eq!((first.bodies.len(), &first.bodies[0]["thread_ts"]), (1, &Value::Null));
        let SendResult::Accepted { receiver_data } = first.send_result else { panic!("{:?}", first.send_result) };

        (message.reason, message.receiver_data) = (Reason::NewAlerts, receiver_data);
        let second = test_context().send_to(&receiver, &message, &responses).await;
        assert_eq!(second.requested, urls.iter().map(|url| format!("POST {url}")).collect::<Vec<_>>());
        let reply = second.bodies.last().unwrap();
        assert_eq!((&reply["channel"], &reply["thread_ts"], &reply["ts"]), (&json!("C1"), &json!("5.6"), &Value::Null));
        assert_eq!(second.send_result, SendResult::Accepted { receiver_data: message.receiver_data.clone() });

        let gone = (200, r#"{"ok": false, "error": "message_not_found"}"#);
        let third = test_context().send_to(&receiver, &message, &[gone, replied]).await;
        assert_eq!((third.bodies.len(), &third.bodies[1]["thread_ts"]), (2, &Value::Null));
        let SendResult::Accepted { receiver_data } = third.send_result else { panic!("{:?}", third.send_result) };
        assert_eq!(receiver_data[MESSAGE], "7.8");
    }
}
