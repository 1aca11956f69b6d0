//! Tests that JSON field names stay stable. Nodes of other releases depend on those in messages, and API clients on
//! those in responses.

use serde_json::{Value, json};

use super::{PeerMessage, SingleNode, context};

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
    });
    let expected = json!([{
        "key": "{}/{team=\"db\"}:{alertname=\"Down\"}", "labels": { "alertname": "Down" }, "nextFlush": "1970-01-01T00:01:10.000Z",
        "quietBy": [], "receivers": [receiver], "muted": [],
    }]);
    assert_eq!(groups, expected);
}
