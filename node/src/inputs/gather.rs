//! Describes the inputs that are in effect on this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pharos_model::{LabelSet, TenantId, partition};
use pharos_replica::ownership::partition_of_target;
use pharos_rules::group::Rule;
use pharos_template::{Template, local_zone};
use serde_json::{Value, json};

use super::items::{Input, Items, Owner};
use crate::App;

pub(super) fn inputs_of(app: &App) -> Items {
    let mut items = Items::default();
    add_settings(app, &mut items);
    add_targets(app, &mut items);
    add_rule_groups(app, &mut items);
    items
}

fn add_settings(app: &App, items: &mut Items) {
    let config = app.config();
    for destination in &config.loaded.config.remote_write {
        items.add_numbered(Input::RemoteWrite, Owner::EveryLeader, &destination.url, ());
    }
    let mut add = |input, content: Value| items.add(input, Owner::Nobody, (), content);
    add(Input::Configuration, json!(config.loaded.hash));
    // Equal files can give different labels, because variables are expanded in them.
    add(Input::ExternalLabels, json!(pairs(&app.external_labels())));
    add(Input::TimeZone, json!(local_zone::description()));
    add(Input::ExternalAlertmanagers, json!(BTreeSet::from_iter(&app.alertmanagers.urls().active)));
    let (text, templates) = app.alertmanager.loaded_texts().unwrap_or_default();
    add(Input::AlertmanagerConfiguration, json!(text));
    add(Input::Templates, json!(templates));
}

fn add_targets(app: &App, items: &mut Items) {
    let meta = app.node.meta();
    let era = meta.schedule().era_at(app.clock.now_ms());
    for (job, pool) in app.scrape_status().pools().iter() {
        for target in pool.targets.iter().filter(|target| !target.is_local()) {
            let owner = Owner::LeaderOf(partition_of_target(meta, era, &target.tenant, target.key).0);
            items.add_hashed(Input::Targets(Arc::clone(job)), owner, target.digest.name, target.digest.content);
        }
    }
}

/// The groups of other tenants come from the metadata, which is the same on all nodes.
fn add_rule_groups(app: &App, items: &mut Items) {
    let partitions = app.node.cluster.cluster().partitions;
    for configured in app.rules.manager().configured() {
        let group = &configured.group;
        let partition = partition::of_rule_group(&TenantId::anonymous(), &configured.file_key, &group.name, partitions);
        let input = Input::Rules(configured.file_key.as_str().into());
        // Each rule is an item, because the leader may have an older version of the group that lacks it.
        for (position, rule) in group.rules.iter().enumerate() {
            let (name, definition) = describe(rule);
            let content = (configured.interval_ms, group.query_offset_ms, group.limit, position, definition);
            items.add_numbered(input.clone(), Owner::LeaderOf(partition.0), (&group.name, name), content);
        }
    }
}

/// Returns the name and the definition of a rule.
fn describe(rule: &Rule) -> (&str, Value) {
    match rule {
        Rule::Recording(rule) => (&rule.name, json!([rule.source, rule.labels])),
        Rule::Alerting(rule) => {
            let templates = [&rule.labels, &rule.annotations].map(texts);
            (&rule.name, json!([rule.source, rule.hold_ms, rule.keep_firing_ms, templates]))
        }
    }
}

fn texts(templates: &BTreeMap<String, Template>) -> Vec<(&str, &str)> {
    templates.iter().map(|(name, template)| (name.as_str(), template.text())).collect()
}

fn pairs(labels: &LabelSet) -> Vec<(&str, &str)> {
    labels.iter().map(|label| (label.name, label.value)).collect()
}
