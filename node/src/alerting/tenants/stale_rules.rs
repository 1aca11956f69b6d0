//! The failing rules of tenants in the health reports that nodes exchange.

use std::collections::{BTreeMap, BTreeSet};

use pharos_alertmanager::dispatch::StaleRules;
use pharos_model::TenantId;

use super::group_names;

/// Maximum size of the names of tenants' stale rules in a health report, which must fit into one response.
const STALE_NAMES_BYTES_MAX: usize = 128 << 10;

type RulesByGroup = BTreeMap<String, BTreeSet<String>>;

/// Combines the failing rules of all tenants. The tenants with the most failures may not fit, and are then reported as
/// a whole, under the prefix of their groups. Leaving them out would let their heartbeats repeat.
pub(super) fn report(mut by_tenant: Vec<(TenantId, RulesByGroup)>) -> RulesByGroup {
    by_tenant.sort_by_cached_key(|(_, groups)| name_bytes(groups));
    let mut report = RulesByGroup::new();
    let mut bytes = 0;
    for (tenant, groups) in by_tenant {
        bytes += name_bytes(&groups);
        if bytes <= STALE_NAMES_BYTES_MAX {
            report.extend(groups);
        } else {
            report.insert(group_names::file(&tenant, ""), BTreeSet::new());
        }
    }
    report
}

/// Returns one tenant's part of the reports of all nodes.
pub(super) fn of_tenant(tenant: &TenantId, stale: &StaleRules) -> StaleRules {
    let prefix = group_names::file(tenant, "");
    let own = stale.by_group.range(prefix.clone()..).take_while(|(group, _)| group.starts_with(&prefix));
    let by_group = own.map(|(group, rules)| (group.clone(), rules.clone())).collect();
    // A tenant does not get `PharosNodeMissing`, which names the nodes.
    StaleRules {
        all: stale.all || stale.by_group.contains_key(&prefix),
        are_nodes_missing: stale.are_nodes_missing,
        needs_outage_alert: stale.are_nodes_missing,
        by_group,
    }
}

fn name_bytes(groups: &RulesByGroup) -> usize {
    groups.iter().map(|(group, rules)| group.len() + rules.iter().map(String::len).sum::<usize>()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_whose_failing_rules_do_not_fit_is_stale_as_a_whole() {
        let failing = |name: &str, bytes| {
            let groups = RulesByGroup::from([(format!("tenant:{name}/n;g"), ["x".repeat(bytes)].into())]);
            (TenantId::new(name).unwrap(), groups)
        };
        let large = failing("large", STALE_NAMES_BYTES_MAX);
        let small = failing("small", 1);
        let stale = StaleRules { by_group: report(vec![large.clone(), small.clone()]), ..StaleRules::default() };
        assert!(of_tenant(&large.0, &stale).all);
        assert_eq!(of_tenant(&small.0, &stale), StaleRules { by_group: small.1, ..StaleRules::default() });
    }
}
