//! Turns the reports of all nodes into a plan: which new series are refused, and how far each partition may grow until
//! the next measurement. It has no clock and does no IO.
//!
//! A partition is judged by the fullest node that has a replica of it. Its size is the largest that any replica
//! reports, so a follower that lags is protected from what it has yet to apply.

use std::collections::BTreeSet;

use pharos_model::{NodeId, TenantId, TimestampMs};

use super::report::{ALL_FROM, Ending, Load, METRICS_FROM, METRICS_UNTIL, Offenders, Report, TENANTS_UNTIL};
use crate::offender::Offender;
use crate::reserve::is_essential;

/// The ceilings of a node's partitions together let it reach this part of its budget, just past the first refusals.
const CEILING_MIN: f64 = 0.83;
/// They also let a fuller node grow by this part of its budget.
const CEILING_STEP: f64 = 0.03;
/// The part of the budget up to which new series may exist beside those that they replace. The node's reserve covers it.
const OVERLAP_MAX: f64 = 1.1;
/// The cause of refusals while releases fail.
pub(super) const STALLED: &str = "series that have ended cannot be moved to the object store";

/// Whose new series are refused, from the narrowest scope to the widest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    Metric,
    Tenant,
    All,
}

impl Scope {
    /// Returns the value of the `scope` label in metrics.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Metric => "metric",
            Self::Tenant => "tenant",
            Self::All => "all",
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Allowance {
    size_bytes: u64,
    room_bytes: u64,
    /// The load of the fullest node with a replica.
    load: Load,
}

#[derive(Debug, Default)]
pub struct Plan {
    /// Indexed by partition. `None` if no replica has reported its size.
    allowances: Vec<Option<Allowance>>,
    offenders: Offenders,
    pub(super) refusing_since_ms: Option<TimestampMs>,
    /// The load of each node, and the part of it that may soon be free.
    nodes: Vec<(Load, Ending)>,
    /// The tenants whose new series wait for a release. While it is `Some`, the load alone refuses nothing.
    pub(super) held_tenants: Option<BTreeSet<String>>,
    /// Whether new series wait only from [`OVERLAP_MAX`], because those that they replace are ending.
    pub(super) is_overlap: bool,
    /// Whether ended series are the cause of any refusals, because releases fail.
    pub(super) is_stalled: bool,
}

impl Plan {
    /// Computes the allowances. `placement` lists the replicas of each partition.
    pub(super) fn of(placement: &[&[NodeId]], reports: &[(NodeId, &Report)]) -> Self {
        let mut sizes: Vec<Option<u64>> = vec![None; placement.len()];
        for (&partition, &bytes) in reports.iter().flat_map(|(_, report)| &report.partitions) {
            if let Some(size) = sizes.get_mut(usize::from(partition)) {
                *size = (*size).max(Some(bytes));
            }
        }

        let unlimited = |size_bytes| Allowance { size_bytes, room_bytes: u64::MAX, load: Load::default() };
        let mut allowances: Vec<_> = sizes.iter().map(|size| size.map(unlimited)).collect();
        let mut nodes = Vec::with_capacity(reports.len());
        for (node, report) in reports {
            // A node that is receiving a replica reports it before the placement lists it.
            let is_held = |at: &usize| placement[*at].contains(node) || report.partitions.contains_key(&(*at as u16));
            let held: Vec<usize> = (0..placement.len()).filter(is_held).collect();
            let used_bytes = held.iter().filter_map(|at| sizes[*at]).fold(report.uncharged_bytes, u64::saturating_add);
            let load = Load { used_bytes, limit_bytes: report.limit_bytes };
            nodes.push((load, ending_of(&held, reports)));

            let room = report.limit_bytes as f64 * (CEILING_MIN - load.ratio()).max(CEILING_STEP);
            let room_bytes = ((room / held.len() as f64).round() as u64).max(1);
            for at in held {
                if let Some(allowance) = &mut allowances[at] {
                    allowance.room_bytes = allowance.room_bytes.min(room_bytes);
                    allowance.load = allowance.load.max(load);
                }
            }
        }

        Self { allowances, nodes, ..Self::default() }
    }

