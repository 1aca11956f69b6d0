//! A rule group combined with the global settings that apply to it.

use std::sync::Arc;

use super::group::{AlertingRule, Group, Rule};
use super::slot::Slots;

/// A rule group that is ready to be evaluated.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfiguredGroup {
    /// The path of the group's file, as shown to users.
    pub file: String,
    /// The name of the file that is the same on every node, although nodes may store the file in different directories.
    pub file_key: String,
    /// The group. Only its own `query_offset` is used, so a global offset must already be filled in.
    pub group: Group,
    pub interval_ms: i64,
}

impl ConfiguredGroup {
    pub fn slots(&self) -> Slots {
        if self.group.is_aligned {
            return Slots::aligned(self.interval_ms);
        }
        Slots::new(&self.file_key, &self.group.name, self.interval_ms)
    }

    /// Returns the group's name in metrics.
    pub fn shown_key(&self) -> String {
        format!("{};{}", self.file, self.group.name)
    }

    /// Returns the group's name in alert batches, which is the same on every node.
    pub fn key(&self) -> Arc<str> {
        format!("{};{}", self.file_key, self.group.name).into()
    }

    /// Returns whether this is the group `earlier`, and still raises all of its alerts. Added rules and changed
    /// annotations make no difference to that.
    pub fn raises_alerts_of(&self, earlier: &Self) -> bool {
        let Group { name, interval_ms: _, query_offset_ms, limit, source_tenants, is_aligned, rules } = &earlier.group;
        let has_same_settings = self.file_key == earlier.file_key
            && self.interval_ms == earlier.interval_ms
            && self.group.name == *name
            && self.group.query_offset_ms == *query_offset_ms
            && self.group.limit == *limit
            && self.group.source_tenants == *source_tenants
            && self.group.is_aligned == *is_aligned;

        has_same_settings && rules.iter().all(|old| self.group.rules.iter().any(|new| decide_alike(old, new)))
    }
}

fn decide_alike(old: &Rule, new: &Rule) -> bool {
    let (Rule::Alerting(old), Rule::Alerting(new)) = (old, new) else { return old == new };
    let AlertingRule { name, query: _, source, hold_ms, keep_firing_ms, labels, annotations: _ } = old;
    new.name == *name
        && new.source == *source
        && new.hold_ms == *hold_ms
        && new.keep_firing_ms == *keep_firing_ms
        && new.labels == *labels
}

#[cfg(test)]
mod tests {
    use pharos_model::TenantId;
    use pharos_promql::ParserOptions;

    use super::*;
    use crate::check::{UnknownKeys, read_groups};

    fn configured(rules: &str) -> ConfiguredGroup {
        let text = format!("groups: [{{name: g, rules: [{rules}]}}]");
        let group = read_groups(&text, UnknownKeys::Rejected, &ParserOptions::default()).unwrap().groups.remove(0);
        ConfiguredGroup { file: "f".into(), file_key: "f".into(), group, interval_ms: 10_000 }
    }

    #[test]
    fn only_added_rules_and_annotations_leave_the_alerts_of_a_group_unchanged() {
        let earlier = configured("{alert: A, expr: up}");
        for (rules, expected) in [
            ("{alert: A, expr: up, annotations: {summary: new}}", true),
            ("{record: r, expr: up}, {alert: A, expr: up}", true),
            ("{alert: B, expr: up}", false),
            ("{alert: A, expr: up == 0}", false),
            ("{alert: A, expr: up, for: 1m}", false),
            ("{alert: A, expr: up, keep_firing_for: 1m}", false),
            ("{alert: A, expr: up, labels: {team: db}}", false),
        ] {
            assert_eq!(configured(rules).raises_alerts_of(&earlier), expected, "{rules}");
        }
    }

    #[test]
    fn a_group_with_other_settings_may_raise_other_alerts() {
        let earlier = configured("{alert: A, expr: up}");
        let changes: [fn(&mut ConfiguredGroup); 5] = [
            |it| it.file_key = "other".into(),
            |it| it.interval_ms = 60_000,
            |it| it.group.query_offset_ms = Some(60_000),
            |it| it.group.limit = 1,
            |it| it.group.source_tenants = vec![TenantId::new("other").unwrap()],
        ];
        for change in changes {
            let mut changed = earlier.clone();
            change(&mut changed);
            assert!(!changed.raises_alerts_of(&earlier), "{changed:?}");
        }
    }
}
