//! Empties the heads of a deleted tenant. They stay in place, because heads are numbered by their position.

use pharos_model::TenantId;

use super::state::State;

impl State {
    /// Drops all series, samples and exemplars of a tenant, and its seal floor. Returns the number of series that its
    /// head had. Their references become stale.
    pub(super) fn drop_tenant(&mut self, tenant: &TenantId) -> u64 {
        let series = self.head(tenant).map_or(0, |head| head.index().len());
        let mut numbers = Vec::from_iter(self.by_tenant.get(tenant).copied());
        if let Some(late) = self.late.get_mut(tenant) {
            numbers.extend([late.frozen.number, late.open.number]);
            (late.frozen.samples, late.open.samples) = (0, 0);
            // A flush that is in progress must not affect later samples.
            late.open.generation = late.open.generation.wrapping_add(1);
        }
        numbers.into_iter().for_each(|number| self.clear_head(number));
        series as u64
    }
}
