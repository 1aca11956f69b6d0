//! Tests of the Alertmanagers of tenants on a single node.

use serde_json::json;

use super::{LOOSE_LIMITS, MIMIR_API, Tenant, assert_error, start, upload, webhook_config};
use crate::harness::{NO_SCRAPES, Node, eventually};
use crate::restore::{ALERTMANAGER, push};
use crate::webhook::Webhook;

const ALERTS: &str = "/alertmanager/api/v2/alerts";
const SILENCES: &str = "/alertmanager/api/v2/silences";

#[test]
fn alerts_and_silences_are_separate_and_survive_a_crash_but_not_a_deletion() {
    let mut node = start("");
    let webhooks = [Webhook::start(), Webhook::start()];
    let a = Tenant(&node, "a");
    let b = Tenant(&node, "b");
    for (tenant, webhook) in [a, b].into_iter().zip(&webhooks) {
        let config = webhook_config(&webhook.address);
        assert_eq!(tenant.set_alertmanager(&config), (201, String::new()));
        assert_eq!(tenant.get("/api/v1/alerts"), upload(&config));
    }
    assert_eq!([a.silence("Down").0, a.post_alert("Down").0, b.post_alert("Down").0], [200; 3]);
    webhooks[1].wait_for("firing Down");
    assert_eq!(a.post_alert("Other").0, 200);
    webhooks[0].wait_for("firing Other");
    assert_eq!((webhooks[0].count("firing Down"), webhooks[1].count("firing Other")), (0, 0));
    let silence = format!("/alertmanager/api/v2/silence/{}", a.json(SILENCES)[0]["id"].as_str().unwrap());
    assert_eq!((b.send("DELETE", &silence, "").0, b.json(SILENCES)), (404, json!([])));

    node.kill();
    node.restart();
    let a = Tenant(&node, "a");
    assert_eq!(a.json(&format!("{ALERTS}?active=false"))[0]["labels"]["alertname"], "Down");
    assert_eq!(a.send("DELETE", &silence, "").0, 200);
    webhooks[0].wait_for("firing Down");

    let dir = node.folder.join("data/tenant-alertmanagers/a");
    assert!(dir.exists());
    assert_eq!(a.send("POST", "/multitenant_alertmanager/delete_tenant_config", "").0, 200);
    assert_error(a.post_alert("Down"), 412, "not configured");
    eventually("the state is deleted", || !dir.exists());
    assert_eq!(a.send("POST", "/api/v1/alerts", &a.get("/api/v1/alerts")).0, 201);
    assert_eq!((a.json(ALERTS), a.json(SILENCES)), (json!([]), json!([])));
}

#[test]
fn a_private_receiver_is_blocked_until_the_limits_allow_it() {
    let node = Node::start(NO_SCRAPES, &[MIMIR_API, "--web.enable-admin-api"]);
    let webhook = Webhook::start();
    let a = Tenant(&node, "a");
    assert_eq!((a.set_alertmanager(&webhook_config(&webhook.address)).0, a.post_alert("Down").0), (201, 200));
    eventually("the attempt fails", || a.get("/prometheus/api/v1/status/notifications").contains("firewall"));
    assert_eq!(webhook.count("firing Down"), 0);
    push(&node, "limits.yml", LOOSE_LIMITS);
    webhook.wait_for("firing Down");
}

#[test]
fn a_blocked_network_stays_blocked_where_private_addresses_are_allowed() {
    let node = start("  alertmanager_receivers_firewall_block_cidr_networks: 127.0.0.0/8\n");
    let a = Tenant(&node, "a");
    let webhook = Webhook::start();
    assert_eq!((a.set_alertmanager(&webhook_config(&webhook.address)).0, a.post_alert("Down").0), (201, 200));
    eventually("the attempt fails", || a.get("/prometheus/api/v1/status/notifications").contains("firewall"));
    assert_eq!(webhook.count("firing Down"), 0);
}

#[test]
fn configurations_silences_and_alerts_are_limited() {
    let node = start(
        "tenants: {a: {alertmanager_max_config_size_bytes: 200, alertmanager_max_silences_count: 1, \
         alertmanager_max_alerts_size_bytes: 1000}, b: {alertmanager_max_alerts_count: 1}}",
    );
    let a = Tenant(&node, "a");
    assert_error(a.set_alertmanager(&"#".repeat(200)), 400, "alertmanager_max_config_size_bytes");
    assert_error(a.set_alertmanager("global: {slack_api_url_file: url}"), 400, "cannot read files");
    assert_eq!([a.set_alertmanager(ALERTMANAGER).0, a.silence("One").0, a.post_alert("One").0], [201, 200, 200]);
    assert_error(a.silence("Two"), 400, "(limit: 1), set by alertmanager_max_silences_count");
    let mut imported = a.json(SILENCES);
    imported[0]["id"] = "0".repeat(32).into();
    assert_error(a.send("POST", &format!("{SILENCES}/import"), &imported.to_string()), 400, "(limit: 1)");
    assert_error(a.post_alert("Two"), 503, "alertmanager_max_alerts_size_bytes");
    let b = Tenant(&node, "b");
    assert_eq!([b.set_alertmanager(ALERTMANAGER).0, b.post_alert("One").0, b.post_alert("One").0], [201, 200, 200]);
    assert_error(b.post_alert("Two"), 503, "alertmanager_max_alerts_count");
}
