//! Records in the metadata since when each recording rule has had its definition, so that a repair replaces only what
//! that definition has recorded. From then on, all nodes also notice if a sender pushes the name of the rule. Only the
//! tenants with a `source_label` get repairs, and need this.
//!
//! Invariant: a rule is recorded only after it was loaded, so its age is never overstated.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use pharos_cluster::meta::{LoadedRules, RuleAges};
use pharos_model::causes::with_causes;
use pharos_model::supervisor::Need;
use pharos_model::{Feature, TenantId};
use pharos_replica::off_thread;
use pharos_replica::ownership::OwnedPartitions;
use pharos_rules::configured_group::ConfiguredGroup;
use pharos_rules::group::Rule;
use pharos_rules::manager::Leadership;
use pharos_rules::replay::REPLACED_RULES_MAX;
use serde_json::json;
use tracing::debug;
use twox_hash::XxHash64;

use crate::App;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Identifies what determines the samples of a rule. It is stored, so a change makes every rule count as new.
///
/// It covers all `loaded` rules that may write the same samples. Once one of those is gone, a repair would otherwise
/// take its samples for this rule's.
pub(super) fn fingerprint(loaded: &[Arc<ConfiguredGroup>], configured: &ConfiguredGroup, rule: &Rule) -> String {
    let mut writers = BTreeSet::new();
    for other in loaded.iter().filter(|other| may_share_slots(configured, other)) {
        for writer in other.group.rules.iter().filter(|writer| may_share_series(rule, writer)) {
            writers.insert(definition(other, writer));
        }
    }

    let mut text = definition(configured, rule);
    text.extend(writers);
    RuleAges::fingerprint(rule.name(), XxHash64::oneshot(0, text.as_bytes()))
}

fn definition(configured: &ConfiguredGroup, rule: &Rule) -> String {
    let ConfiguredGroup { file_key, group, interval_ms, .. } = configured;
    let schedule = json!([file_key, group.name, interval_ms, group.query_offset_ms.unwrap_or(0), group.is_aligned]);
    let source_tenants: Vec<&str> = group.source_tenants.iter().map(TenantId::as_str).collect();
    json!([schedule, source_tenants, rule.name(), rule.query(), rule.labels()]).to_string()
}

fn may_share_slots(one: &ConfiguredGroup, other: &ConfiguredGroup) -> bool {
    let is_same = one.file_key == other.file_key && one.group.name == other.group.name;
    is_same || (one.group.is_aligned && other.group.is_aligned)
}

fn may_share_series(one: &Rule, other: &Rule) -> bool {
    let (Rule::Recording(one), Rule::Recording(other)) = (one, other) else { return false };
    one.name == other.name && one.labels.iter().all(|(name, value)| other.labels.get(name).is_none_or(|it| it == value))
}

pub(super) fn start(app: &Arc<App>, led: Arc<OwnedPartitions>) {
    app.tasks.spawn("rule-ages", Need::Optional, (Arc::clone(app), led), run);
}

async fn run((app, led): (Arc<App>, Arc<OwnedPartitions>)) {
    let mut computed = HashMap::new();
    loop {
        pharos_tick::tick(CHECK_INTERVAL).await;
        if app.node.cluster.supports(Feature::RepairEvidence) {
            record_changes(&app, &led, &mut computed).await;
        }
    }
}

/// Reports the rules of the tenants for which this node is responsible, if they have changed.
async fn record_changes(app: &App, led: &OwnedPartitions, computed: &mut HashMap<TenantId, Fingerprints>) {
    let mut tenants = app.tenants.all_groups();
    tenants.push((TenantId::anonymous(), app.rules.manager().configured()));

    let mut earlier = std::mem::take(computed);
    for (tenant, groups) in tenants {
        let may_be_repaired = app.node.sources().rules(&tenant).is_some();
        if may_be_repaired && led.of_tenant(tenant.clone()).is_leader("backfill", "") {
            let unchanged = earlier.remove(&tenant).filter(|fingerprints| fingerprints.are_of(&groups));
            let fingerprints = match unchanged {
                Some(unchanged) => unchanged,
                None => off_thread(move || Fingerprints::from_groups(groups)).await,
            };
            computed.insert(tenant, fingerprints);
        }
    }

    for (tenant, Fingerprints { of_rules, .. }) in &*computed {
        let loaded =
            LoadedRules { tenant: tenant.to_string(), fingerprints: of_rules.clone(), at_ms: app.clock.now_ms() };
        // A tenant whose rules are still being loaded seems to have none.
        if loaded.fingerprints.is_empty() || app.node.meta().rule_ages().has_recorded(&loaded) {
            continue;
        }
        if let Err(error) = app.node.meta().record_rules(loaded).await {
            debug!(%tenant, error = with_causes(&error), "cannot record the ages of rules, retrying");
            return;
        }
    }
}

