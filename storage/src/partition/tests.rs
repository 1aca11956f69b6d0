//! Tests of the partition against a simple model, and of its files under disk failures.

mod copies;
mod deltas;
mod disk;
mod future;
mod memory;
mod model;
mod reading;
mod relocation;
mod replacing;
mod start_timestamps;

use std::path::Path;
use std::sync::Arc;

use pharos_append::RejectReason;
use pharos_fs::Disk;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{LabelSet, Matcher, TenantId, TimeRange};
use prometheus::Registry;

use super::*;
use crate::head::SeriesExemplars;
use crate::read::{CancelCheck, SampleColumns, SampleSlices, SelectRequest};
use crate::record::{AppendLimits, AppendRecordBuilder, AppendResponse, SeriesRef};
use crate::test_histograms::{counter, packed};

pub(crate) use relocation::corrupt;

const HOUR_MS: i64 = 3_600_000;

fn limits(out_of_order_window_ms: i64) -> AppendLimits {
    AppendLimits { out_of_order_window_ms, max_timestamp_ms: 1_000 * HOUR_MS, series_max: 1_000 }
}

fn metrics() -> Metrics {
    Metrics::register(&Registry::new()).unwrap()
}

fn tenant() -> TenantId {
    TenantId::anonymous()
}

fn labels(i: usize) -> LabelSet {
    LabelSet::from_pairs([("__name__", format!("m{}", i % 3)), ("job", "test".to_owned()), ("i", i.to_string())])
}

impl Partition {
    /// Exports a Raft snapshot as one buffer.
    fn export_checkpoint(&self) -> Vec<u8> {
        let export = self.export();
        (0..).map_while(|number| export.piece(number)).flatten().collect()
    }

    /// Installs a Raft snapshot from one buffer.
    fn install_checkpoint(&self, exported: &[u8], raft_state: &[u8]) -> Result<(), CheckpointError> {
        let mut import = self.import().map_err(CheckpointError::Install)?;
        import.write(exported).and_then(|()| import.finish()).map_err(CheckpointError::Install)?;
        self.install(import, raft_state)
    }
}

/// Returns options with small segments, so that a few hundred samples fill several.
fn small() -> PartitionOptions {
    PartitionOptions { segment_bytes_max: 2_000, unwritten_bytes_max: 4_000, ..PartitionOptions::default() }
}

fn open_with(dir: &Path, files: Arc<dyn FileSystem>) -> OpenedPartition {
    Partition::open(dir, files, small(), &metrics()).unwrap()
}

fn open(dir: &Path) -> OpenedPartition {
    open_with(dir, Arc::new(Disk))
}

/// Appends samples with their labels. The response must refer only to these samples.
fn append(partition: &Partition, window_ms: i64, samples: &[(usize, i64, f64)]) -> AppendResponse {
    let mut builder = AppendRecordBuilder::new(tenant(), limits(window_ms));
    for &(series, ts, value) in samples {
        builder.push_fresh(&labels(series), ts, value);
    }
    AppendResponse::decode(&partition.apply(&builder.finish())).unwrap()
}

/// Appends `count` samples to one series, 15 s apart.
fn append_run(partition: &Partition, series: usize, from_ts: i64, count: i64) {
    let samples: Vec<_> = (0..count).map(|i| (series, from_ts + i * 15_000, i as f64 * 1.1)).collect();
    let response = append(partition, HOUR_MS, &samples);
    assert!(response.rejected.is_empty(), "{response:?}");
}

fn request(matchers: Vec<Matcher>, range: TimeRange) -> SelectRequest {
    SelectRequest {
        tenant: tenant(),
        matchers,
        range,
        newest_only: false,
        totals_only: false,
        start_timestamps: true,
        downsampling: None,
    }
}

/// A tag that marks a histogram among the bits of floats.
const HISTOGRAM_TAG: u64 = 0x7ff7_4849 << 32;

/// Returns the bits that represent a histogram with `in_bucket` observations in one bucket.
fn histogram_bits(in_bucket: u32) -> u64 {
    HISTOGRAM_TAG | u64::from(in_bucket)
}

