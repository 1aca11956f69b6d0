//! Chooses the tenants that have their own value of the label `tenant`: those in trouble, and the largest.

use std::collections::{HashMap, HashSet};

use pharos_model::TenantId;

use super::Measured;

/// A tenant takes the place of another only if it ranks this many times higher, so that similar ones do not take turns.
const INCUMBENT_FACTOR: f64 = 2.0;

/// Returns at most `max` of the measured tenants and of those that are `named` now. Half of the places go first to
/// tenants that are refused or closest to a limit, because alerts have to name them however small they are.
pub(super) fn choose(
    measured: &HashMap<TenantId, Measured>,
    named: &HashSet<TenantId>,
    max: usize,
) -> HashSet<TenantId> {
    let ranked = |score: &dyn Fn(&Measured) -> f64| {
        let factor = |tenant: &TenantId| if named.contains(tenant) { INCUMBENT_FACTOR } else { 1.0 };
        let scores = measured.iter().map(|(tenant, it)| (score(it) * factor(tenant), tenant));
        let mut scores: Vec<_> = scores.filter(|(score, _)| *score > 0.0).collect();
        scores.sort_by(|a, b| b.0.total_cmp(&a.0).then(a.1.cmp(b.1)));
        scores.into_iter().map(|(_, tenant)| tenant)
    };
    let totals = measured.values().map(uses).fold([0.0; 3], |sum, uses| [0, 1, 2].map(|at| sum[at] + uses[at]));
    let largest_share = |it: &Measured| {
        let shares = uses(it).into_iter().zip(totals).filter(|(_, total)| *total > 0.0);
        shares.map(|(used, total)| used / total).fold(0.0, f64::max)
    };
    let mut idle: Vec<_> = named.iter().collect();
    idle.sort();

    let in_trouble = ranked(&trouble).take(max / 2);
    let mut chosen = HashSet::new();
    for tenant in in_trouble.chain(ranked(&largest_share)).chain(ranked(&trouble)).chain(idle) {
        if chosen.len() == max {
            break;
        }
        chosen.insert(tenant.clone());
    }
    chosen
}

fn uses(measured: &Measured) -> [f64; 3] {
    [measured.series as f64, measured.sample_rate, measured.query_load]
}

/// Returns the used share of the closest limit, plus 2 if the tenant is refused, which outranks any incumbent that is not.
fn trouble(measured: &Measured) -> f64 {
    let pressure = measured.limits.iter().map(|usage| (usage.used / usage.limit).min(1.0)).fold(0.0, f64::max);
    pressure + if measured.is_refused { INCUMBENT_FACTOR } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tenant_metrics::LimitUsage;

    fn chosen(measured: &[(&str, Measured)], named: &[&str], max: usize) -> String {
        let id = |name: &str| TenantId::new(name).unwrap();
        let measured = measured.iter().map(|(name, it)| (id(name), it.clone())).collect();
        let chosen = choose(&measured, &named.iter().map(|name| id(name)).collect(), max);
        let mut names: Vec<_> = chosen.iter().map(TenantId::as_str).collect();
        names.sort_unstable();
        names.join(" ")
    }

    fn with_series(series: u64) -> Measured {
        Measured { series, ..Measured::default() }
    }

    #[test]
    fn small_tenants_in_trouble_and_large_ones_displace_earlier_ones() {
        let limits = vec![LimitUsage { key: "max_global_series_per_user", limit: 10.0, used: 9.0 }];
        let measured = [
            ("early", with_series(20)),
            ("large", with_series(1_000)),
            ("near", Measured { limits, ..with_series(9) }),
            ("querying", Measured { query_load: 1.0, ..with_series(1) }),
            ("refused", Measured { is_refused: true, ..with_series(1) }),
        ];
        assert_eq!(chosen(&measured, &["early", "idle"], 4), "large near querying refused");
        assert_eq!(chosen(&measured, &["early", "idle"], 6), "early idle large near querying refused");
    }

    #[test]
    fn a_slightly_larger_tenant_displaces_none() {
        let measured = [("named", with_series(100)), ("other", with_series(150))];
        assert_eq!(chosen(&measured, &["named"], 1), "named");
    }
}
