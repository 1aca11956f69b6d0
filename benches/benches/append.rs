//! Benchmarks the steady-state write path of a sample. `encode` builds one append record for a partition, as the router
//! does. `apply` applies a committed record to the head, which decodes, validates and compresses the samples and writes
//! full chunks.
//!
//! A record has one sample per series. A partition with 2,000 series fits in the CPU caches, and one with 100,000 does
//! not. Old samples are periodically dropped from the head, as sealing would do. Throughput is counted in samples.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use criterion::measurement::WallTime;
use criterion::{BatchSize, BenchmarkGroup, Criterion, Throughput};
use pharos_benches::versus::data::{Fleet, SERIES_PER_HOST, labels};
use pharos_fs::Disk;
use pharos_model::{LabelSet, TenantId, TimestampMs};
use pharos_storage::partition::{Metrics, Partition, PartitionOptions};
use pharos_storage::record::without_proof::drop_covered;
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, AppendResponse, SeriesRef};

const START_MS: TimestampMs = 1_700_000_000_000;
const INTERVAL_MS: i64 = 15_000;
const LIMITS: AppendLimits =
    AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
/// The number of series in one record, small enough that a record never reaches its size limit.
const SERIES_PER_RECORD: usize = 2000;
/// The number of rounds after which the head drops all samples except those of the newest round.
const DROP_EVERY: usize = 480;

fn main() {
    let mut criterion = Criterion::default().configure_from_args();
    let mut group = criterion.benchmark_group("append");
    group.throughput(Throughput::Elements(SERIES_PER_RECORD as u64));
    for series in [2_000, 100_000] {
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder for the partition");
        let mut writer = Writer::open(dir.path(), series);
        encode(&mut group, &writer);
        apply(&mut group, &mut writer);
    }
    group.finish();
    criterion.final_summary();
}

fn encode(group: &mut BenchmarkGroup<'_, WallTime>, writer: &Writer) {
    let values: Vec<f64> = (0..SERIES_PER_RECORD).map(|series| writer.fleet.value(series, 1)).collect();
    group.bench_function(format!("encode/{}_series", writer.refs.len()), |bencher| {
        bencher.iter(|| writer.record(0, START_MS, &values));
    });
}

fn apply(group: &mut BenchmarkGroup<'_, WallTime>, writer: &mut Writer) {
    group.bench_function(format!("apply/{}_series", writer.refs.len()), |bencher| {
        let partition = Arc::clone(&writer.partition);
        bencher.iter_batched(
            || writer.next_record(),
            |record| assert_eq!(partition.apply(&record), b"", "every sample is taken"),
            BatchSize::PerIteration,
        );
    });
}

/// A producer of append records that carry rounds of samples for known series.
struct Writer {
    partition: Arc<Partition>,
    fleet: Fleet,
    refs: Vec<SeriesRef>,
    round: usize,
    next_series: usize,
}

impl Writer {
    /// Creates the series, as a first scrape does.
    fn open(dir: &Path, series: usize) -> Self {
        let metrics = Metrics::register(&prometheus::Registry::new()).expect("a registry of its own");
        let opened = Partition::open(dir, Arc::new(Disk), PartitionOptions::default(), &metrics);
        let partition = Arc::new(opened.expect("an empty folder").partition);
        let mut refs = Vec::with_capacity(series);
        for first in (0..series).step_by(SERIES_PER_RECORD) {
            let mut record = AppendRecordBuilder::new(TenantId::anonymous(), LIMITS);
            for i in first..first + SERIES_PER_RECORD {
                let labels = labels(i / SERIES_PER_HOST, i % SERIES_PER_HOST);
                record.push_fresh(&LabelSet::from_pairs(labels), START_MS, 0.0);
            }
            let result = partition.apply(&record.finish());
            let result = AppendResponse::decode(&Bytes::from(result)).expect("an answer to an append");
            refs.extend(result.fresh.into_iter().map(|series| series.expect("there is no limit")));
        }
        Self { partition, fleet: Fleet::new(series), refs, round: 1, next_series: 0 }
    }

    fn record(&self, first: usize, ts: TimestampMs, values: &[f64]) -> Bytes {
        let mut record = AppendRecordBuilder::new(TenantId::anonymous(), LIMITS);
        for (series, value) in self.refs[first..].iter().zip(values) {
            record.push_known(*series, ts, *value);
        }
        record.finish()
    }

    fn next_record(&mut self) -> Bytes {
        let ts = START_MS + self.round as i64 * INTERVAL_MS;
        let first = self.next_series;
        let round = self.round;
        if first == 0 && round.is_multiple_of(DROP_EVERY) {
            self.partition.apply(&drop_covered(&TenantId::anonymous(), ts - INTERVAL_MS));
        }
        let values: Vec<f64> = (first..first + SERIES_PER_RECORD).map(|i| self.fleet.value(i, round)).collect();
        self.next_series = (first + SERIES_PER_RECORD) % self.refs.len();
        self.round += usize::from(self.next_series == 0);
        self.record(first, ts, &values)
    }
}
