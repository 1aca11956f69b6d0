//! Shares the limit on concurrent write requests among tenants.
//!
//! Below the limit, every request is admitted. At the limit, a tenant with less than an equal share is still admitted,
//! from a reserve. It does not wait for a free permit, because a slow write can hold one for seconds. The tenants
//! above their share wait in a [`Gate`] until the total is below the limit again, and are refused if that takes long.

mod gate;

use std::collections::HashMap;

use pharos_model::TenantId;

pub(crate) use self::gate::RefusalCost;
pub(super) use self::gate::{Gate, Place};

/// The reserve is the limit divided by this number.
const RESERVE_DIVISOR: usize = 2;

#[derive(Debug)]
struct InFlight {
    limit: usize,
    total: usize,
    /// The tenants that have requests in flight.
    by_tenant: HashMap<TenantId, usize>,
}

impl InFlight {
    fn new(limit: usize) -> Self {
        Self { limit, total: 0, by_tenant: HashMap::new() }
    }

    /// Counts a request, and returns `false` instead if there is no room for it.
    fn admit(&mut self, tenant: &TenantId) -> bool {
        if self.total >= self.limit && !self.may_use_reserve(tenant) {
            return false;
        }
        self.total += 1;
        *self.by_tenant.entry(tenant.clone()).or_default() += 1;
        true
    }

    fn release(&mut self, tenant: &TenantId) {
        let held = self.by_tenant.get_mut(tenant).expect("only an admitted request is released");
        self.total -= 1;
        *held -= 1;
        if *held == 0 {
            self.by_tenant.remove(tenant);
        }
    }

    fn may_use_reserve(&self, tenant: &TenantId) -> bool {
        let held = self.by_tenant.get(tenant).copied().unwrap_or(0);
        let free = self.limit + self.limit / RESERVE_DIVISOR - self.total;
        // A tenant leaves as much of the reserve as it holds, so that a second flood cannot take all of it.
        held * self.by_tenant.len() < self.limit && held < free
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tenant(number: usize) -> TenantId {
        TenantId::new(&number.to_string()).unwrap()
    }

    /// Sends requests until one is refused, and returns how many were admitted.
    fn flood(in_flight: &mut InFlight, number: usize) -> usize {
        (0..1000).take_while(|_| in_flight.admit(&tenant(number))).count()
    }

    #[test]
    fn floods_that_never_finish_leave_room_for_further_tenants_up_to_the_reserve() {
        let mut in_flight = InFlight::new(256);
        let admitted: Vec<_> = (0..10).map(|number| flood(&mut in_flight, number)).collect();
        assert_eq!(admitted, [256, 64, 32, 16, 8, 4, 2, 1, 1, 0]);
    }

    #[test]
    fn two_floods_settle_at_equal_shares() {
        let mut in_flight = InFlight::new(256);
        for _ in 0..256 {
            flood(&mut in_flight, 0);
            flood(&mut in_flight, 1);
            in_flight.release(&tenant(0));
        }
        assert_eq!([0, 1].map(|number| in_flight.by_tenant[&tenant(number)]), [127, 128]);
        (0..127).for_each(|_| in_flight.release(&tenant(0)));
        assert_eq!((in_flight.by_tenant.len(), flood(&mut in_flight, 1)), (1, 128));
    }
}
