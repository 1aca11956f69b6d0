//! Tests that JSON field names stay stable. Nodes of other releases depend on those in messages, and API clients on
//! those in responses.

use serde_json::{Value, json};

use super::{PeerMessage, SingleNode, accepted, context};
use crate::send::{FailureReason, SendResult};

#[test]
fn messages_between_nodes_keep_their_names() {
    let fixture: Value = serde_json::from_str(include_str!("../../../testdata/peer-messages-6.json")).unwrap();
    let messages: Vec<PeerMessage> = serde_json::from_value(fixture.clone()).unwrap();
    assert_eq!(serde_json::to_value(&messages).unwrap(), fixture);
}

#[test]
fn the_api_keeps_the_names_of_notifications() {
    let mut alone = SingleNode::new();
    alone.post("alertname=Down team=db", 600);
    alone.notified_until(10);
    let shown = |(id, _)| alone.dispatcher.group_notifications(&id, &context(alone.now));
    let groups: Vec<_> = alone.dispatcher.group_sizes().into_iter().filter_map(shown).collect();
    let groups = serde_json::to_value(groups).unwrap();
    let notified = json!([{ "labels": { "alertname": "Down", "team": "db" }, "annotations": {}, "startsAt": "1970-01-01T00:00:00.000Z" }]);
    let receiver = json!({
        "receiver": "db", "integration": "webhook[0]", "state": "idle", "lastChange": "1970-01-01T00:00:10.000Z", "told": notified,
        "lastNotified": "1970-01-01T00:00:10.000Z", "lastAttempt": "1970-01-01T00:00:10.000Z",
    });
    let expected = json!([{
        "key": "{}/{team=\"db\"}:{alertname=\"Down\"}", "labels": { "alertname": "Down" }, "nextFlush": "1970-01-01T00:01:10.000Z",
        "quietBy": [], "receivers": [receiver], "muted": [],
    }]);
    assert_eq!(groups, expected);
}

/// Returns the number of alerts that the first integration has been told, has failed for and waits for, and its error.
fn delivery(node: &SingleNode) -> (usize, usize, usize, Option<String>) {
    let (id, _) = node.dispatcher.group_sizes().remove(0);
    let receiver = node.dispatcher.group_notifications(&id, &node.context()).unwrap().receivers.remove(0);
    (receiver.notified.len(), receiver.failed.len(), receiver.waiting.len(), receiver.last_error)
}

#[test]
fn an_alert_counts_as_sent_only_once_the_receiver_has_acknowledged_it() {
    let mut node = SingleNode::new();
    node.send_result = || SendResult::unknown(FailureReason::ContextDeadlineExceeded, "no response");
    node.post("alertname=Down team=db job=a", 600);
    assert_eq!(delivery(&node), (0, 0, 1, None));

    node.notified_until(10);
    node.post("alertname=Down team=db job=b", 600);
    assert_eq!(delivery(&node), (0, 1, 1, Some("no response".to_owned())));

    node.send_result = accepted;
    node.notified_until(100);
    assert_eq!(delivery(&node), (2, 0, 0, None));
}

#[test]
fn the_failure_for_an_alert_that_has_ended_does_not_return_with_the_next_alert() {
    let mut node = SingleNode::new();
    node.send_result = || SendResult::rejected(FailureReason::Other, "refused");
    node.post("alertname=Down team=db job=a", 30);
    node.notified_until(200);

    node.post("alertname=Down team=db job=a", 600);
    assert_eq!(delivery(&node), (0, 0, 1, None));
}
