//! Data versions that validate cached results when samples may be read on workers.
//!
//! Each worker tracks changes to its own samples, starting when it is first asked to. Replicas of a partition apply the
//! same Raft log, but not at the same moment, so the changes that one has tracked say nothing about what another has
//! read. A cached result is therefore valid only while the same processes serve the same partitions. Data that was read
//! on another worker, or before a restart, counts as entirely changed.

use std::sync::{Arc, OnceLock};

use futures::future::try_join_all;
use pharos_model::{TenantId, TimeRange, TimestampMs};

use super::channel::Channels;
use super::prepare::{Probes, prepare};
use super::tracking::{Changes, Tracking, WorkerRevision};
use super::worker_request::unexpected_response;
use crate::error::QueryError;
use crate::exec::{Probe, QueryContext};
use crate::placement::{WorkerId, WorkerUnits};
use crate::source::{Revision, TrackedRange};

/// The version of all samples that a result was computed from.
#[derive(Clone, Debug, PartialEq)]
pub enum DataVersion {
    /// The revision of this node's own samples.
    Here(Revision),
    /// The revision of each worker's samples.
    Workers(Arc<[WorkerVersion]>),
}

/// The revision that one worker reported for the partitions that it reads.
#[derive(Clone, Debug, PartialEq)]
pub struct WorkerVersion {
    share: WorkerUnits,
    worker_revision: WorkerRevision,
}

impl DataVersion {
    /// Returns the heap memory used, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Here(revision) => revision.memory_bytes(),
            Self::Workers(of_workers) => of_workers.iter().map(WorkerVersion::memory_bytes).sum(),
        }
    }
}

impl WorkerVersion {
    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(self.share.units.as_slice()) + self.worker_revision.revision.memory_bytes()
    }
}

/// A data version, and the time ranges in which samples have changed since an earlier version.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TrackedVersion {
    pub basis: DataVersion,
    pub changed: Vec<TimeRange>,
}

/// The check of the results cache on the workers of all shares. Each must get its request before the query reads there.
#[derive(Debug)]
pub(crate) struct ChangeCheck {
    requests: Vec<(WorkerUnits, Tracking)>,
    /// Whether a share was read by another worker for the earlier version.
    has_moved: bool,
    outcome: OnceLock<TrackedVersion>,
}

impl ChangeCheck {
    /// Prepares to track the changes up to `until_ms`, and to collect those since the version `since`.
    pub(crate) fn new(
        shares: &[WorkerUnits],
        tenant: &TenantId,
        until_ms: TimestampMs,
        since: Option<&DataVersion>,
    ) -> Self {
        let earlier = since.map(|since| earlier_of(since, shares));
        let requests = shares.iter().enumerate().map(|(at, share)| {
            let tracked = TrackedRange { tenant: tenant.clone(), units: share.units.to_vec(), until_ms };
            let since = earlier.as_ref().and_then(|earlier| earlier[at].cloned());
            (share.clone(), Tracking { tracked, since })
        });
        let requests = requests.collect();
        Self { requests, has_moved: earlier.is_some_and(|earlier| earlier.contains(&None)), outcome: OnceLock::new() }
    }

    /// Returns the outcome, once all workers have responded.
    pub(crate) fn outcome(&self) -> Option<&TrackedVersion> {
        self.outcome.get()
    }

    pub(super) fn requests(&self) -> &[(WorkerUnits, Tracking)] {
        &self.requests
    }

    /// Takes the response to each request, in their order.
    pub(super) fn complete(&self, responses: Vec<Changes>) -> &TrackedVersion {
        assert_eq!(responses.len(), self.requests.len(), "each worker has responded");
        let mut of_workers = Vec::new();
        let mut changed = Vec::new();
        for (changes, (share, _)) in responses.into_iter().zip(&self.requests) {
            of_workers.push(WorkerVersion { share: share.clone(), worker_revision: changes.worker_revision });
            changed.extend(changes.changed);
        }

        if self.has_moved {
            changed.push(TimeRange::ALL);
        }
        self.outcome.get_or_init(|| TrackedVersion { basis: DataVersion::Workers(of_workers.into()), changed })
    }
}

/// Makes a check with requests of its own, which also find the `probes` that select nothing.
pub(crate) async fn track_changes_on_workers(
    channels: &dyn Channels,
    check: &ChangeCheck,
    mut probes: Probes,
    query: &QueryContext,
) -> Result<TrackedVersion, QueryError> {
    let mut calls = Vec::new();
    for (share, tracking) in &check.requests {
        let probes = probes.remove(&share.worker).unwrap_or_default();
        calls.push(track_on_worker(channels, &share.worker, query, tracking.clone(), probes));
    }

    let (responses, empty_reads): (Vec<_>, Vec<_>) = try_join_all(calls).await?.into_iter().unzip();
    query.empty_reads.get_or_init(|| empty_reads.concat());
    Ok(check.complete(responses).clone())
}

async fn track_on_worker(
    channels: &dyn Channels,
    worker: &WorkerId,
    query: &QueryContext,
    tracking: Tracking,
    probes: Vec<Probe>,
) -> Result<(Changes, Vec<Probe>), QueryError> {
    let (changes, empty) = prepare(channels, worker.clone(), query, Some(tracking), probes).await?;
    Ok((changes.ok_or_else(|| unexpected_response(worker))?, empty))
}

/// Returns each worker's revision in the earlier version `since`, or `None` for a worker that did not read the same
/// partitions then.
fn earlier_of<'a>(since: &'a DataVersion, shares: &[WorkerUnits]) -> Vec<Option<&'a WorkerRevision>> {
    let known = match since {
        DataVersion::Workers(known) => &known[..],
        DataVersion::Here(_) => &[],
    };
    let worker_revision =
        |share: &WorkerUnits| known.iter().find(|known| known.share == *share).map(|known| &known.worker_revision);
    shares.iter().map(worker_revision).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::read_unit::tests::unit;

    fn share(worker: &str, partitions: &[u16]) -> WorkerUnits {
        WorkerUnits::new(WorkerId::new(worker).unwrap(), partitions.iter().copied().map(unit).collect())
    }

    #[test]
    fn a_revision_is_reused_only_for_the_same_worker_and_partitions() {
        let worker_revision = |incarnation| WorkerRevision { incarnation, revision: Revision::Whole(0) };
        let of =
            |share: WorkerUnits, incarnation| WorkerVersion { share, worker_revision: worker_revision(incarnation) };
        let since = DataVersion::Workers([of(share("a", &[0, 1]), 1), of(share("b", &[2]), 2)].into());
        for (shares, want) in [
            (vec![share("a", &[0, 1]), share("b", &[2])], vec![Some(1), Some(2)]),
            (vec![share("b", &[2]), share("a", &[0, 1])], vec![Some(2), Some(1)]),
            (vec![share("a", &[0, 1, 2])], vec![None]),
            (vec![share("a", &[0]), share("b", &[1, 2])], vec![None, None]),
            (vec![share("a", &[0, 1]), share("c", &[2])], vec![Some(1), None]),
        ] {
            let earlier = earlier_of(&since, &shares);
            let earlier: Vec<_> = earlier
                .into_iter()
                .map(|worker_revision| worker_revision.map(|worker_revision| worker_revision.incarnation))
                .collect();
            assert_eq!(earlier, want, "{shares:?}");
        }
        assert_eq!(earlier_of(&DataVersion::Here(Revision::Whole(0)), &[share("a", &[0, 1])]), [None]);
    }
}
