//! Writes the configuration files of a history. They are JSON, which is YAML too.

use std::path::Path;

use serde_json::{Value, json};

use super::plan::Plan;
use super::recorded;
use super::rule::{EVALUATION_SECONDS, INSTANCES, Rule};
use super::servers::RECEIVER_URL;

/// The alert of the dead man's switch. Its annotation `evaluated` has the time of its evaluation.
pub(super) const HEARTBEAT: &str = "Heartbeat";
/// The longest time for which a change of an alert waits to be notified.
pub(super) const GROUP_INTERVAL_SECONDS: u64 = 5;

/// `revision` becomes an annotation of all alerts, so that a reload replaces their rules.
pub(super) fn write(plan: &Plan, revision: u8, folder: &Path) {
    let files = [("prometheus", prometheus(plan)), ("rules", rules(plan, revision)), ("alertmanager", alertmanager())];
    for (name, content) in files {
        std::fs::write(folder.join(format!("{name}.yml")), content.to_string()).expect("the folder is writable");
    }
}

fn prometheus(plan: &Plan) -> Value {
    let job = |rule: &Rule| {
        let target = |instance: usize| {
            let labels = json!({"instance": instance.to_string(), "__metrics_path__": format!("/{rule:?}/{instance}")});
            json!({"targets": ["targets.invalid"], "labels": labels})
        };
        json!({"job_name": rule.name(), "static_configs": Vec::from_iter((0..INSTANCES).map(target))})
    };
    json!({
        "global": {
            "scrape_interval": format!("{}s", plan.scrape_seconds),
            "evaluation_interval": format!("{EVALUATION_SECONDS}s"),
        },
        "rule_files": ["rules.yml"],
        "scrape_configs": Vec::from_iter(plan.rules.iter().filter(|rule| !rule.is_pushed()).map(job)),
    })
}

fn rules(plan: &Plan, revision: u8) -> Value {
    // The name determines the partition of a group.
    let group = |name: String, rules: Vec<Value>| json!({"name": format!("{name}-{}", plan.seed), "rules": rules});
    let annotations = json!({"evaluated": "{{ $value | printf \"%.0f\" }}"});
    let heartbeat = json!({"alert": HEARTBEAT, "expr": "vector(time())", "annotations": annotations});
    let mut groups = vec![group(HEARTBEAT.to_owned(), vec![heartbeat])];

    for rule in &plan.rules {
        for (number, expression) in rule.expressions(plan.scrape_seconds).into_iter().enumerate() {
            let alert = json!({
                "alert": rule.name(),
                "expr": expression,
                "for": format!("{}s", rule.for_seconds()),
                "annotations": {"revision": revision.to_string()},
            });
            let mut earlier = earlier_rule(*rule, plan);
            // An alert that starts before the one that inhibits it may be notified, so those two stay together.
            if let Some(recording) = earlier.take_if(|_| plan.chains_span_groups && *rule != Rule::Degraded) {
                groups.push(group(format!("{rule:?}Input"), vec![recording]));
            }
            let rules = earlier.into_iter().chain([alert]).collect();
            groups.push(group(format!("{rule:?}{number}"), rules));
        }
    }
    if plan.sender_records {
        groups
            .push(json!({"name": recorded::NAME, "rules": [{"record": recorded::NAME, "expr": recorded::EXPRESSION}]}));
    }
    json!({"groups": groups})
}

/// Returns the rule that an alert depends on.
fn earlier_rule(rule: Rule, plan: &Plan) -> Option<Value> {
    let window = rule.window_seconds(plan.scrape_seconds);
    match rule {
        Rule::LowTraffic => {
            let rate = format!("sum by (instance) (rate(requests_total[{window}s]))");
            Some(json!({"record": "instance:requests:rate", "expr": rate}))
        }
        Rule::Degraded => Some(json!({"alert": "Maintenance", "expr": "maintenance == 1"})),
        _ => None,
    }
}

fn alertmanager() -> Value {
    json!({
        "route": {
            "receiver": "pager",
            "group_by": ["..."],
            "group_wait": "1s",
            "group_interval": format!("{GROUP_INTERVAL_SECONDS}s"),
            "routes": [{"matchers": [format!("alertname={HEARTBEAT}")], "repeat_interval": "10s"}],
        },
        "inhibit_rules": [{
            "source_matchers": ["alertname=Maintenance"],
            "target_matchers": ["alertname=Degraded"],
            "equal": ["instance"],
        }],
        "receivers": [{"name": "pager", "webhook_configs": [{"url": RECEIVER_URL}]}],
    })
}
