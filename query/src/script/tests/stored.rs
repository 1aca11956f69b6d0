//! A source that stores a script's samples in real partitions, with older samples in data files and the rest in the
//! head.

use std::io;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_fs::Disk;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{LabelSet, PartitionId, TenantId, TimeRange, TimestampMs};
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use pharos_storage::head::SealRule;
use pharos_storage::manifest::{Catalog, MemoryPointers, WriterTerm};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition::{Metrics, Partition, PartitionOptions};
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, AppendResponse, StartTimestampMode};
use pharos_storage::retention::Keep;
use pharos_storage::seal::{HeadLog, HeadLogError, OnDamage, Sealer};
use pharos_storage::select::PartitionReader;
use prometheus::Registry;
use tempfile::TempDir;
use tokio::sync::Mutex;

use crate::memory_source::MemorySource;
use crate::source::{
    ChangesSince, Local, ReadError, Revision, SampleColumns, SelectRequest, Selection, SeriesSamples, SeriesSource,
    TrackedRange,
};

/// Most scripts have a sample every 30 or 60 s, so each block holds a few samples and the head holds the newest.
const RULE: SealRule = SealRule {
    block_ms: 240_000,
    out_of_order_window_ms: 0,
    in_order_slack_ms: 0,
    grace_ms: 90_000,
    idle_grace_ms: 0,
    idle: false,
    settled_ms: TimestampMs::MAX,
};

/// A store with the samples of a [`MemorySource`]. It is rebuilt whenever they change.
#[derive(Debug)]
pub(super) struct Stored {
    memory: MemorySource,
    made: Mutex<Option<BuiltStore>>,
}

#[derive(Debug)]
struct BuiltStore {
    of: Revision,
    source: Local,
    _dir: TempDir,
}

#[derive(Debug)]
struct DirectLog(Arc<Partition>);

#[async_trait]
impl HeadLog for DirectLog {
    async fn propose(&self, _: PartitionId, command: Bytes) -> Result<(), HeadLogError> {
        self.0.apply(&command);
        Ok(())
    }
}

impl Stored {
    pub(super) fn over(memory: MemorySource) -> Arc<dyn SeriesSource> {
        Arc::new(Self { memory, made: Mutex::default() })
    }

    async fn source(&self) -> Result<Local, ReadError> {
        let mut made = self.made.lock().await;
        let since = made.as_ref().map(|made| &made.of);
        let everything = TrackedRange {
            tenant: TenantId::anonymous(),
            partitions: (0..self.memory.partitions()).collect(),
            until_ms: TimestampMs::MAX,
        };
        let ChangesSince { revision, changed } = self.memory.track_changes(&everything, since).await?;
        if let Some(made) = made.as_ref().filter(|_| changed.is_empty()) {
            return Ok(made.source.clone());
        }
        let (dir, pointers) = (folder().expect("a folder"), Arc::default());
        let mut readers = Vec::new();
        for partition in 0..self.memory.partitions() {
            readers.push(self.reader(partition, &dir, &pointers).await?);
        }
        let source = Local::new(Arc::new(readers));
        *made = Some(BuiltStore { of: revision, source: source.clone(), _dir: dir });
        Ok(source)
    }

