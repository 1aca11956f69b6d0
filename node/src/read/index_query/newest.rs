//! Looks up the newest sample of each series.

use std::sync::Arc;

use pharos_memory::Account;
use pharos_model::sample::is_stale;
use pharos_model::{FloatHistogram, LabelSet, TimestampMs};
use pharos_query::QueryError;
use pharos_query::source::{Local, Projection, ReadUnit, SeriesSamples, SeriesSource, UnitSet, partitions_of};
use pharos_storage::select::{PartitionReader, SampleColumns, SelectRequest};

use super::labels_bytes;

/// The newest sample of a series.
#[derive(Clone, Debug)]
pub struct Newest {
    pub ts: TimestampMs,
    pub value: NewestValue,
}

#[derive(Clone, Debug)]
pub enum NewestValue {
    Float(f64),
    Histogram(Arc<FloatHistogram>),
}

/// Returns the memory usage of the samples and their labels, in bytes.
pub(super) fn memory_bytes(found: &[(LabelSet, Newest)]) -> usize {
    let of_histogram = |newest: &Newest| match &newest.value {
        NewestValue::Float(_) => 0,
        NewestValue::Histogram(histogram) => histogram.size_bytes(),
    };
    found.iter().map(|(labels, newest)| labels_bytes(labels) + size_of::<Newest>() + of_histogram(newest)).sum()
}

impl Newest {
    /// Returns the newest sample, or `None` if there is none or it is a staleness marker.
    pub(super) fn of(samples: &SeriesSamples<'_>) -> Option<Self> {
        let float = samples.floats.ts.last().zip(samples.floats.values.last());
        let float = float.map(|(&ts, &value)| Self { ts, value: NewestValue::Float(value) });
        let histogram = samples.histograms.ts.last().zip(samples.histograms.list.last());
        let histogram =
            histogram.map(|(&ts, histogram)| Self { ts, value: NewestValue::Histogram(Arc::clone(histogram)) });
        let newest = float.into_iter().chain(histogram).max_by_key(|newest| newest.ts)?;
        let is_end = match &newest.value {
            NewestValue::Float(value) => is_stale(*value),
            NewestValue::Histogram(histogram) => is_stale(histogram.sum),
        };
        (!is_end).then_some(newest)
    }

    /// Returns the last float of a series that ends with a staleness marker, if the marker is out of step with the
    /// samples before it.
    pub(super) fn before_abandonment(samples: &SeriesSamples<'_>) -> Option<Self> {
        let [before, ts, marked_at] = *samples.floats.ts.last_chunk::<3>()?;
        let [value, marker] = *samples.floats.values.last_chunk::<2>()?;
        let is_abandoned = is_stale(marker) && !is_stale(value) && (marked_at - ts).checked_rem(ts - before)? != 0;
        is_abandoned.then_some(Self { ts, value: NewestValue::Float(value) })
    }
}

/// Chooses the sample that a lookup returns for a series.
pub(super) type Pick = fn(&SeriesSamples<'_>) -> Option<Newest>;

/// Returns the newest sample of every selected series in the given partitions.
pub(super) async fn of_all(
    readers: &[PartitionReader],
    select: &SelectRequest,
    memory: &Account,
) -> Result<Vec<(LabelSet, Newest)>, QueryError> {
    let positions: Vec<ReadUnit> = UnitSet::all(0, readers.len()).collect();
    of_units(&Local::new(Arc::new(readers.to_vec())), &positions, select, memory, Newest::of).await
}

/// Returns one sample of every selected series of a source.
pub(super) async fn of_source(
    source: &dyn SeriesSource,
    select: &SelectRequest,
    memory: &Account,
    pick: Pick,
) -> Result<Vec<(LabelSet, Newest)>, QueryError> {
    of_units(source, &Vec::from_iter(partitions_of(source, select)), select, memory, pick).await
}

async fn of_units(
    source: &dyn SeriesSource,
    mut left: &[ReadUnit],
    select: &SelectRequest,
    memory: &Account,
    pick: Pick,
) -> Result<Vec<(LabelSet, Newest)>, QueryError> {
    let mut found: Vec<(LabelSet, Newest)> = Vec::new();
    let mut scratch = SampleColumns::default();

    // The selections of all partitions may be too large to hold at once.
    while !left.is_empty() {
        let selections = source.select(left, select, Projection::ALL).await?;
        left = &left[selections.len()..];
        for mut selection in selections {
            while let Some(batch) = selection.next_batch().await? {
                let before = found.len();
                for i in 0..batch.len() {
                    if let Some(newest) = pick(&batch.samples(i, &mut scratch)?) {
                        found.push((LabelSet::from_canonical_trusted(batch.label_bytes(i)), newest));
                    }
                }
                memory.try_grow(memory_bytes(&found[before..]))?;
            }
        }
    }
    Ok(found)
}
