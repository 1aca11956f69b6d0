//! One rule group as an untrusted YAML document of its own, which is how the ruler API exchanges it.

use std::collections::BTreeMap;

use pharos_model::duration::format_ms;
use pharos_model::labels::quote;
use pharos_promql::ParserOptions;
use pharos_yaml::check_expansion;
use pharos_yaml::decode::{Dialect, Located, Milliseconds, UnknownKeys, decode};

use super::group::Group;
use super::{file, uploaded_group};

/// Maximum size of a group once YAML aliases are replaced and its labels are copied to each rule.
const EXPANDED_BYTES_MAX: usize = 1 << 20;

/// A valid group.
#[derive(Debug, PartialEq)]
pub struct SingleGroup {
    pub group: Group,
    /// The group in a form that has the same values, and can be indented into a list.
    pub canonical: String,
}

pub fn read(text: &str, parser: &ParserOptions) -> Result<SingleGroup, String> {
    check_expansion(text, EXPANDED_BYTES_MAX)?;
    let (group, has_more): (Located<file::UploadedGroup>, _) = decode(text, Dialect::V3, UnknownKeys::Rejected)?;
    if has_more || group.value.rules.is_empty() {
        return Err("expected one YAML document with a name and at least one rule".to_owned());
    }
    let shared_bytes = group.value.name.len() + map("labels", &group.value.labels).len();
    if shared_bytes * group.value.rules.len() > EXPANDED_BYTES_MAX {
        return Err(format!("the group's name and labels take more than {EXPANDED_BYTES_MAX} bytes in all its rules"));
    }
    let canonical = print(&group.value);
    // YAML limits the length of a key in this form.
    check_expansion(&canonical, EXPANDED_BYTES_MAX).map_err(|error| format!("a name or value is too long: {error}"))?;
    Ok(SingleGroup { group: uploaded_group::check(vec![group], parser)?.remove(0), canonical })
}

/// Turns a mapping in canonical form into an item of a list.
pub fn list_item(mapping: &str) -> String {
    format!("- {}\n", mapping.trim_end().replace('\n', "\n  "))
}

fn print(group: &file::UploadedGroup) -> String {
    let offset = |offset: Option<Milliseconds>| offset.map(|offset| format_ms(offset.0)).unwrap_or_default();
    let aligned = group.is_aligned.map(|is_aligned| format!("align_evaluation_time_on_interval: {is_aligned}\n"));
    let limit = if group.limit == 0 { String::new() } else { format!("limit: {}\n", group.limit) };
    let rules: String = group.rules.iter().map(print_rule).collect();
    let keys = [
        text("name", &group.name),
        duration("interval", group.interval),
        text("query_offset", &offset(group.query_offset)),
        text("evaluation_delay", &offset(group.evaluation_delay)),
        aligned.unwrap_or_default(),
        limit,
        map("labels", &group.labels),
        list("source_tenants", &group.source_tenants),
    ];
    format!("{}rules:\n{rules}", keys.concat())
}

fn print_rule(rule: &file::Rule) -> String {
    let keys = [
        text("record", &rule.record.value),
        text("alert", &rule.alert.value),
        text("expr", &rule.expr.value),
        duration("for", rule.hold),
        duration("keep_firing_for", rule.keep_firing_for),
        map("labels", &rule.labels),
        map("annotations", &rule.annotations),
        rule.metadata.as_ref().map(|metadata| print_metadata(&metadata.value)).unwrap_or_default(),
    ];
    list_item(&keys.concat())
}

fn print_metadata(file::Metadata { metric_type, unit, help }: &file::Metadata) -> String {
    format!("metadata: {{type: {}, unit: {}, help: {}}}\n", quote(&metric_type.value), quote(unit), quote(help))
}

fn text(key: &str, value: &str) -> String {
    if value.is_empty() { String::new() } else { format!("{key}: {}\n", quote(value)) }
}

fn duration(key: &str, Milliseconds(ms): Milliseconds) -> String {
    if ms == 0 { String::new() } else { text(key, &format_ms(ms)) }
}

fn list(key: &str, items: &[String]) -> String {
    let items: Vec<_> = items.iter().map(|item| quote(item)).collect();
    if items.is_empty() { String::new() } else { format!("{key}: [{}]\n", items.join(", ")) }
}

fn map(key: &str, entries: &BTreeMap<String, String>) -> String {
    let lines: Vec<_> = entries.iter().map(|(name, value)| format!("  {}: {}\n", quote(name), quote(value))).collect();
    if lines.is_empty() { String::new() } else { format!("{key}:\n{}", lines.concat()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::read_groups;

    #[test]
    fn the_canonical_form_means_the_same_alone_and_in_a_list() {
        let text = r#"---
name: 010
interval: 90s
query_offset: 0s
limit: 3
labels: &shared {on: yes, empty: ""}
rules:
- {record: r, expr: 1, labels: *shared, metadata: {type: gauge, help: 'a: "b"'}}
- alert: A
  expr: |
    up{b="1",a="2"}
      == 0
  for: 5m
  keep_firing_for: 1h
  annotations: {summary: "é \x7f \u0085 \u2028 {{ $value }}"}
"#;
        let parser = ParserOptions::default();
        let single = read(text, &parser).unwrap();
        let file = format!("groups:\n{}", list_item(&single.canonical));
        assert_eq!(read_groups(&file, UnknownKeys::Rejected, &parser).unwrap().groups[0], single.group);
        assert_eq!(read(&single.canonical, &parser).unwrap(), single);
    }

    #[test]
    fn the_keys_of_mimir_take_effect_and_are_kept() {
        let parser = ParserOptions::default();
        let with = |keys: &str| read(&format!("{{name: g, rules: [{{record: r, expr: up}}], {keys}}}"), &parser);
        let single = with("evaluation_delay: 2m, align_evaluation_time_on_interval: true").unwrap();
        assert_eq!((single.group.query_offset_ms, single.group.is_aligned), (Some(120_000), true));
        assert_eq!(read(&single.canonical, &parser).unwrap(), single);
        assert!(with("evaluation_delay: 2m, query_offset: 120s").is_ok());
        assert!(with("evaluation_delay: 2m, query_offset: 1m").unwrap_err().contains("they differ"));
    }
}