fn histogram_of(bits: u64) -> Option<PackedHistogram> {
    (bits >> 32 == HISTOGRAM_TAG >> 32).then(|| packed(&counter(bits as u32)))
}

/// Returns the floats and histograms of one series as bits.
fn bits_of(samples: &SampleColumns) -> Vec<(i64, u64)> {
    let floats = samples.ts.iter().copied().zip(samples.values.iter().map(|value| value.to_bits()));
    let histograms = samples.histogram_ts.iter().zip(&samples.histograms).map(|(ts, histogram)| {
        let in_bucket = histogram.positive_buckets[0] as u32;
        assert!(histogram.has_same_data(&counter(in_bucket)), "{histogram}");
        (*ts, histogram_bits(in_bucket))
    });
    let mut bits: Vec<_> = floats.chain(histograms).collect();
    bits.sort_unstable();
    bits
}

/// Returns all samples of every series as bits, ordered by labels.
fn dump(partition: &Partition) -> Vec<(LabelSet, Vec<(i64, u64)>)> {
    let mut selection = partition.select(&request(Vec::new(), TimeRange::ALL));
    selection.sort_by_labels();
    let mut samples = SampleColumns::default();
    (0..selection.len())
        .map(|i| {
            selection.read(i, TimeRange::ALL, &mut samples).unwrap();
            (selection.labels(i), bits_of(&samples))
        })
        .collect()
}

/// Returns the start timestamp of every sample of every series, or 0 where it is unknown.
fn dump_start_timestamps(partition: &Partition) -> Vec<(LabelSet, Vec<(i64, i64)>)> {
    let mut selection = partition.select(&request(Vec::new(), TimeRange::ALL));
    selection.sort_by_labels();
    let mut samples = SampleColumns::default();
    (0..selection.len())
        .map(|i| {
            selection.read(i, TimeRange::ALL, &mut samples).unwrap();
            (selection.labels(i), start_timestamps_of(samples.slices()))
        })
        .collect()
}

fn start_timestamps_of(samples: SampleSlices<'_>) -> Vec<(i64, i64)> {
    let of = |ts: &[i64], start_timestamps: &[i64]| -> Vec<_> {
        assert!(
            start_timestamps.is_empty() || start_timestamps.len() == ts.len(),
            "a start for each sample or for none"
        );
        ts.iter().enumerate().map(|(i, ts)| (*ts, start_timestamps.get(i).copied().unwrap_or(0))).collect()
    };
    let histograms = of(samples.histogram_ts, samples.histogram_start_ts);
    let mut all: Vec<_> = of(samples.ts, samples.start_ts).into_iter().chain(histograms).collect();
    all.sort_unstable();
    all
}

#[test]
fn samples_behind_a_watermark_are_named_once_they_are_taken() {
    let dir = tempfile::tempdir().unwrap();
    let partition = Partition::open(dir.path(), Arc::new(Disk), small(), &metrics()).unwrap().partition;
    let append = |samples: &[(usize, i64)]| {
        let mut record = AppendRecordBuilder::new(tenant(), limits(HOUR_MS));
        samples.iter().for_each(|(i, ts)| record.push_fresh(&labels(*i), *ts, 1.0));
        record.finish()
    };
    let take = |samples: &[(usize, i64)]| partition.apply_above(&append(samples), |_| 100).1;
    let named = |samples: &[(usize, i64)]| {
        let samples = samples.iter().map(|(i, ts)| (labels(*i).as_bytes().to_vec(), *ts)).collect();
        Some(BehindWatermark { tenant: tenant(), samples, exemplars: Vec::new() })
    };
    assert_eq!(take(&[(0, 101), (1, 200)]), None);
    assert_eq!(take(&[(0, 50), (2, 100), (1, 300)]), named(&[(0, 50), (2, 100)]));
    assert_eq!(take(&[(0, 50), (2, 100)]), None, "they are there already");
    partition.apply(&append(&[(3, 7)]));
    assert_eq!(take(&[(0, 400)]), None, "only those of the record itself");
}
