//! Counts the samples that a query has used without reading them anew: those that an earlier window has already had.
//! `samplesRead` of the statistics is `totalQueryableSamples` without them.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::value::ReusedSamples;

#[derive(Debug, Default)]
pub struct ReuseCounter {
    total: AtomicU64,
    per_step: Mutex<Vec<u64>>,
}

impl ReuseCounter {
    pub(super) fn add(&self, samples: u64) {
        if samples > 0 {
            self.total.fetch_add(samples, Ordering::Relaxed);
        }
    }

    /// Adds to the counts of single steps, but not to the total.
    pub(super) fn add_at(&self, counts: impl Iterator<Item = (usize, u64)>) {
        let mut per_step = self.per_step.lock();
        for (step, samples) in counts {
            if step >= per_step.len() {
                per_step.resize(step + 1, 0);
            }
            per_step[step] += samples;
        }
    }

    /// Adds the counts of a fragment whose subexpression occurs `evaluations` times in the query.
    pub(crate) fn merge(&self, reused: ReusedSamples, evaluations: u32) {
        let counted = |samples: u64| samples * u64::from(evaluations);
        self.add(counted(reused.total));
        self.add_at(reused.per_step.into_iter().map(counted).enumerate());
    }

    pub(crate) fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    pub(crate) fn get(&self) -> ReusedSamples {
        ReusedSamples { total: self.total(), per_step: self.per_step.lock().clone() }
    }
}