    /// Returns whether all of so many nodes have reported, and every partition has a ceiling.
    pub(super) fn covers(&self, nodes: usize) -> bool {
        self.nodes.len() >= nodes && self.allowances.iter().all(Option::is_some)
    }

    pub(super) fn fullest_node(&self) -> (Load, Ending) {
        self.nodes.iter().copied().max_by(|a, b| a.0.ratio().total_cmp(&b.0.ratio())).unwrap_or_default()
    }

    /// Returns whether any node is short of memory that a release would free.
    pub(crate) fn wants_release(&self) -> bool {
        self.nodes.iter().any(|(load, ending)| ending.is_worth_a_release(*load))
    }

    /// Returns whether a new series that is not refused has to wait for a release.
    pub(crate) fn holds(&self, partition: usize, tenant: &TenantId, metric: &str) -> bool {
        let Some((held, allowance)) = self.held_tenants.as_ref().zip(self.allowance(partition)) else { return false };
        let from = match (self.is_overlap, held.contains(tenant.as_str())) {
            (true, _) => OVERLAP_MAX,
            (false, true) => METRICS_FROM,
            (false, false) => ALL_FROM,
        };
        allowance.load.ratio() >= from && !is_essential(metric)
    }

    /// Sets the offenders to the union of those that the nodes have found.
    pub(super) fn set_offenders<'a>(&mut self, found: impl Iterator<Item = &'a Offenders>) {
        let all = &mut self.offenders;
        for offenders in found {
            all.metrics.extend(offenders.metrics.iter().cloned());
            all.tenants.extend(offenders.tenants.iter().cloned());
            all.largest = all.largest.take().or_else(|| offenders.largest.clone());
            all.is_reserve_spent |= offenders.is_reserve_spent;
            all.of_limits.extend(offenders.of_limits.iter().cloned());
        }
        // Of the entries for one metric, one that has a label comes first and is kept.
        all.metrics.sort_by(|a, b| (&a.tenant, &a.metric, &b.label).cmp(&(&b.tenant, &b.metric, &a.label)));
        all.metrics.dedup_by(|a, b| a.tenant == b.tenant && a.metric == b.metric);
        all.of_limits.sort_by(|a, b| (a.key(), a.since_ms).cmp(&(b.key(), b.since_ms)));
        all.of_limits.dedup_by(|a, b| a.key() == b.key());
    }

    fn allowance(&self, partition: usize) -> Option<Allowance> {
        *self.allowances.get(partition)?
    }

    pub(super) fn highest_load(&self, partitions: impl Iterator<Item = usize>) -> Load {
        partitions.filter_map(|at| Some(self.allowance(at)?.load)).fold(Load::default(), Load::max)
    }

    /// Returns the part of its budget that the fullest node uses.
    pub(super) fn ratio(&self) -> f64 {
        self.highest_load(0..self.allowances.len()).ratio()
    }

    /// Returns by how much a partition may grow under this plan, which is never 0.
    pub(crate) fn room_bytes(&self, partition: usize) -> u64 {
        self.allowance(partition).map_or(u64::MAX, |allowance| allowance.room_bytes)
    }

    /// Returns the charge from which a partition creates no more series.
    pub(crate) fn ceiling(&self, partition: usize) -> Option<u64> {
        self.allowance(partition).map(|allowance| allowance.size_bytes.saturating_add(allowance.room_bytes))
    }

    /// Returns whether any new series of the tenant may be refused or held.
    pub(crate) fn restricts(&self, tenant: &TenantId) -> bool {
        self.held_tenants.is_some() || (self.refusing_since_ms.is_some() && self.scope_of(tenant).is_some())
    }

    /// Returns why a new series of this metric is refused in a partition, or `None` if it is accepted.
    pub fn refusal(&self, partition: usize, tenant: &TenantId, metric: &str) -> Option<Scope> {
        let ratio = self.allowance(partition)?.load.ratio();
        let tenant = tenant.as_str();
        let Offenders { metrics, tenants, is_reserve_spent, .. } = &self.offenders;
        if is_essential(metric) {
            (ratio >= ALL_FROM && *is_reserve_spent).then_some(Scope::All)
        } else if ratio >= METRICS_UNTIL && metrics.iter().any(|one| one.metric == metric && one.tenant == tenant) {
            Some(Scope::Metric)
        } else if ratio >= ALL_FROM && self.held_tenants.is_none() {
            Some(Scope::All)
        } else {
            (ratio >= TENANTS_UNTIL && tenants.contains(tenant)).then_some(Scope::Tenant)
        }
    }

