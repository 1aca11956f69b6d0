use super::*;
use crate::send::testing::{message, test_context};

const LABEL: &str = "ALERT{af94c9e8f6a3043625e36c6f472fe6be85ac23a9117184ee4cb7b4ad7401a47e}";
const NONE: (u16, &str) = (200, r#"{"issues": []}"#);
const OPEN: (u16, &str) =
    (200, r#"{"issues": [{"key": "OPS-1", "fields": {"status": {"name": "New", "statusCategory": {"key": "new"}}}}]}"#);
const DONE: (u16, &str) = (
    200,
    r#"{"issues": [{"key": "OPS-1", "fields": {"status": {"name": "Done", "statusCategory": {"key": "done"}}}}]}"#,
);
const TRANSITIONS: (u16, &str) =
    (200, r#"{"transitions": [{"id": "11", "name": "Reopen"}, {"id": "41", "name": "Close"}]}"#);
const API: &str = "https://jira.example.org/rest/api/2";

fn receiver(api: &str, more: &str) -> String {
    format!(
        "jira_configs: [{{api_url: '{api}', project: OPS, issue_type: Bug, summary: S, description: D, priority: High, \
         reopen_transition: Reopen, reopen_duration: 1h, resolve_transition: Close, labels: [b, a]{more}}}]"
    )
}

#[tokio::test]
async fn an_issue_is_written_where_there_is_none() {
    let sent = test_context()
        .send_to(&receiver(API, ", fields: {customfield_1: 7}"), &message(1), &[NONE, (201, r#"{"key": "OPS-1"}"#)])
        .await;
    assert_eq!(sent.requested, [format!("POST {API}/search"), format!("POST {API}/issue")]);
    let query = format!(
        "(resolutiondate is EMPTY OR resolutiondate >= -60m) and project=\"OPS\" and labels=\"{LABEL}\" order by status ASC,resolutiondate DESC"
    );
    assert_eq!(sent.bodies[0], json!({ "jql": query, "maxResults": 2, "fields": ["status"] }));
    let fields = json!({
        "project": { "key": "OPS" }, "issuetype": { "name": "Bug" }, "labels": [LABEL, "a", "b"], "summary": "S",
        "description": "D", "priority": { "name": "High" }, "customfield_1": 7,
    });
    assert_eq!(sent.bodies[1], json!({ "fields": fields }));
    assert_eq!(sent.send_result, SendResult::accepted());
}

#[tokio::test]
async fn an_issue_follows_its_alerts() {
    let update = "PUT issue/OPS-1";
    let transitions = ["GET issue/OPS-1/transitions", "POST issue/OPS-1/transitions"];
    for (firing, found, requested, id) in [
        (1, OPEN, vec![update], None),
        (1, DONE, vec![update, transitions[0], transitions[1]], Some("11")),
        (0, OPEN, vec![update, transitions[0], transitions[1]], Some("41")),
        (0, NONE, vec![], None),
    ] {
        let sent = test_context()
            .send_to(&receiver(API, ""), &message(firing), &[found, (204, ""), TRANSITIONS, (204, "")])
            .await;
        let paths: Vec<_> =
            sent.requested[1..].iter().map(|requested| requested.replace(&format!("{API}/"), "")).collect();
        assert_eq!(paths, requested);
        let moved = sent.bodies.last().filter(|_| id.is_some()).map(|body| body["transition"]["id"].as_str().unwrap());
        assert_eq!(moved, id);
        assert_eq!(sent.send_result, SendResult::accepted());
    }
}

#[tokio::test]
async fn an_update_skips_fields_whose_updates_are_disabled() {
    let more = ", summary: {template: S, enable_update: false}";
    let receiver = receiver(API, more).replace("summary: S, ", "");
    let sent = test_context().send_to(&receiver, &message(1), &[OPEN, (204, "")]).await;
    let fields = &sent.bodies[1]["fields"];
    assert_eq!((&fields["summary"], &fields["description"]), (&Value::Null, &json!("D")));
    let sent = test_context().send_to(&receiver, &message(1), &[NONE, (201, "")]).await;
    assert_eq!(sent.bodies[1]["fields"]["summary"], "S");
}

#[tokio::test]
async fn the_cloud_has_another_search_and_takes_documents() {
    for (api, more, search) in [
        ("https://a.atlassian.net/rest/api/2", "", "https://a.atlassian.net/rest/api/3/search/jql"),
        ("https://a.atlassian.net/rest/api/2", ", api_type: datacenter", "https://a.atlassian.net/rest/api/2/search"),
        ("https://jira.example.org/rest/api/3/", ", api_type: cloud", "https://jira.example.org/rest/api/3/search/jql"),
    ] {
        let sent = test_context().send_to(&receiver(api, more), &message(1), &[NONE, (201, "")]).await;
        assert_eq!(sent.requested[0], format!("POST {search}"));
        let description = &sent.bodies[1]["fields"]["description"];
        if api.ends_with("/3/") {
            assert_eq!(description["content"][0]["content"][0]["text"], "D");
        } else {
            assert_eq!(description, "D");
        }
    }
    let own = r#"{"type": "doc", "version": 1, "content": []}"#;
    assert_eq!(document(own), serde_json::from_str::<Value>(own).unwrap());
}

#[tokio::test]
async fn failures_end_the_attempt() {
    let sent = test_context().send_to(&receiver(API, ""), &message(1), &[(429, "")]).await;
    assert!(matches!(sent.send_result, SendResult::Later { .. }), "{:?}", sent.send_result);
    assert_eq!(sent.requested.len(), 1);
    let sent = test_context()
        .send_to(&receiver(API, ""), &message(0), &[OPEN, (204, ""), (200, r#"{"transitions": []}"#)])
        .await;
    let text = "can't find transition Close for issue OPS-1";
    assert_eq!(sent.send_result, SendResult::rejected(FailureReason::ClientError, text));
}
