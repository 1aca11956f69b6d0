//! Divides the new series of a large batch into rounds that fit under the ceilings of the memory guard.
//!
//! A ceiling lets a partition grow only by its share of the free memory, so a large target needs many rounds. Labels that
//! a ceiling holds back would be replicated again in each of them. The ceiling alone decides what is created, so a wrong
//! estimate here costs only time.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use pharos_append::{AppendError, SampleBatch};
use pharos_model::labels::Label;
use pharos_model::{LabelSet, PartitionId};

use super::candidates::{Candidate, pending_series, without_existing};
use super::routing::TenantRouting;
use super::scan_batch;
use crate::guard::{MemoryGuard, Plan};

/// A batch with fewer bytes of labels is cheaper to send again than to look up.
const PACED_LABEL_BYTES_MIN: usize = 256 << 10;

// The parts of a series' charge: see "Ceiling" in `docs/format/append-record.md`.
const SERIES_BYTES: usize = 192;
const HISTOGRAM_BYTES: usize = 1 << 10;
const LABEL_BYTES: usize = 6;
/// For a label pair that the head does not have yet, including the lengths of its name and its value.
const PAIR_BYTES: usize = 44;

/// The new series of a batch, in its order. It is empty if they can be proposed at once.
#[derive(Debug, Default)]
pub(super) struct Pacer {
    series: Vec<NewSeries>,
}

#[derive(Debug)]
struct NewSeries {
    candidate: Candidate,
    partition: PartitionId,
    /// The estimated charge, which is rather too high.
    bytes: u64,
}

impl Pacer {
    /// Looks up the series of a batch if they would not fit as new ones. After a restart or a failover, all series of a
    /// target come with their labels, although they exist.
    pub(super) async fn for_batch(
        guard: &MemoryGuard,
        batch: &Arc<SampleBatch>,
        routing: &Arc<TenantRouting>,
    ) -> Result<Self, AppendError> {
        let label_bytes: usize = batch.fresh.iter().map(|fresh| fresh.labels.as_bytes().len()).sum();
        if label_bytes < PACED_LABEL_BYTES_MIN && (!batch.creates_series_only || batch.histograms.fresh.is_empty()) {
            return Ok(Self::default());
        }
        let mut pacer = scan_batch(batch, routing, Self::estimate).await?;
        if pacer.postpone(&guard.plan(), &mut vec![true; batch.fresh.len()]).is_empty() {
            return Ok(Self::default());
        }

        let mut lookups = BTreeMap::<_, Vec<_>>::new();
        for series in &pacer.series {
            lookups.entry(Some(series.partition)).or_default().push(series.candidate.clone());
        }
        let mut new = without_existing(guard, batch, lookups).await?.into_iter().peekable();
        pacer.series.retain(|series| new.next_if(|new| new.samples == series.candidate.samples).is_some());
        Ok(pacer)
    }

    fn estimate(batch: &SampleBatch, routing: &TenantRouting) -> Self {
        let mut previous = HashMap::<PartitionId, &LabelSet>::new();
        let estimate = |candidate: Candidate| {
            let first = &batch.fresh[candidate.samples.start];
            let partition = routing.partition_of(&first.labels, first.sample.ts);
            let histogram_bytes = if is_histogram(batch, &candidate) { HISTOGRAM_BYTES } else { 0 };
            let bytes = float_series_bytes(&first.labels, previous.insert(partition, &first.labels)) + histogram_bytes;
            NewSeries { candidate, partition, bytes: bytes as u64 }
        };
        Self { series: pending_series(batch, &vec![true; batch.fresh.len()]).into_iter().map(estimate).collect() }
    }

    /// Takes the new series of histograms out of `pending`. Most of their charge comes with their first sample, so no
    /// ceiling would bound it if they were created without one.
    pub(super) fn exclude_histograms(&self, batch: &SampleBatch, pending: &mut [bool]) {
        let histograms = self.series.iter().filter(|series| is_histogram(batch, &series.candidate));
        histograms.for_each(|series| pending[series.candidate.samples.clone()].fill(false));
    }

    /// Takes the series that exceed the room of their partitions out of `pending`, and returns the positions of their
    /// samples. Each partition keeps at least one series.
    pub(super) fn postpone(&self, plan: &Plan, pending: &mut [bool]) -> Vec<usize> {
        let mut rooms = Vec::new();
        let mut postponed = Vec::new();
        for NewSeries { candidate, partition, bytes } in &self.series {
            if !pending[candidate.samples.start] {
                continue;
            }
            let partition = usize::from(partition.0);
            rooms.extend((rooms.len()..=partition).map(|partition| plan.room_bytes(partition)));
            if rooms[partition] > 0 {
                rooms[partition] = rooms[partition].saturating_sub(*bytes);
            } else {
                pending[candidate.samples.clone()].fill(false);
                postponed.extend(candidate.samples.clone());
            }
        }
        postponed
    }
}

fn is_histogram(batch: &SampleBatch, series: &Candidate) -> bool {
    batch.histograms.fresh.binary_search_by_key(&series.samples.start, |(at, _)| *at).is_ok()
}

/// Estimates the charge for a series, as if the head had only the label pairs of the `previous` one.
fn float_series_bytes(labels: &LabelSet, previous: Option<&LabelSet>) -> usize {
    let mut known = previous.into_iter().flat_map(LabelSet::iter).peekable();
    let label_bytes = |label: Label<'_>| {
        while known.next_if(|known| known.name < label.name).is_some() {}
        let is_known = known.peek().is_some_and(|known| known.name == label.name && known.value == label.value);
        let text_bytes = label.name.len() + label.value.len();
        LABEL_BYTES + if is_known { 0 } else { PAIR_BYTES + text_bytes + text_bytes / 8 }
    };
    SERIES_BYTES + labels.iter().map(label_bytes).sum::<usize>()
}