    /// Returns the widest scope that is in force in any partition.
    pub(super) fn widest_scope(&self) -> Option<Scope> {
        self.widest_scope_among(|_| true)
    }

    fn scope_of(&self, tenant: &TenantId) -> Option<Scope> {
        self.widest_scope_among(|other| other == tenant.as_str())
    }

    fn widest_scope_among(&self, is_included: impl Fn(&str) -> bool) -> Option<Scope> {
        let ratio = self.ratio();
        let Offenders { metrics, tenants, .. } = &self.offenders;
        if ratio >= ALL_FROM && self.held_tenants.is_none() {
            Some(Scope::All)
        } else if ratio >= TENANTS_UNTIL && tenants.iter().any(|tenant| is_included(tenant)) {
            Some(Scope::Tenant)
        } else {
            (ratio >= METRICS_UNTIL && metrics.iter().any(|one| is_included(&one.tenant))).then_some(Scope::Metric)
        }
    }

    /// Returns the metrics that are named as the cause of refusals.
    pub fn suspects(&self) -> impl Iterator<Item = &Offender> {
        let Offenders { metrics, largest, .. } = &self.offenders;
        let is_refusing = self.widest_scope().is_some() && !self.is_stalled;
        metrics.iter().chain(largest.as_ref().filter(|_| metrics.is_empty())).filter(move |_| is_refusing)
    }

    /// Returns the causes of the series that the limits of tenants have refused lately, on any node.
    pub fn offenders_of_limits(&self) -> &[Offender] {
        &self.offenders.of_limits
    }

    /// Explains a refusal to a tenant. The metrics of other tenants are never named.
    pub fn explain(&self, scope: Scope, tenant: &TenantId, metric: Option<&str>) -> String {
        let refused = match scope {
            Scope::Metric => "new series of the fastest-growing metrics",
            Scope::Tenant => "all new series of this tenant",
            Scope::All => "all new series",
        };
        let is_cause = |one: &&Offender| {
            one.tenant == tenant.as_str() && (scope != Scope::Metric || metric.is_none_or(|name| one.metric == name))
        };
        let causes: Vec<_> = self.suspects().filter(is_cause).take(3).map(Offender::to_string).collect();
        let cause = if self.is_stalled {
            format!("; {STALLED}")
        } else if causes.is_empty() {
            String::new()
        } else {
            format!("; likely cause: {}", causes.join(", "))
        };
        format!("{refused} are refused, because the heads use {:.0}% of their budget{cause}", self.ratio() * 100.0)
    }

    pub(super) fn notice(&self, tenant: &TenantId) -> Option<String> {
        self.widest_scope()?;
        Some(match self.scope_of(tenant) {
            Some(scope) => format!("Memory is short: {}.", self.explain(scope, tenant, None)),
            None => "Memory is short: new series of another tenant are refused.".to_owned(),
        })
    }
}

/// Adds up what may soon be free in these partitions. During an election, two nodes may report the same one.
fn ending_of(partitions: &[usize], reports: &[(NodeId, &Report)]) -> Ending {
    let of_partition = |at: &usize| {
        let reported = reports.iter().filter_map(|(_, report)| report.ending.get(&(*at as u16)).copied());
        reported.max_by_key(|ending| ending.ended_bytes.saturating_add(ending.awaited_bytes))
    };
    partitions.iter().filter_map(of_partition).fold(Ending::default(), |sum, ending| Ending {
        ended_bytes: sum.ended_bytes.saturating_add(ending.ended_bytes),
        overdue_bytes: sum.overdue_bytes.saturating_add(ending.overdue_bytes),
        awaited_bytes: sum.awaited_bytes.saturating_add(ending.awaited_bytes),
    })
}

#[cfg(test)]
mod tests;
