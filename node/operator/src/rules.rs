//! Translates a `PrometheusRule`.

use pharos_model::Matcher;
use pharos_promql::{ParserOptions, parse_expr};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::uploaded_file;
use serde_json::Value;

use crate::fields::Rule::*;
use crate::fields::{Fields, Translator};
use crate::rejection::Rejection;

const GROUP: &Fields = &[
    ("name", Plain),
    ("interval", Interval),
    ("query_offset limit labels", Plain),
    ("rules", Nested(&[("record alert expr for keep_firing_for labels annotations", Plain)])),
    // Only Thanos uses it.
    ("partial_response_strategy", Handled),
];

/// Returns the object as a rule file, which is not validated yet.
pub(crate) fn file(translator: &mut Translator<'_>, spec: &Value) -> Result<Value, Rejection> {
    let mut file = translator.convert("spec", spec, &[("groups", Nested(GROUP))])?;
    let groups = file.entry("groups").or_insert_with(|| Value::Array(Vec::new()));
    if let Some(label) = translator.policy.enforced_label(&translator.id) {
        let matcher = Matcher::equal(label, translator.id.namespace.as_str());
        let rules = groups.as_array_mut().into_iter().flatten().filter_map(|it| it.get_mut("rules")?.as_array_mut());
        rules.flatten().for_each(|rule| confine(rule, &matcher, &translator.policy.parser));
    }
    Ok(file.into())
}

pub(crate) fn groups(translator: &mut Translator<'_>, spec: &Value) -> Result<Vec<ConfiguredGroup>, Rejection> {
    let text = format!("{:#}", file(translator, spec)?);
    let policy = translator.policy;
    let path = translator.id.path();
    let read =
        uploaded_file::read(&text, &policy.parser).map_err(|error| Rejection::of_parser("spec.groups", &error))?;
    let configured = read.groups.into_iter().map(|mut group| {
        group.query_offset_ms.get_or_insert(policy.global.rule_query_offset.0);
        let interval_ms = group.interval_ms.unwrap_or(policy.global.evaluation_interval.0);
        ConfiguredGroup { file: path.clone(), file_key: path.clone(), group, interval_ms }
    });
    Ok(configured.collect())
}

/// Makes a rule read and write only series that match. A malformed rule is left for the validation to reject.
fn confine(rule: &mut Value, matcher: &Matcher, parser: &ParserOptions) {
    if rule["labels"].is_null() || rule["labels"].is_object() {
        rule["labels"][&matcher.name] = matcher.value.as_str().into();
    }
    let Some(mut expr) = rule["expr"].as_str().and_then(|text| parse_expr(text, parser).ok()) else { return };
    expr.walk_mut(&mut |node| {
        if let Some(selector) = node.selector_mut() {
            selector.matchers.retain(|other| other.name != matcher.name);
            selector.matchers.insert(0, matcher.clone());
        }
    });
    rule["expr"] = expr.to_string().into();
}
