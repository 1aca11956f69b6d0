//! One rule group as an untrusted YAML document of its own, which is how the ruler API exchanges it.

use std::collections::BTreeMap;

use pharos_model::duration::format_ms;
use pharos_model::labels::quote;
use pharos_model::scope::parse_tenants;
use pharos_promql::ParserOptions;
use pharos_yaml::check_expansion;
use pharos_yaml::decode::{Dialect, Located, Milliseconds, UnknownKeys, decode};

use super::check::check_groups;
use super::file;
use super::group::Group;

/// Maximum size of a group once YAML aliases are replaced and its labels are copied to each rule.
const EXPANDED_BYTES_MAX: usize = 1 << 20;
/// Maximum number of errors that are reported.
const ERRORS_MAX: usize = 10;

/// Validates a group. Also returns it in canonical form, which has the same values and can be indented into a list.
pub fn read(text: &str, parser: &ParserOptions) -> Result<(Group, String), String> {
    check_expansion(text, EXPANDED_BYTES_MAX)?;
    let (uploaded, has_more): (Located<file::UploadedGroup>, _) = decode(text, Dialect::V3, UnknownKeys::Rejected)?;
    let file::UploadedGroup { name, interval, query_offset, limit, rules, labels, source_tenants } = uploaded.value;
    let value = file::Group { name, interval, query_offset, limit, rules, labels };
    let group = Located { value, position: uploaded.position };
    if has_more || group.value.rules.is_empty() {
        return Err("expected one YAML document with a name and at least one rule".to_owned());
    }
    let shared_bytes = group.value.name.len() + map("labels", &group.value.labels).len();
    if shared_bytes * group.value.rules.len() > EXPANDED_BYTES_MAX {
        return Err(format!("the group's name and labels take more than {EXPANDED_BYTES_MAX} bytes in all its rules"));
    }
    let canonical = print(&group.value, &source_tenants);
    let source_tenants =
        parse_tenants(source_tenants.iter().map(String::as_str)).map_err(|error| format!("source_tenants: {error}"))?;
    // YAML limits the length of a key in this form.
    check_expansion(&canonical, EXPANDED_BYTES_MAX).map_err(|error| format!("a name or value is too long: {error}"))?;
    let mut groups =
        check_groups(vec![group], parser).map_err(|errors| errors[..errors.len().min(ERRORS_MAX)].join("; "))?;
    Ok((Group { source_tenants, ..groups.remove(0) }, canonical))
}

/// Turns a mapping in canonical form into an item of a list.
pub fn list_item(mapping: &str) -> String {
    format!("- {}\n", mapping.trim_end().replace('\n', "\n  "))
}

fn print(group: &file::Group, source_tenants: &[String]) -> String {
    let offset = group.query_offset.map(|offset| format_ms(offset.0)).unwrap_or_default();
    let limit = if group.limit == 0 { String::new() } else { format!("limit: {}\n", group.limit) };
    let rules: String = group.rules.iter().map(print_rule).collect();
    let keys = [
        text("name", &group.name),
        duration("interval", group.interval),
        text("query_offset", &offset),
        limit,
        map("labels", &group.labels),
        list("source_tenants", source_tenants),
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
    ];
    list_item(&keys.concat())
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
- {record: r, expr: 1, labels: *shared}
- alert: A
  expr: |
    up{b="1",a="2"}
      == 0
  for: 5m
  keep_firing_for: 1h
  annotations: {summary: "é \x7f \u0085 \u2028 {{ $value }}"}
"#;
        let parser = ParserOptions::default();
        let (group, canonical) = read(text, &parser).unwrap();
        let file = format!("groups:\n{}", list_item(&canonical));
        assert_eq!(read_groups(&file, UnknownKeys::Rejected, &parser).unwrap().groups[0], group);
        assert_eq!(read(&canonical, &parser).unwrap(), (group, canonical));
    }
}
