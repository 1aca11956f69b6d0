//! Decides which heads release their ended series. A release costs data files, so it needs a reason.

use std::sync::Arc;

use pharos_model::TenantId;
use pharos_storage::head::EndedCounts;

use super::{SeriesLimits, WriteRouter};

/// Unless a threshold is configured, a head releases series only if at least one in this many has ended. That is less
/// than the part of a full budget at which the memory guard waits for a release, so such a wait always ends.
const ENDED_ONE_IN: u64 = 32;

/// The reasons for a release at one moment.
#[derive(Clone, Debug)]
pub struct ReleaseRule {
    /// Whether new series may be waiting for the memory of ended ones.
    pub is_memory_short: bool,
    /// The part of a head's series from which ended ones are released in any case. 0 means never.
    threshold: f64,
    limits: Arc<SeriesLimits>,
}

impl ReleaseRule {
    pub fn is_due(&self, tenant: &TenantId, counts: EndedCounts) -> bool {
        let is_many = |ended: u64| ended * ENDED_ONE_IN >= counts.series;
        // The limit of a partition is applied with the Raft log, which does not show that a series is silent.
        let is_near_limit = (counts.series - counts.markers) * 4 >= u64::from(self.limits.of(tenant)) * 3;
        (self.is_memory_short && is_many(counts.ended()))
            || (is_near_limit && is_many(counts.silent))
            || (self.threshold > 0.0 && counts.ended() as f64 >= self.threshold * counts.series as f64)
    }
}

impl WriteRouter {
    /// Sets Prometheus' `stale_series_compaction_threshold`.
    pub fn set_stale_series_threshold(&self, threshold: f64) {
        *self.stale_series_threshold.lock() = threshold;
    }

    pub fn release_rule(&self) -> ReleaseRule {
        let is_memory_short = self.guard.as_ref().is_some_and(|guard| guard.plan().wants_release());
        ReleaseRule { is_memory_short, threshold: *self.stale_series_threshold.lock(), limits: self.limits.load_full() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_needs_short_memory_a_near_limit_or_a_threshold() {
        for (is_memory_short, limit, threshold, markers, silent, expected) in [
            (false, None, 0.0, 300, 20, false),
            (true, None, 0.0, 5, 5, true),
            (true, None, 0.0, 5, 4, false),
            (false, Some(400), 0.0, 0, 10, true),
            (false, Some(400), 0.0, 30, 10, false),
            (false, None, 0.5, 150, 10, true),
            (false, None, 0.5, 150, 9, false),
        ] {
            let limits = Arc::new(SeriesLimits { default: limit, ..SeriesLimits::default() });
            let rule = ReleaseRule { is_memory_short, threshold, limits };
            let counts = EndedCounts { series: 320, markers, silent, ..EndedCounts::default() };
            assert_eq!(rule.is_due(&TenantId::anonymous(), counts), expected, "{rule:?} {counts:?}");
        }
    }
}
