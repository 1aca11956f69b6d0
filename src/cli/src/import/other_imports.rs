//! Finds the series of a slice that the import of other blocks has stored at the same time, with other samples.
//!
//! The progress shows which times other blocks have supplied. They may be copies that a compactor has since replaced, so
//! the cluster's series are probed at a few times, and compared with what the slice has.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use pharos_maintenance::import::ImportState;
use pharos_model::causes::with_causes;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{BlockSpan, LabelSet, Sample, TimeRange, TimestampMs};
use pharos_storage::manifest::ProgressName;

use super::choice::Track;
use super::destination::{Destination, is_denied};
use super::plan::Plan;
use super::reading::OpenBlock;
use crate::client::ClientError;
use crate::eprint_line;
use crate::spans::Spans;

/// How the names of all progress begin, because a ULID begins with a time.
pub(super) const ANY_BLOCK: &str = "0";
const ULID_LENGTH: usize = 26;
/// The number of times at which a slice is probed.
const PROBES_MAX: i64 = 12;
const HOUR_MS: i64 = 3_600_000;
/// The relative error of the extremes of imported windows.
const ROUNDING: f64 = 1e-9;

/// The times that blocks other than those of the plan have supplied.
#[derive(Debug, Default)]
pub(super) struct OtherImports {
    all: Spans,
    downsampled: Spans,
}

/// What the cluster has of each series, by the hash of its labels.
#[derive(Debug)]
pub(super) enum Probes {
    Samples(HashMap<u64, Vec<Sample>>),
    /// The maxima of hours, at their last milliseconds. Downsampling keeps no sample as it was.
    Maxima(HashMap<u64, Vec<Sample>>),
}

impl OtherImports {
    /// `state` is the response for [`ANY_BLOCK`].
    pub(super) fn new(plan: &Plan, state: &ImportState) -> Self {
        let own = BTreeSet::from_iter(plan.blocks.iter().map(|planned| planned.block.meta.ulid.as_str()));
        let names = state.progress.iter().flatten().flat_map(BTreeMap::keys);
        let names = names.filter(|name| name.get(..ULID_LENGTH).is_some_and(|ulid| !own.contains(ulid)));
        let others = Vec::from_iter(names.filter_map(|name| ProgressName::decode(name)));

        let downsampled = others.iter().filter(|name| name.kind.resolution_ms() > 0).map(|name| name.span).collect();
        Self { all: others.iter().map(|name| name.span).collect(), downsampled }
    }

