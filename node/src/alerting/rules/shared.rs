//! The rules that need no file on the node: the documents `rules/NAME.yml`, and the alerts on Pharos itself.
//!
//! An invalid document is left out and reported, so that it keeps neither other rules nor a start from working.

use std::collections::BTreeSet;

use pharos_cluster::meta::{Documents, RULE_DOCUMENT_PREFIX};
use pharos_config::{GlobalConfig, Loaded};
use pharos_model::Feature;
use pharos_promql::ParserOptions;
use pharos_rules::check::{Checked, UnknownKeys, read_groups};
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Group;
use pharos_watch::Latest;

use crate::flags::ServerFlags;
use crate::{Node, parser_options};

const SHIPPED_ALERTS: &str = include_str!("../../../../deploy/pharos-alerts.yml");
const SHIPPED_FILE: &str = "built-in/pharos-alerts.yml";

pub(crate) fn is_rule_document(name: &str) -> bool {
    name.starts_with(RULE_DOCUMENT_PREFIX) && (name.ends_with(".yml") || name.ends_with(".yaml"))
}

/// Validates the new text of a rule document.
pub(crate) fn check_document(node: &Node, text: &str, parser: &ParserOptions) -> Result<(), String> {
    if !text.trim().is_empty() && !node.cluster.supports(Feature::SharedRules) {
        return Err("rule files can be documents only after all nodes have been upgraded".to_owned());
    }
    parse(text, parser).map(drop)
}

/// Returns the names and versions of the rule documents, including the removed ones.
pub(crate) fn document_versions(documents: &Documents) -> Vec<(String, u64)> {
    let of_rules = documents.iter().filter(|(name, _)| is_rule_document(name));
    of_rules.map(|(name, document)| (name.to_owned(), document.current().version)).collect()
}

/// Returns all groups that the node evaluates, of which `own` come from its files and from Kubernetes objects. It also
/// updates what the status says about invalid documents.
pub(crate) fn with_shared(
    mut own: Vec<ConfiguredGroup>,
    node: &Node,
    flags: &ServerFlags,
    loaded: &Loaded,
) -> Vec<ConfiguredGroup> {
    if !node.cluster.supports(Feature::SharedRules) {
        return own;
    }

    let global = &loaded.config.global;
    let parser = parser_options(|name| flags.feature(name));
    let documents = node.meta().documents().latest();
    *node.rule_document_problems.lock() = add_documents(&mut own, &documents, global, &parser);
    if flags.self_monitoring {
        add_shipped_alerts(&mut own, global, &parser);
    }
    own
}

/// Adds the groups of the documents, each in place of the file with the same relative path. Returns the problems.
fn add_documents(
    groups: &mut Vec<ConfiguredGroup>,
    documents: &Documents,
    global: &GlobalConfig,
    parser: &ParserOptions,
) -> Vec<String> {
    let mut problems = Vec::new();
    for (name, document) in documents.iter() {
        let text = &document.current().content;
        if !is_rule_document(name) || text.trim().is_empty() {
            continue;
        }

        match parse(text, parser) {
            Ok(found) => {
                groups.retain(|group| group.file_key != name);
                groups.extend(found.into_iter().map(|group| configured(group, name, global)));
            }
            Err(error) => {
                let error = error.lines().next().unwrap_or_default();
                problems.push(format!("The rules of the document {name} are not evaluated: {error}."));
            }
        }
    }
    problems
}

/// Adds the shipped alerts, except those whose names the groups already have.
fn add_shipped_alerts(groups: &mut Vec<ConfiguredGroup>, global: &GlobalConfig, parser: &ParserOptions) {
    let mut shipped = parse(SHIPPED_ALERTS, parser).expect("the shipped alerts are valid");
    let taken: BTreeSet<&str> = groups.iter().flat_map(|it| &it.group.rules).map(|rule| rule.name()).collect();
    for group in &mut shipped {
        group.rules.retain(|rule| !taken.contains(rule.name()));
    }

    shipped.retain(|group| !group.rules.is_empty());
    groups.extend(shipped.into_iter().map(|group| configured(group, SHIPPED_FILE, global)));
}

fn parse(text: &str, parser: &ParserOptions) -> Result<Vec<Group>, String> {
    let Checked { groups, has_more_documents } =
        read_groups(text, UnknownKeys::Rejected, parser).map_err(|errors| errors.join("; "))?;
    if has_more_documents {
        return Err("it has more than one YAML document".to_owned());
    }
    Ok(groups)
}

/// Applies the global settings to a group of the file that all nodes know as `file_key`.
pub(super) fn configured(mut group: Group, file_key: &str, global: &GlobalConfig) -> ConfiguredGroup {
    group.query_offset_ms.get_or_insert(global.rule_query_offset.0);
    ConfiguredGroup {
        file: file_key.to_owned(),
        file_key: file_key.to_owned(),
        interval_ms: group.interval_ms.unwrap_or(global.evaluation_interval.0),
        group,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn file(file_key: &str, alert: &str) -> Vec<ConfiguredGroup> {
        let groups = parse(&text(alert), &ParserOptions::ALL).unwrap();
        groups.into_iter().map(|group| configured(group, file_key, &GlobalConfig::default())).collect()
    }

    fn text(alert: &str) -> String {
        format!("groups: [{{name: g, rules: [{{alert: {alert}, expr: up}}]}}]")
    }

    fn names(groups: &[ConfiguredGroup]) -> Vec<&str> {
        groups.iter().flat_map(|it| &it.group.rules).map(|rule| rule.name()).collect()
    }

    #[test]
    fn only_a_valid_document_replaces_its_file() {
        let stored = |content: &str| json!({"versions": [{"version": 1, "at_ms": 0, "content": content}]});
        let documents =
            json!({"rules/a.yml": stored(&text("New")), "rules/b.yml": stored("groups: 1"), "rules/c.yml": stored("")});
        let documents = serde_json::from_value(documents).unwrap();
        let mut groups = [file("rules/a.yml", "A"), file("rules/b.yml", "B"), file("rules/c.yml", "C")].concat();

        let problems = add_documents(&mut groups, &documents, &GlobalConfig::default(), &ParserOptions::ALL);
        assert_eq!(names(&groups), ["B", "C", "New"]);
        assert!(problems.len() == 1 && problems[0].contains("rules/b.yml are not evaluated"), "{problems:?}");
    }

    #[test]
    fn a_shipped_alert_yields_to_a_rule_of_its_name() {
        let mut groups = file("own.yml", "PharosDown");
        add_shipped_alerts(&mut groups, &GlobalConfig::default(), &parser_options(|_| false));
        assert_eq!(names(&groups).iter().filter(|name| **name == "PharosDown").count(), 1);
        assert_eq!(names(&groups).len(), SHIPPED_ALERTS.matches("- alert: ").count());
    }
}
