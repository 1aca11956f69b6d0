//! Tests of rule groups that read other tenants, and of the rules, alerts and metadata of several tenants.

use serde_json::{Value, json};

use super::{FLAGS, get, read, start};
use crate::auth::Token;
use crate::harness::{NO_SCRAPES, Node, WRITE_HEADERS, compress, eventually, field};
use crate::mimir::{LOOSE_LIMITS, RULES, Tenant, alerting_group, set_limits};

#[test]
fn a_group_reads_the_source_tenants_that_its_author_may_read() {
    let (node, tenants) = start();
    let root = &tenants.root;
    assert_eq!(
        root.send(&node, "PUT /api/v1/config/documents/limits.yml?expected=0", &[], LOOSE_LIMITS.as_bytes()).0,
        200
    );
    let upload = |author: &Token, sources: &str| {
        let rule = "{record: total, expr: 'count by (__tenant_id__) (m{team=\"blue\"})'}";
        let group = format!("{{name: g, interval: 1s, source_tenants: [{sources}], rules: [{rule}]}}");
        author.send(&node, &format!("POST /mimir{RULES}/n"), &[("x-scope-orgid", "report")], group.as_bytes()).0
    };
    let recorded = |labels: Value| {
        eventually("the result is recorded", || {
            let body = read(&node, root, "report", "/api/v1/query?query=total");
            body["data"]["result"].as_array().unwrap().iter().any(|it| it["metric"] == labels && it["value"][1] == "6")
        });
    };
    eventually("the group is accepted", || upload(&tenants.red, "b") == 202);
    recorded(json!({"__name__": "total"}));
    assert_eq!(["a", "b, other", "a/b"].map(|sources| upload(&tenants.red, sources)), [403, 403, 400]);
    assert_eq!(upload(root, "b, a"), 202);
    for tenant in ["a", "b"] {
        recorded(json!({"__name__": "total", "__tenant_id__": tenant}));
    }
    let (_, stored) = get(&node, root, "report", &format!("/mimir{RULES}/n/g"));
    assert!(stored.contains(r#"source_tenants: ["b", "a"]"#), "{stored}");
}

#[test]
fn lists_are_the_union_of_their_tenants_and_changes_are_refused() {
    let node = Node::start(NO_SCRAPES, &FLAGS);
    set_limits(std::slice::from_ref(&node), "tenants: {c: {ruler_tenant_federation_enabled: true}}");
    let write = |tenant: &str| {
        let mut request = Vec::new();
        let mut metadata = vec![0x08, 2];
        field(&mut metadata, 0x12, format!("of_{tenant}").as_bytes());
        field(&mut request, 0x1a, &metadata);
        let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
        node.post("/api/v1/write", &headers, &compress(&request)).0
    };
    let group = alerting_group("Same", "vector(1)");
    let tenants = ["a", "b", "c", "a|b"];
    assert_eq!(tenants.map(write), [204, 204, 204, 400]);
    assert_eq!(tenants.map(|tenant| Tenant(&node, tenant).set_group("n", &group).0), [202, 202, 202, 400]);
    let federated = format!("{group}source_tenants: [b]");
    assert_eq!(["a", "c"].map(|tenant| Tenant(&node, tenant).set_group("n", &federated).0), [400, 202]);
    eventually("a backtest of the group is refused", || {
        let (status, body) =
            Tenant(&node, "c").send("POST", "/prometheus/api/v1/rules/backtest?file=n&group=Same&since=1m", "");
        status == 400 && body.contains("source_tenants")
    });

    let data = |route: &str| Tenant(&node, "a|b").json(&format!("/prometheus/api/v1/{route}"))["data"].take();
    assert_eq!(data("metadata").as_object().unwrap().keys().collect::<Vec<_>>(), ["of_a", "of_b"]);
    eventually("both alerts fire", || {
        let alerts = data("alerts");
        alerts["alerts"].as_array().is_some_and(|alerts| {
            alerts.iter().map(|alert| alert["labels"]["__tenant_id__"].as_str()).eq([Some("a"), Some("b")])
        })
    });
    let first = data("rules?group_limit=1");
    let second = data(&format!("rules?group_limit=1&group_next_token={}", first["groupNextToken"].as_str().unwrap()));
    assert!(first["groups"][0]["file"] == "a/n" && second["groups"][0]["file"] == "b/n", "{first} {second}");
    assert!(second["groupNextToken"].is_null(), "{second}");
}