    async fn reader(
        &self,
        position: usize,
        dir: &TempDir,
        pointers: &Arc<MemoryPointers>,
    ) -> Result<PartitionReader, ReadError> {
        let registry = Registry::new();
        let dir = dir.path().join(position.to_string());
        let (head, objects) = (dir.join("head"), format!("file://{}", dir.join("objects").display()));
        let metrics = Metrics::register(&registry).expect("a registry of its own");
        let opened = Partition::open(&head, Arc::new(Disk), PartitionOptions::default(), &metrics);
        let partition = Arc::new(opened.expect("an empty folder").partition);
        let metrics = ObjectMetrics::register(&registry).expect("a registry of its own");
        let bucket = Bucket::open(&objects, [], Arc::new(Disk), metrics).expect("an empty folder");
        let metrics = StorageMetrics::register(&registry).expect("a registry of its own");
        let id = PartitionId(position as u16);
        let catalog = Arc::new(Catalog::new(id, bucket, Arc::clone(pointers) as _, 0));
        let cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone()).with_pages(1 << 20));
        self.fill(position, &partition).await?;
        let sealer = Sealer {
            partition: partition.clone(),
            catalog: catalog.clone(),
            cache: cache.clone(),
            log: Arc::new(DirectLog(partition.clone())),
            metrics,
            rule: RULE,
            retention: Keep::default(),
            damage: OnDamage::Fail,
        };
        sealer.run(&TenantId::anonymous(), WriterTerm { node: 1, term: 1 }, 0).await.expect("a disk that works");
        Ok(PartitionReader::new(partition, catalog, cache))
    }

    async fn fill(&self, position: usize, partition: &Partition) -> Result<(), ReadError> {
        let (tenant, matchers, range) = (TenantId::anonymous(), Vec::new(), TimeRange::ALL);
        let all = SelectRequest {
            tenant,
            matchers,
            range,
            newest_only: false,
            totals_only: false,
            start_timestamps: true,
            downsampling: None,
        };
        let mut selection = self.memory.select(&[position], &all).await?.remove(0);
        let limits =
            AppendLimits { out_of_order_window_ms: 0, max_timestamp_ms: TimestampMs::MAX, series_max: u32::MAX };
        let mut record = AppendRecordBuilder::new(TenantId::anonymous(), limits);
        record.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
        let mut scratch = SampleColumns::default();
        while let Some(batch) = selection.next_batch().await? {
            for i in 0..batch.len() {
                let labels = LabelSet::from_canonical(batch.label_bytes(i)).expect("labels of the source");
                push(&mut record, &labels, batch.samples(i, &mut scratch)?);
            }
        }
        let answer = AppendResponse::decode(&partition.apply(&record.finish())).expect("an answer to an append");
        assert_eq!((answer.rejected, answer.duplicates), (vec![], 0), "a script loads what a store takes");
        Ok(())
    }
}

/// Returns a temporary directory, in memory if possible, because these tests do not depend on durability.
fn folder() -> io::Result<TempDir> {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() }
}

/// Adds the floats and histograms of a series in time order.
fn push(record: &mut AppendRecordBuilder, labels: &LabelSet, samples: SeriesSamples<'_>) {
    let SeriesSamples { floats, float_start_ts, histograms, .. } = samples;
    let floats = floats.ts.iter().enumerate().map(|(at, ts)| (*ts, false, at));
    let mut all: Vec<_> = floats.chain(histograms.ts.iter().enumerate().map(|(at, ts)| (*ts, true, at))).collect();
    all.sort_unstable();
    for (ts, is_histogram, at) in all {
        let start = if is_histogram {
            let packed = PackedHistogram::try_from(&*histograms.list[at]).expect("a histogram that can be stored");
            record.push_fresh_histogram(labels, ts, &packed);
            histograms.start_ts.get(at)
        } else {
            record.push_fresh(labels, ts, samples.floats.values[at]);
            float_start_ts.get(at)
        };
        start.into_iter().for_each(|start| record.start_fresh(*start));
    }
}

#[async_trait]
impl SeriesSource for Stored {
    fn partitions(&self) -> usize {
        self.memory.partitions()
    }

    fn partition_of(&self, request: &SelectRequest) -> Option<usize> {
        self.memory.partition_of(request)
    }

    async fn select(
        &self,
        partitions: &[usize],
        request: &SelectRequest,
    ) -> Result<Vec<Box<dyn Selection>>, ReadError> {
        self.source().await?.select(partitions, request).await
    }

    async fn track_changes(&self, tracked: &TrackedRange, since: Option<&Revision>) -> Result<ChangesSince, ReadError> {
        self.memory.track_changes(tracked, since).await
    }
}
