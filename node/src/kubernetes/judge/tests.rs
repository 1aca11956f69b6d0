use pharos_discovery::mirror::Mirrored;
use pharos_operator::{Limits, Policy};
use serde_json::json;

use super::super::watcher::Scope;
use super::*;

fn rule(name: &str, uid: &str, expr: &str) -> Value {
    let groups = json!([{"name": "g", "interval": "1m", "rules": [{"alert": "A", "expr": expr}]}]);
    json!({"metadata": {"namespace": "shop", "name": name, "uid": uid}, "spec": {"groups": groups}})
}

fn listed(objects: &[Value]) -> Arc<Mirrored> {
    let keyed = |object: &Value| {
        let text = |field: &str| object["metadata"][field].as_str().unwrap_or_default().to_owned();
        ((text("namespace"), text("name")), Arc::new(object.clone()))
    };
    Arc::new(Mirrored { objects: objects.iter().map(keyed).collect(), is_listed: true, ..Mirrored::default() })
}

fn rules(state: Arc<Mirrored>) -> Seen {
    Seen { objects: vec![(Scope { kind: Kind::PrometheusRule, namespace: None }, state)], namespaces: None }
}

/// Judges with a limit of two objects, and describes each record by its name, verdict and expression in effect.
fn judge(records: &mut Records, seen: &Seen) -> Vec<String> {
    let policy = Policy::default();
    let policy = Policy { limits: Limits { objects: 2, ..policy.limits }, ..policy };
    let translator = &mut Translator::new(policy, String::new());
    *records =
        Judge { translator, sources: &SourceValues::new(), prometheus: None, notifies: true }.judge(seen, records).0;
    let shown = |record: &Arc<Record>| {
        let expr = record.accepted.as_ref().and_then(|it| it["spec"]["groups"][0]["rules"][0]["expr"].as_str());
        format!("{} {:?} {}", record.id.name, record.verdict, expr.unwrap_or("-"))
    };
    records.objects.values().map(shown).collect()
}

#[test]
fn an_invalid_update_keeps_the_accepted_generation_of_the_same_object() {
    let records = &mut Records::default();
    assert_eq!(judge(records, &rules(listed(&[rule("a", "1", "up")]))), ["a Accepted up"]);
    assert_eq!(judge(records, &rules(listed(&[rule("a", "1", "up(")]))), ["a Rejected up"]);
    assert_eq!(judge(records, &rules(listed(&[rule("a", "1", "up((")]))), ["a Rejected up"]);
    assert_eq!(judge(records, &rules(listed(&[rule("a", "2", "up(")]))), ["a Rejected -"]);
}

#[test]
fn only_a_complete_list_removes_an_object() {
    let records = &mut Records::default();
    judge(records, &rules(Arc::default()));
    assert!(!records.is_complete);
    judge(records, &rules(listed(&[rule("a", "1", "up")])));
    assert_eq!(judge(records, &rules(Arc::default())), ["a Accepted up"]);
    assert!(judge(records, &rules(listed(&[]))).is_empty() && records.is_complete);
}

#[test]
fn an_object_waits_for_its_namespace_whose_labels_may_name_its_tenant() {
    let records = &mut Records::default();
    let seen =
        |namespaces: &[Value]| Seen { namespaces: Some(listed(namespaces)), ..rules(listed(&[rule("a", "1", "up")])) };
    assert!(judge(records, &seen(&[])).is_empty());
    assert_eq!(judge(records, &seen(&[json!({"metadata": {"name": "shop"}})])), ["a Accepted up"]);
    assert_eq!(judge(records, &seen(&[])), ["a Accepted up"]);
}

#[test]
fn a_new_object_displaces_none_at_a_limit() {
    let records = &mut Records::default();
    judge(records, &rules(listed(&[rule("b", "1", "up"), rule("c", "2", "up")])));
    let seen = rules(listed(&[rule("a", "3", "up"), rule("b", "1", "up("), rule("c", "2", "down")]));
    for _ in 0..2 {
        assert_eq!(judge(records, &seen), ["a Rejected -", "b Rejected up", "c Accepted down"]);
    }
}
