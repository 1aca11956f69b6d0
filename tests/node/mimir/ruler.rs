//! Tests of the rule groups of tenants on a single node.

use serde_json::{Value, json};

use super::{RULES, Tenant, alerting_group, assert_error, start};
use crate::harness::{WRITE_HEADERS, eventually, now_ms, write_request};

fn yaml(text: &str) -> Value {
    pharos_config::load::parse(text).unwrap().unwrap()
}

#[test]
fn groups_are_returned_as_written_and_can_be_deleted() {
    let node = start("");
    let a = Tenant(&node, "a");
    let b = Tenant(&node, "b");
    let group = "name: cpu/load\nrules:\n    - alert: High\n      \
                 expr: |\n        sum(up)  by (job)\n          > 1\n      \
                 for: 5m\n      annotations:\n        summary: '{{ $labels.job }} is \"high\"'\n";
    for namespace in ["team%2Fa", "second", "third"] {
        assert_eq!((a.set_group(namespace, group).0, b.set_group(namespace, group).0), (202, 202));
    }
    // A second `rules sync` changes nothing if the listing has the values that were sent.
    let groups = json!([yaml(group)]);
    let all = json!({"team/a": groups, "second": groups, "third": groups});
    assert_eq!(yaml(&a.get(RULES)), all);
    assert_eq!(yaml(&a.get(&format!("{RULES}/team%2Fa"))), json!({"team/a": groups}));
    assert_eq!(yaml(&a.get(&format!("{RULES}/team%2Fa/cpu%2Fload"))), yaml(group));

    for path in ["team%2Fa/cpu%2Fload", "second"] {
        assert_eq!([(); 2].map(|()| a.send("DELETE", &format!("{RULES}/{path}"), "").0), [202, 404]);
    }
    assert_eq!(yaml(&a.get(RULES)), json!({"third": groups}));
    assert_eq!(a.send("POST", "/ruler/delete_tenant_config", "").0, 200);
    assert_eq!((yaml(&a.get(RULES)), yaml(&b.get(RULES))), (json!({}), all));
    eventually("the ruler stops", || node.get("/metrics").1.contains("pharos_tenant_services{service=\"ruler\"} 1"));
    assert_eq!(a.set_group("again", group).0, 202);
    eventually("the ruler starts again", || a.json("/prometheus/api/v1/rules")["data"]["groups"][0]["file"] == "again");
}

#[test]
fn the_threads_for_tenants_start_with_the_first_service() {
    let node = start("");
    let has_thread = |prefix: &str| {
        let threads = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
        let mut names = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
        names.any(|name| name.starts_with(prefix))
    };
    assert!(!has_thread("tenant-"));
    assert_eq!(Tenant(&node, "a").set_group("first", &alerting_group("Always", "vector(1)")).0, 202);
    eventually("the ruler's threads start", || has_thread("tenant-ruler"));
    assert!(!has_thread("tenant-alert"));
}

#[test]
fn rules_read_and_write_only_their_tenant() {
    let node = start("");
    for (tenant, value) in [("a", 1.0), ("b", 2.0)] {
        let headers = [&WRITE_HEADERS[..], &[("x-scope-orgid", tenant)]].concat();
        let body = write_request(&[(&[("__name__", "input")], &[(now_ms(), value)])]);
        assert_eq!(node.post("/api/v1/write", &headers, &body).0, 204);
        let group = alerting_group("High", "input > 1") + "    - {record: output, expr: input * 10}\n";
        assert_eq!(Tenant(&node, tenant).set_group("same", &group).0, 202);
    }
    let data = |tenant, route: &str| Tenant(&node, tenant).json(&format!("/prometheus/api/v1/{route}"))["data"].take();
    for (tenant, output) in [("a", "10"), ("b", "20")] {
        eventually("the result is recorded", || data(tenant, "query?query=output")["result"][0]["value"][1] == output);
    }
    eventually("the alert fires", || data("b", "alerts")["alerts"][0]["state"] == "firing");
    assert_eq!(data("a", "alerts")["alerts"], json!([]));
    assert_eq!((node.data("/api/v1/rules"), node.number("output", None)), (json!({"groups": []}), None));
}

#[test]
fn invalid_and_excessive_groups_are_refused() {
    let node = start("tenants: {a: {ruler_max_rules_per_rule_group: 1, ruler_max_rule_groups_per_tenant: 1}}");
    let a = Tenant(&node, "a");
    let valid = alerting_group("g", "up");
    assert_eq!([(); 2].map(|()| a.set_group("n", &valid).0), [202, 202]);
    for (group, expected) in [
        (alerting_group("g", "sum("), "could not parse expression"),
        (alerting_group("other", "up"), "ruler_max_rule_groups_per_tenant"),
        (valid.clone() + "    - {record: r, expr: up}", "ruler_max_rules_per_rule_group"),
        (valid.replace("1s", "5ms"), "ruler_min_rule_evaluation_interval"),
        (valid.clone() + "source_tenants: [b]", "source_tenants"),
        (String::new(), "at least one rule"),
    ] {
        assert_error(a.set_group("n", &group), 400, expected);
    }
    assert_error(a.set_group("n;m", &valid), 400, "semicolon");
    assert_error(Tenant(&node, "anonymous").set_group("n", &valid), 400, "rule files");
}

#[test]
fn a_rule_whose_templates_expand_to_too_much_fails() {
    let node = start("");
    let template = format!("{{{{ range 1000 }}}}{}{{{{ end }}}}", "x".repeat(1000));
    let annotations: Value = (0..20).map(|at| (format!("a{at}"), template.clone())).collect();
    let a = Tenant(&node, "a");
    let group = alerting_group("Large", "vector(1)");
    assert_eq!(a.set_group("n", &format!("{group}      annotations: {annotations}")).0, 202);
    eventually("the rule fails", || a.get("/prometheus/api/v1/rules").contains("exceed the limit of 16777216 bytes"));
}
