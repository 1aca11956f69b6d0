//! Notes the tenants whose pushes this node has kept waiting or has told to retry. Their senders fall behind, so rules
//! must not take the missing samples for the end of their series.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{TenantId, TimeRange};

/// A push that waits this long for its turn counts as delayed. Senders catch up on shorter waits at once.
pub(super) const WAIT_NOTED_FROM: Duration = Duration::from_secs(2);
/// Maximum number of tenants that are noted by name between two calls of [`PushDelays::take`].
const TENANTS_MAX: usize = 10_000;

/// `None` stands for the tenants beyond the limit.
pub type DelaysByTenant = BTreeMap<Option<TenantId>, PushDelay>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PushDelay {
    pub period: TimeRange,
    /// Whether a push was refused, and has not only waited.
    pub has_refusals: bool,
}

#[derive(Debug, Default)]
pub(super) struct PushDelays {
    delays: Mutex<DelaysByTenant>,
    /// The tenants that have got shares of a tenant's requests. A delayed request has not been split yet.
    shares: Mutex<BTreeMap<TenantId, BTreeSet<TenantId>>>,
}

impl PushDelays {
    /// Makes the delays of requests for `from` count for `tenant` too.
    pub(super) fn add_share(&self, from: &TenantId, tenant: &TenantId) {
        let mut shares = self.shares.lock();
        if shares.len() < TENANTS_MAX || shares.contains_key(from) {
            let fed = shares.entry(from.clone()).or_default();
            fed.extend((fed.len() < TENANTS_MAX).then(|| tenant.clone()));
        }
    }

    pub(super) fn note(&self, tenant: &TenantId, delay: PushDelay) {
        merge(&mut self.delays.lock(), tenant, delay);
    }

    pub(super) fn take(&self) -> DelaysByTenant {
        let mut delays: DelaysByTenant = std::mem::take(&mut self.delays.lock());
        let shares = self.shares.lock();
        for (from, delay) in delays.clone() {
            let fed = from.and_then(|from| shares.get(&from));
            fed.into_iter().flatten().for_each(|tenant| merge(&mut delays, tenant, delay));
        }
        delays
    }
}

fn merge(delays: &mut DelaysByTenant, tenant: &TenantId, delay: PushDelay) {
    let named = Some(tenant.clone());
    let key = if delays.len() < TENANTS_MAX || delays.contains_key(&named) { named } else { None };

    let known = delays.entry(key).or_insert(delay);
    known.period = known.period.union(delay.period);
    known.has_refusals |= delay.has_refusals;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_counts_for_the_tenants_that_get_shares() {
        let delays = PushDelays::default();
        let [from, team] = ["from", "team"].map(|name| TenantId::new(name).unwrap());
        delays.add_share(&from, &team);
        delays.note(&from, PushDelay { period: TimeRange::new(1, 2), has_refusals: true });
        assert_eq!(Vec::from_iter(delays.take().into_keys()), [Some(from), Some(team)]);
    }

    #[test]
    fn tenants_beyond_the_limit_are_noted_without_their_names() {
        let delays = PushDelays::default();
        let tenant = |number: usize| TenantId::new(&number.to_string()).unwrap();
        let delay = |from, to, has_refusals| PushDelay { period: TimeRange::new(from, to), has_refusals };
        for number in 0..TENANTS_MAX + 2 {
            delays.note(&tenant(number), delay(10, 20, true));
        }
        delays.note(&tenant(0), delay(15, 30, false));

        let taken = delays.take();
        assert_eq!(taken.len(), TENANTS_MAX + 1);
        assert_eq!(taken[&Some(tenant(0))], delay(10, 30, true));
        assert_eq!(taken[&None], delay(10, 20, true));
        assert!(delays.take().is_empty());
    }
}
