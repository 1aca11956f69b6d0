//! Tests of the history of alerts, notifications and silences.

use serde_json::{Value, json};

use crate::harness::{NO_SCRAPES, Node, eventually, send};
use crate::mimir::{MIMIR_API, Tenant, alerting_group, set_limits, webhook_config};
use crate::webhook::Webhook;

fn data(Tenant(node, tenant): Tenant<'_>, route: &str, parameters: &[(&str, &str)]) -> Value {
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish();
    let line = format!("GET /api/v1/{route}?{query} HTTP/1.1");
    let (status, body) = send(&line, &node.address, &[("x-scope-orgid", tenant)], b"").unwrap();
    assert_eq!(status, 200, "{body}");
    serde_json::from_str::<Value>(&body).unwrap()["data"].take()
}

fn rows(tenant: Tenant<'_>, sql: &str) -> Value {
    data(tenant, "sql", &[("query", sql)])["rows"].take()
}

#[test]
fn the_history_records_notifications_and_silences_and_survives_a_crash() {
    let webhook = Webhook::start();
    let mut node = Node::start(NO_SCRAPES, &[MIMIR_API, "--alerts.history", "--web.enable-admin-api"]);
    set_limits(std::slice::from_ref(&node), "");
    let a = Tenant(&node, "a");
    assert_eq!(a.set_alertmanager(&webhook_config(&webhook.address)).0, 201);
    let steps =
        [("vector(1)", "firing Down", 1), ("vector(1) > 1", "resolved Down", 1), ("vector(1)", "firing Down", 2)];
    for (expr, note, count) in steps {
        assert_eq!(a.set_group("n", &alerting_group("Down", expr)).0, 202);
        eventually(note, || webhook.count(note) == count);
    }
    assert_eq!(a.silence("Down").0, 200);
    eventually("all events are stored", || {
        let history = data(a, "alert_history", &[]);
        let noise = &history["noisiest"][0];
        noise["notifications"] == 3 && noise["firings"] == 2 && history["silences"][0]["comment"] == "planned"
    });
    node.kill();
    node.restart();

    let a = Tenant(&node, "a");
    let history = data(a, "alert_history", &[]);
    assert_eq!(history["flapping"], json!([{"labels": {"alertname": "Down"}, "flaps": 1, "firings": 2}]));
    let periods = &history["alerts"][0]["periods"];
    assert_eq!((&periods[0]["ongoing"], &periods[1]["ongoing"]), (&json!(false), &json!(true)));
    assert_eq!(data(a, "alert_history", &[("match", "{alertname='Other'}")])["alerts"], json!([]));

    let states = json!([["firing"], ["resolved"], ["firing"]]);
    assert_eq!(rows(a, "SELECT state FROM alert_changes WHERE alertname = 'Down' ORDER BY ts"), states);
    assert_eq!(rows(a, "SELECT status FROM alert_notifications WHERE delivered ORDER BY ts"), states);
    // A range that begins while the alert fires does not make that look like a change.
    let after_first_ms = (periods[0]["start"].as_f64().unwrap() * 1000.0).round();
    let later = format!("SELECT state FROM alert_changes WHERE ts > to_timestamp_millis({after_first_ms}) ORDER BY ts");
    assert_eq!(rows(a, &later), json!([["resolved"], ["firing"]]));
    assert_eq!(
        rows(a, "SELECT matchers, ends_at FROM alert_silences"),
        json!([["{alertname=\"Down\"}", "2099-01-01T00:00:00Z"]])
    );
    let documented = include_str!("../../docs/manual/alerting.md").split("```").find_map(|it| it.strip_prefix("sql"));
    assert_eq!(rows(a, &documented.unwrap().replace("< 6", "< 24")), json!([["team", "Down", 2]]));
    for table in ["alert_changes", "alert_notifications", "alert_silences"] {
        assert_eq!(rows(Tenant(&node, "b"), &format!("SELECT count(*) FROM {table}")), json!([[0]]));
    }
    for bad in ["start=0", "start=20&end=10", "match=%7B"] {
        assert_eq!(node.get(&format!("/api/v1/alert_history?{bad}")).0, 400, "{bad}");
    }
}
