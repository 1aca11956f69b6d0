//! Tracks the background work that cannot proceed, for the status of the node and for its metrics.
//!
//! Retries are left to the work itself. Each kind of work has at most one entry for a tenant in a partition.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::causes::with_causes;
use pharos_model::{PartitionId, TenantId, metrics};
use prometheus::{IntGauge, IntGaugeVec, Registry};

/// Work is stalled once it has failed this many times in a row. Single failures are normal when a leader changes.
pub(crate) const FAILURES_MIN: u32 = 3;

/// A kind of background work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// Sealing, and the expiry by the global retention that is a part of it.
    Sealing,
    LateFlush,
    Downsampling,
    Compaction,
    /// The expiry by the rules of tenants and series.
    Expiry,
}

impl Work {
    const ALL: [Self; 5] = [Self::Sealing, Self::LateFlush, Self::Downsampling, Self::Compaction, Self::Expiry];

    fn label(self) -> &'static str {
        match self {
            Self::Sealing => "sealing",
            Self::LateFlush => "late_flush",
            Self::Downsampling => "downsampling",
            Self::Compaction => "compaction",
            Self::Expiry => "expiry",
        }
    }

    fn action(self) -> &'static str {
        match self {
            Self::Sealing => "seal or expire the blocks",
            Self::LateFlush => "write the late samples",
            Self::Downsampling => "downsample the data files",
            Self::Compaction => "compact the data files",
            Self::Expiry => "delete the expired data",
        }
    }
}

type Key = (Work, PartitionId, TenantId);

#[derive(Debug)]
struct Failures {
    count: u32,
    reason: String,
}

impl Failures {
    fn is_stalled(&self) -> bool {
        self.count >= FAILURES_MIN
    }
}

/// The failing work of a node. Clones share the state.
#[derive(Clone, Debug)]
pub struct Stalls {
    failing: Arc<Mutex<BTreeMap<Key, Failures>>>,
    /// The failures of the size limit, which concerns all tenants and partitions.
    of_size_limit: Arc<Mutex<Option<Failures>>>,
    stalled: IntGaugeVec,
}

impl Stalls {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Background jobs that cannot proceed, at most one for each tenant and partition, by kind of work.";
        let stalled = metrics::gauges(registry, "pharos_storage_stalled_jobs", help, &["work"])?;
        let stalls = Self { failing: Arc::default(), of_size_limit: Arc::default(), stalled };
        Work::ALL.into_iter().for_each(|work| stalls.gauge(work).set(0));
        Ok(stalls)
    }

    /// Records the outcome of an attempt, which is a success if there is no error.
    pub fn record_attempt(&self, work: Work, partition: PartitionId, tenant: &TenantId, error: Option<&impl Error>) {
        self.update((work, partition, tenant.clone()), error.map(|error| with_causes(error)), 1);
    }

    /// Records the outcome of an attempt to find the files that exceed the size limit.
    pub fn record_size_check(&self, error: Option<String>) {
        let mut failures = self.of_size_limit.lock();
        *failures = self.advance(Work::Expiry, failures.take(), error, 1);
    }

    /// Records why work is stalled, or that it is not.
    pub fn set(&self, work: Work, partition: PartitionId, tenant: &TenantId, reason: Option<String>) {
        self.update((work, partition, tenant.clone()), reason, FAILURES_MIN);
    }

    /// Drops the work that this node no longer has to do.
    pub fn forget_where(&self, is_gone: impl Fn(Work, PartitionId, &TenantId) -> bool) {
        let mut failing = self.failing.lock();
        for ((work, ..), failures) in
            failing.extract_if(.., |(work, partition, tenant), _| is_gone(*work, *partition, tenant))
        {
            self.advance(work, Some(failures), None, 0);
        }
    }

    /// Describes each kind of stalled work by one example, as the predicate of a sentence about the node.
    pub fn problems(&self) -> Vec<String> {
        let failing = self.failing.lock();
        let describe = |work: Work| {
            let mut stalled = failing.iter().filter(|((of, ..), failures)| *of == work && failures.is_stalled());
            let ((_, partition, tenant), Failures { reason, .. }) = stalled.next()?;
            let others = match stalled.count() {
                0 => String::new(),
                count => format!(" (and {count} more)"),
            };
            Some(format!("cannot {} of tenant {tenant} in partition {partition}{others}: {reason}", work.action()))
        };
        let mut problems: Vec<_> = Work::ALL.into_iter().filter_map(describe).collect();
        if let Some(failures) = self.of_size_limit.lock().as_ref().filter(|failures| failures.is_stalled()) {
            problems.push(format!("cannot apply the retention size: {}", failures.reason));
        }
        problems
    }

    fn update(&self, key: Key, reason: Option<String>, weight: u32) {
        let mut failing = self.failing.lock();
        if let Some(failures) = self.advance(key.0, failing.remove(&key), reason, weight) {
            failing.insert(key, failures);
        }
    }

    /// Returns the state after a success, or after a failure that counts `weight` times, and updates the gauge.
    fn advance(&self, work: Work, before: Option<Failures>, reason: Option<String>, weight: u32) -> Option<Failures> {
        let count = before.as_ref().map_or(0, |failures| failures.count).saturating_add(weight);
        let after = reason.map(|reason| Failures { count, reason });
        let stalled = |failures: Option<&Failures>| i64::from(failures.is_some_and(Failures::is_stalled));
        self.gauge(work).add(stalled(after.as_ref()) - stalled(before.as_ref()));
        after
    }

    fn gauge(&self, work: Work) -> IntGauge {
        self.stalled.with_label_values(&[work.label()])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_stalled_from_its_third_failure_until_it_succeeds_or_is_forgotten() {
        let stalls = Stalls::register(&Registry::new()).unwrap();
        let error = std::io::Error::other("no room");
        let attempt = |partition, fails: bool| {
            stalls.record_attempt(
                Work::Sealing,
                PartitionId(partition),
                &TenantId::anonymous(),
                fails.then_some(&error),
            );
            stalls.gauge(Work::Sealing).get()
        };
        assert_eq!([true, true, false, true, true, true, true].map(|fails| attempt(0, fails)), [0, 0, 0, 0, 0, 1, 1]);
        assert_eq!([true; 3].map(|fails| attempt(1, fails)), [1, 1, 2]);
        let expected = "cannot seal or expire the blocks of tenant anonymous in partition 0 (and 1 more): no room";
        assert_eq!(stalls.problems(), [expected]);
        stalls.forget_where(|_, partition, _| partition == PartitionId(0));
        assert_eq!(attempt(1, false), 0);
        assert!(stalls.problems().is_empty());
    }
}
