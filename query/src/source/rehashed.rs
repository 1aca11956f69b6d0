//! Finds the units that have series of a job which was spread or unspread during the range of a request.
//!
//! Such a unit must read every partition. The layouts do not say which instances a job has, so without a lookup every
//! unit would have to, and a selector would cost the square of the number of partitions.

use std::collections::BTreeSet;

use futures::future::join;
use pharos_model::{Layout, MatchOp, Matcher, PartitionId, TimeRange};

use super::{AllPartitions, SelectRequest};

/// The samples behind a downsampled point can be this far outside the range of a request.
const DOWNSAMPLED_WINDOW_MAX_MS: i64 = 3_600_000;

/// The units that have matching series of some jobs.
#[derive(Clone, Debug, Default)]
pub(super) struct RehashedSeries {
    jobs: BTreeSet<String>,
    /// The partitions of their targets, or `None` if any partition may be one.
    homes: Option<BTreeSet<PartitionId>>,
    /// A series without an instance is never spread, but can be in any unit.
    some_lack_instance: bool,
}

impl RehashedSeries {
    /// `dividing` is the layout that defines the units. If a lookup fails, all of them count as having such series.
    pub(super) async fn find(
        all: &dyn AllPartitions,
        dividing: &Layout,
        jobs: BTreeSet<String>,
        request: &SelectRequest,
    ) -> Self {
        Self::look_up(all, dividing, jobs, request).await.unwrap_or_default()
    }

    async fn look_up(
        all: &dyn AllPartitions,
        dividing: &Layout,
        jobs: BTreeSet<String>,
        request: &SelectRequest,
    ) -> Option<Self> {
        let margin_ms = if request.downsampling.is_some() { DOWNSAMPLED_WINDOW_MAX_MS } else { 0 };
        let TimeRange { start_ms, end_ms } = request.range;
        let range = TimeRange::new(start_ms.saturating_sub(margin_ms), end_ms.saturating_add(margin_ms));
        let mut of_jobs = SelectRequest { range, newest_only: false, downsampling: None, ..request.clone() };
        of_jobs.matchers.push(Matcher::any_of("job", &jobs).ok()?);
        let found_jobs = all.label_values("job", &of_jobs).await?;
        let mut homes = BTreeSet::new();
        if found_jobs.is_empty() {
            return Some(Self { jobs, homes: Some(homes), some_lack_instance: false });
        }

        let mut without_instance = of_jobs.clone();
        without_instance.matchers.push(Matcher::equal("instance", ""));
        let (instances, others) =
            join(all.label_values("instance", &of_jobs), all.label_values("job", &without_instance)).await;
        for instance in instances?.iter() {
            for job in found_jobs.iter() {
                homes.insert(dividing.of_target(&request.tenant, job, instance)?);
            }
        }
        Some(Self { jobs, homes: Some(homes), some_lack_instance: !others?.is_empty() })
    }

    /// Returns whether the unit of a partition may have a target of the jobs.
    pub(super) fn has_target_in(&self, partition: PartitionId) -> bool {
        self.homes.as_ref().is_none_or(|homes| homes.contains(&partition))
    }

    /// Returns whether the unit of a partition may have any series of the jobs.
    pub(super) fn has_series_in(&self, partition: PartitionId) -> bool {
        self.some_lack_instance || self.has_target_in(partition)
    }

    /// Returns the request for the other units. Their partitions can still have series of the jobs, even new ones that
    /// the lookup has not seen, and those must not be returned twice.
    pub(super) fn exclude_from(&self, request: &SelectRequest) -> SelectRequest {
        let other_than = |job| Matcher::new(MatchOp::NotEqual, "job", job).expect("only a regex can be invalid");
        let mut request = request.clone();
        request.matchers.extend(self.jobs.iter().cloned().map(other_than));
        request
    }
}

#[cfg(test)]
mod tests;
