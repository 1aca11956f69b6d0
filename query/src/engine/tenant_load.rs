//! Finds the tenants whose queries keep a node busy, so that other tenants can go first.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{Clock, TenantId};

/// The time constant of the moving average.
const AVERAGED_OVER: Duration = Duration::from_secs(2);
/// A busy tenant runs at least this many queries on average.
const BUSY_QUERIES_MIN: f64 = 0.75;
/// It must run more if no other tenant has had a query for [`ACTIVE_FOR`]. Its queries would otherwise starve on a
/// saturated node, for the sake of nobody.
const FLOOD_QUERIES_MIN: f64 = 3.0;
const ACTIVE_FOR: Duration = Duration::from_secs(10);
/// It also has at least this share of all queries. A tenant whose few queries are only slow because of others has less.
const BUSY_SHARE_MIN: f64 = 0.125;
/// A tenant is forgotten after it has been idle for between one and two of these periods.
const FORGET_AFTER: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(super) struct TenantLoads(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    tenants: HashMap<TenantId, Load>,
    total: Load,
    /// The tenant whose query started or ended last, and when that last happened for another tenant.
    latest: Option<(TenantId, Duration)>,
    cleaned_at: Duration,
}

/// The moving average of the number of running queries.
#[derive(Clone, Copy, Debug, Default)]
struct Load {
    running: i32,
    average: f64,
    changed_at: Duration,
}

/// Counts a query until it is dropped.
pub(super) struct Counted<'a> {
    loads: &'a TenantLoads,
    tenant: &'a TenantId,
    clock: &'a dyn Clock,
}

impl TenantLoads {
    /// The only tenant that sends queries is never busy, because there is nobody to give way to.
    pub(super) fn is_busy(&self, tenant: &TenantId, now: Duration) -> bool {
        let State { tenants, total, latest, .. } = &*self.0.lock();
        let Some(load) = tenants.get(tenant).filter(|_| tenants.len() > 1) else { return false };
        let others_at = latest.as_ref().filter(|(it, _)| it == tenant).map_or(total.changed_at, |(_, at)| *at);
        let are_others_active = total.running > load.running || now < others_at + ACTIVE_FOR;
        let queries_min = if are_others_active { BUSY_QUERIES_MIN } else { FLOOD_QUERIES_MIN };
        load.at(now) >= queries_min.max(BUSY_SHARE_MIN * total.at(now))
    }

    /// Returns whether any tenant can be busy.
    pub(super) fn is_shared(&self) -> bool {
        self.0.lock().tenants.len() > 1
    }

    pub(super) fn count<'a>(&'a self, tenant: &'a TenantId, clock: &'a dyn Clock) -> Counted<'a> {
        self.add(tenant, 1, clock.monotonic());
        Counted { loads: self, tenant, clock }
    }

    fn add(&self, tenant: &TenantId, queries: i32, now: Duration) {
        let State { tenants, total, latest, cleaned_at } = &mut *self.0.lock();
        if latest.as_ref().is_none_or(|(it, _)| it != tenant) {
            *latest = Some((tenant.clone(), total.changed_at));
        }
        total.add(queries, now);
        tenants.entry(tenant.clone()).or_default().add(queries, now);
        if now >= *cleaned_at + FORGET_AFTER {
            tenants.retain(|_, load| load.running > 0 || load.changed_at + FORGET_AFTER > now);
            *cleaned_at = now;
        }
    }
}

impl Load {
    fn at(&self, now: Duration) -> f64 {
        let kept = (-now.saturating_sub(self.changed_at).div_duration_f64(AVERAGED_OVER)).exp();
        self.average * kept + f64::from(self.running) * (1.0 - kept)
    }

    fn add(&mut self, queries: i32, now: Duration) {
        *self = Self { running: self.running + queries, average: self.at(now), changed_at: now };
    }
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        self.loads.add(self.tenant, -1, self.clock.monotonic());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_busy_while_it_has_much_of_a_load_that_others_share() {
        let [noisy, quiet] = ["noisy", "quiet"].map(|name| TenantId::new(name).unwrap());
        let loads = TenantLoads::default();
        let add = |tenant, queries, second| loads.add(tenant, queries, Duration::from_secs(second));
        let busy = |second| [&noisy, &quiet].map(|tenant| loads.is_busy(tenant, Duration::from_secs(second)));
        add(&noisy, 20, 0);
        assert_eq!(busy(1), [false, false], "it is alone");
        add(&quiet, 1, 1);
        assert_eq!([busy(1), busy(60)], [[true, false]; 2]);
        add(&quiet, -1, 60);
        add(&noisy, -20, 60);
        assert_eq!([busy(62), busy(70)], [[true, false], [false, false]]);
        add(&noisy, 20, 700);
        assert_eq!(busy(710), [false, false], "it is alone again");
        add(&quiet, 10, 710);
        assert_eq!(busy(710), [true, false], "the panels of a dashboard may start together");
        assert_eq!(busy(711), [true, true]);
    }

    #[test]
    fn only_a_flood_is_busy_while_the_other_tenants_are_idle() {
        let [own, other] = ["own", "other"].map(|name| TenantId::new(name).unwrap());
        let loads = TenantLoads::default();
        let add = |tenant, queries, second| loads.add(tenant, queries, Duration::from_secs(second));
        let busy = |second| loads.is_busy(&own, Duration::from_secs(second));
        add(&other, 1, 0);
        add(&other, -1, 1);
        add(&own, 2, 2);
        assert_eq!([busy(5), busy(11)], [true, false]);
        add(&own, 2, 20);
        assert!(busy(25));
    }
}
