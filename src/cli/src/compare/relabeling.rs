//! Compares the relabeling that no other API reveals before it has dropped or changed a series or an alert.

use serde_json::Value;

use super::report::Findings;
use crate::fields::{items, text};

/// The keys of a rule with their defaults, which only some releases print.
const KEYS: [(&str, &str); 7] = [
    ("action", "replace"),
    ("source_labels", "[]"),
    ("separator", ";"),
    ("regex", "(.*)"),
    ("modulus", "0"),
    ("target_label", ""),
    ("replacement", "$1"),
];

/// `old` and `new` are whole configurations. The check of the targets names a job that only one of them has.
pub(super) fn compare(old: &Value, new: &Value, found: &mut Findings) {
    let mut compare_key = |owner: &str, key: &str, sections: [&Value; 2]| {
        let [old, new] = sections.map(|section| Vec::from_iter(items(&section[key]).iter().map(describe)));
        if let Some(at) = (0..old.len().max(new.len())).find(|at| old.get(*at) != new.get(*at)) {
            let [old, new] = [&old, &new].map(|rules| rules.get(at).map_or("missing", String::as_str));
            found.differ(
                format!("{owner}: rule {} of {key} is {new} in Pharos, but {old} in the old system", at + 1),
                "Give Pharos the same relabeling.",
            );
        }
    };

    // Until Pharos has rules, it sends no alerts.
    if !items(&new["rule_files"]).is_empty() {
        compare_key("alerting", "alert_relabel_configs", [&old["alerting"], &new["alerting"]]);
    }
    for job in items(&old["scrape_configs"]) {
        if let Some(ours) = items(&new["scrape_configs"]).iter().find(|ours| ours["job_name"] == job["job_name"]) {
            compare_key(&format!("the job {}", text(&job["job_name"])), "metric_relabel_configs", [job, ours]);
        }
    }
}

fn describe(rule: &Value) -> String {
    let settings = KEYS.into_iter().filter_map(|(key, default)| {
        let value = match &rule[key] {
            Value::Null => return None,
            Value::String(text) if key == "action" => text.to_lowercase(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        // Prometheus 2 does not print an empty value.
        (value != default && !value.is_empty()).then(|| format!("{key}: {value}"))
    });
    format!("{{{}}}", Vec::from_iter(settings).join(", "))
}