/// The fingerprints of a tenant's recording rules. They are kept, because each rule is compared with all others.
struct Fingerprints {
    groups: Vec<Arc<ConfiguredGroup>>,
    of_rules: BTreeSet<String>,
}

impl Fingerprints {
    fn from_groups(groups: Vec<Arc<ConfiguredGroup>>) -> Self {
        let rules =
            groups.iter().flat_map(|configured| configured.group.rules.iter().map(move |rule| (configured, rule)));
        let recording = rules.filter(|(_, rule)| matches!(rule, Rule::Recording(_))).take(REPLACED_RULES_MAX);
        let of_rules = recording.map(|(configured, rule)| fingerprint(&groups, configured, rule)).collect();
        Self { groups, of_rules }
    }

    /// A rule manager keeps the allocation of a group until that changes.
    fn are_of(&self, groups: &[Arc<ConfiguredGroup>]) -> bool {
        self.groups.iter().map(Arc::as_ptr).eq(groups.iter().map(Arc::as_ptr))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use pharos_rules::group::{Group, RecordingRule};

    use super::*;

    /// Returns an aligned group. Each rule is given by its name and its expression.
    fn group(name: &str, rules: &[(&str, &str)]) -> ConfiguredGroup {
        let rules = rules.iter().map(|&(name, query)| {
            Rule::Recording(RecordingRule {
                name: name.to_owned(),
                query: query.to_owned(),
                source: query.to_owned(),
                labels: BTreeMap::new(),
                metadata: None,
                deduction: None,
            })
        });
        let group = Group {
            name: name.to_owned(),
            interval_ms: None,
            query_offset_ms: None,
            limit: 0,
            source_tenants: Vec::new(),
            is_aligned: true,
            rules: rules.collect(),
        };
        ConfiguredGroup { file: "f".to_owned(), file_key: "f".to_owned(), group, interval_ms: 60_000 }
    }

    fn of_first_rule(groups: Vec<ConfiguredGroup>) -> String {
        let loaded: Vec<Arc<ConfiguredGroup>> = groups.into_iter().map(Arc::new).collect();
        fingerprint(&loaded, &loaded[0], &loaded[0].group.rules[0])
    }

    #[test]
    fn a_rule_counts_as_new_when_another_writer_of_its_samples_is_removed() {
        let alone = of_first_rule(vec![group("g", &[("r", "a")])]);
        assert_ne!(of_first_rule(vec![group("g", &[("r", "a"), ("r", "b")])]), alone);
        assert_ne!(of_first_rule(vec![group("g", &[("r", "a")]), group("h", &[("r", "b")])]), alone);
        assert_eq!(of_first_rule(vec![group("g", &[("r", "a"), ("s", "b")])]), alone);

        let mut at_other_times = group("h", &[("r", "b")]);
        at_other_times.group.is_aligned = false;
        assert_eq!(of_first_rule(vec![group("g", &[("r", "a")]), at_other_times]), alone);
    }

    #[test]
    fn fingerprints_are_kept_until_a_group_changes() {
        let groups = vec![Arc::new(group("g", &[("r", "a")])), Arc::new(group("h", &[("s", "b")]))];
        let fingerprints = Fingerprints::from_groups(groups.clone());
        assert_eq!(fingerprints.of_rules.len(), 2);
        assert!(fingerprints.are_of(&groups));
        assert!(!fingerprints.are_of(&groups[..1]));
        assert!(!fingerprints.are_of(&[groups[0].clone(), Arc::new(group("h", &[("s", "c")]))]));
    }

    #[test]
    fn a_rule_counts_as_new_when_it_stops_reading_other_tenants() {
        let mut federated = group("g", &[("r", "a")]);
        federated.group.source_tenants.push(TenantId::anonymous());
        assert_ne!(of_first_rule(vec![federated]), of_first_rule(vec![group("g", &[("r", "a")])]));
    }
}