    pub(super) async fn probe(
        &mut self,
        cluster: &Destination,
        blocks: &[OpenBlock<'_>],
    ) -> Result<Probes, ClientError> {
        let wanted: Spans = blocks.iter().flat_map(|block| block.wanted.iter()).collect();
        let times = wanted.within(&self.all);
        let Some(span) = times.joined_to(1).iter().next() else { return Ok(Probes::Samples(HashMap::new())) };

        let is_raw = blocks.iter().all(|block| block.planned.is_raw()) && times.within(&self.downsampled).is_empty();
        let probes = if is_raw {
            samples(cluster, selectors(blocks), span, &times).await.map(Probes::Samples)
        } else {
            maxima(cluster, selectors(blocks), span, &times).await.map(Probes::Maxima)
        };
        match probes {
            // The credentials of an import need not allow queries.
            Err(error) if is_denied(&error) => {
                eprint_line(format_args!(
                    "warning: other blocks have been imported for this time, and their series cannot be compared with these: {}",
                    with_causes(&error)
                ));
                *self = Self::default();
                Ok(Probes::Samples(HashMap::new()))
            }
            probes => probes,
        }
    }
}

impl Probes {
    /// Returns a time at which the cluster has something of a series that none of its `tracks` has. `own` are the times
    /// of the samples that the cluster may have scraped itself.
    pub(super) fn contradiction(
        &self,
        labels: &LabelSet,
        tracks: &[&Track],
        own: Option<&Spans>,
    ) -> Option<TimestampMs> {
        let (Self::Samples(all) | Self::Maxima(all)) = self;
        let mut stored = all.get(&labels.hash64())?.iter();

        let found = if matches!(self, Self::Samples(_)) {
            // The API does not show the bits of a NaN.
            let is_ours = |sample: Sample| sample.value.is_nan() || tracks.iter().any(|track| track.has(sample));
            // If the other blocks were copies of these, the remaining samples are not from them.
            let is_copy = stored.clone().any(|sample| tracks.iter().any(|track| track.has(*sample)));
            let is_scraped = |ts: TimestampMs| is_copy && own.is_some_and(|own| own.contains(ts));
            stored.find(|sample| {
                tracks.iter().any(|track| track.covers(sample.ts)) && !is_ours(**sample) && !is_scraped(sample.ts)
            })
        } else {
            let hours = Vec::from_iter(tracks.iter().flat_map(|track| track.windows_at(HOUR_MS)));
            stored.find(|maximum| {
                let ours = hours.iter().filter(|hour| hour.span.contains(maximum.ts)).map(|hour| (hour.min, hour.max));
                let slack = maximum.value.abs() * ROUNDING;
                ours.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
                    .is_some_and(|(min, max)| maximum.value < min - slack || maximum.value > max + slack)
            })
        };
        found.map(|sample| sample.ts)
    }
}

/// Returns selectors for all series of the blocks.
fn selectors(blocks: &[OpenBlock<'_>]) -> BTreeSet<LabelSet> {
    let mut selectors = BTreeSet::new();
    for OpenBlock { files, naming, .. } in blocks {
        let series = files.index.series().flatten().filter(|(_, series)| series.labels.metric_name().is_some());
        selectors.extend(series.map(|(_, series)| naming.selector(&naming.labels(&series.labels))));
    }
    selectors
}

async fn samples(
    cluster: &Destination,
    selectors: BTreeSet<LabelSet>,
    span: BlockSpan,
    times: &Spans,
) -> Result<HashMap<u64, Vec<Sample>>, ClientError> {
    let step_ms = ((span.end_ms - span.start_ms) / PROBES_MAX).max(1);
    let range = TimeRange::new(span.start_ms + step_ms - 1, span.end_ms - 1);

    let mut stored = HashMap::new();
    for selector in selectors {
        let values = cluster.range(&selector.to_string(), range, step_ms, "raw").await?;
        if values.is_empty() {
            continue;
        }
        let timestamps = cluster.range(&format!("timestamp({selector})"), range, step_ms, "raw").await?;

        for (labels, values) in values {
            let Some(timestamps) = timestamps.get(&labels.without(METRIC_NAME)) else { continue };
            let sample = |(step, value): (TimestampMs, f64)| {
                let ts = (timestamps.get(&step)? * 1000.0).round() as i64;
                times.contains(ts).then_some(Sample { ts, value })
            };
            stored.insert(labels.hash64(), values.into_iter().filter_map(sample).collect());
        }
    }
    Ok(stored)
}

async fn maxima(
    cluster: &Destination,
    selectors: BTreeSet<LabelSet>,
    span: BlockSpan,
    times: &Spans,
) -> Result<HashMap<u64, Vec<Sample>>, ClientError> {
    let step_ms = ((span.end_ms - span.start_ms) / PROBES_MAX / HOUR_MS + 1) * HOUR_MS;
    let first_ms = BlockSpan::aligned(span.start_ms, HOUR_MS).end_ms - 1;
    let range = TimeRange::new(first_ms, first_ms.max(span.end_ms - 1));
    let is_whole_hour =
        |end_ms: TimestampMs| Spans::from(BlockSpan::aligned(end_ms, HOUR_MS)).without(times).is_empty();

    let mut stored = HashMap::new();
    for selector in selectors {
        let name = selector.get_or_empty(METRIC_NAME);
        for (labels, values) in cluster.range(&format!("max_over_time({selector}[1h])"), range, step_ms, "auto").await?
        {
            let hours = values.into_iter().filter(|(ts, _)| is_whole_hour(*ts)).map(|(ts, value)| Sample { ts, value });
            stored.insert(labels.with(METRIC_NAME, name).hash64(), hours.collect());
        }
    }
    Ok(stored)
}
