//! Notes the tenants whose pushes this node has kept waiting or has told to retry. Their senders fall behind, so rules
//! must not take the missing samples for the end of their series.

use std::collections::BTreeMap;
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
pub(super) struct PushDelays(Mutex<DelaysByTenant>);

impl PushDelays {
    pub(super) fn note(&self, tenant: &TenantId, delay: PushDelay) {
        let mut delays = self.0.lock();
        let named = Some(tenant.clone());
        let key = if delays.len() < TENANTS_MAX || delays.contains_key(&named) { named } else { None };

        let known = delays.entry(key).or_insert(delay);
        known.period = known.period.union(delay.period);
        known.has_refusals |= delay.has_refusals;
    }

    pub(super) fn take(&self) -> DelaysByTenant {
        std::mem::take(&mut self.0.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
