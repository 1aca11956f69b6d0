//! Real partitions that hold the samples of a [`MemorySource`], routed by a schedule of eras. Older samples are in data
//! files and the rest are in the heads. The differential tests include this file too.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use fastrand::Rng;
use pharos_fs::Disk;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{
    Era, LabelSet, PartitionId, Schedule, SeriesFilter, SpreadTarget, StringList, TenantId, TimeRange, TimestampMs,
};
use pharos_storage::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use pharos_storage::head::SealRule;
use pharos_storage::manifest::{Catalog, MemoryPointers, WriterTerm};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition::{Metrics, Partition, PartitionOptions};
use pharos_storage::record::{AppendLimits, AppendRecordBuilder, AppendResponse, StartTimestampMode};
use pharos_storage::retention::Keep;
use pharos_storage::seal::{HeadLog, HeadLogError, OnDamage, Sealer};
use pharos_storage::select::{HeadCopy, LookupLimits, PartitionReader};
use prometheus::Registry;
use tempfile::TempDir;

use crate::memory_source::MemorySource;
use crate::source::{
    AllPartitions, Local, Projection, ReadError, Readers, SampleColumns, SelectRequest, SeriesSamples, SeriesSource,
    UnitSet,
};

/// Most scripts have a sample every 30 or 60 s, so each block holds a few samples and the head holds the newest.
const RULE: SealRule = SealRule {
    block_ms: 240_000,
    in_order_slack_ms: 0,
    grace_ms: 90_000,
    idle_grace_ms: 0,
    idle: false,
    tenant_newest_ms: None,
    settled_ms: TimestampMs::MAX,
};
const IN_ORDER: AppendLimits = AppendLimits { out_of_order_window_ms: 0, ..AppendLimits::NONE };
pub(crate) const WRITER: WriterTerm = WriterTerm { node: 1, term: 1 };

#[derive(Debug)]
pub(crate) struct Stores {
    schedule: Schedule,
    pub readers: Vec<PartitionReader>,
    pub cache: Arc<FileCache>,
    pub metrics: StorageMetrics,
    pub head_copies: AtomicUsize,
    pub fails_lookups: AtomicBool,
    _dir: TempDir,
}

/// The view of a node that has no replicas, and so copies every head.
#[derive(Debug)]
struct WithoutReplicas(Arc<Stores>);

#[derive(Debug)]
pub(crate) struct DirectLog(pub Arc<Partition>);

#[async_trait]
impl HeadLog for DirectLog {
    async fn propose(&self, _: PartitionId, command: Bytes) -> Result<(), HeadLogError> {
        self.0.apply(&command);
        Ok(())
    }
}

/// Returns up to five eras in the first 40 minutes. Each may add partitions, and spreads some targets of `jobs`.
pub(crate) fn random_schedule(rng: &mut Rng, jobs: &[&str]) -> Schedule {
    let founding = rng.u16(1..4);
    let mut blocks = rng.choose_multiple(1..10, rng.clone().usize(1..5));
    let mut partitions = founding;
    blocks.sort_unstable();
    let era = |block: i64| {
        partitions = if rng.bool() && partitions < 5 { partitions * 2 } else { partitions + rng.u16(..3) };
        let target = |job: &&str| {
            let instance = [None, Some("0"), Some("1")][rng.usize(..3)].map(str::to_owned);
            rng.bool().then(|| SpreadTarget { job: (*job).to_owned(), instance })
        };
        let targets: Arc<[_]> = jobs.iter().filter_map(target).collect();
        let spread = (!targets.is_empty()).then(|| (TenantId::anonymous().to_string(), targets));
        Era { from_ms: block * RULE.block_ms, partitions, spread: spread.into_iter().collect() }
    };
    Schedule::new(founding, blocks.into_iter().map(era).collect())
}

impl Stores {
    pub(crate) async fn of(memory: &MemorySource, schedule: Schedule) -> Result<Arc<Self>, ReadError> {
        Self::with_blocks(memory, schedule, RULE.block_ms).await
    }

    pub(crate) async fn with_blocks(
        memory: &MemorySource,
        schedule: Schedule,
        block_ms: i64,
    ) -> Result<Arc<Self>, ReadError> {
        let dir = folder().expect("a folder");
        let registry = Registry::new();
        let pointers = Arc::new(MemoryPointers::default());
        let objects = format!("file://{}", dir.path().join("objects").display());
        let object_metrics = ObjectMetrics::register(&registry).expect("a new registry");
        let bucket = Bucket::open(&objects, [], Arc::new(Disk), object_metrics).expect("an empty folder");
        let head_metrics = Metrics::register(&registry).expect("a new registry");
        let metrics = StorageMetrics::register(&registry).expect("a new registry");
        let cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone()).with_pages(1 << 20));
        let open = |id: PartitionId| {
            let head = dir.path().join(id.to_string());
            let opened = Partition::open(&head, Arc::new(Disk), PartitionOptions::default(), &head_metrics);
            let catalog = Arc::new(Catalog::new(id, bucket.clone(), Arc::clone(&pointers) as _, 0));
            PartitionReader::new(Arc::new(opened.expect("an empty folder").partition), catalog, cache.clone())
        };
        let readers = (0..schedule.partitions()).map(PartitionId).map(open).collect();
        let stores = Self {
            schedule,
            readers,
            cache,
            metrics,
            head_copies: AtomicUsize::new(0),
            fails_lookups: AtomicBool::new(false),
            _dir: dir,
        };
        stores.append(memory, IN_ORDER).await?;
        for reader in &stores.readers {
            let sealer = Sealer {
                partition: reader.partition().clone(),
                catalog: reader.catalog().clone(),
                cache: stores.cache.clone(),
                log: Arc::new(DirectLog(reader.partition().clone())),
                metrics: stores.metrics.clone(),
                rule: SealRule { block_ms, ..RULE },
                retention: Keep::default(),
                damage: OnDamage::Fail,
            };
            sealer.run(&TenantId::anonymous(), WRITER, 0).await.expect("a disk that works");
        }
        Ok(Arc::new(stores))
    }

    pub(crate) async fn append(&self, memory: &MemorySource, limits: AppendLimits) -> Result<(), ReadError> {
        for (id, record) in route(memory, &self.schedule, limits).await? {
            let response = self.readers[usize::from(id.0)].partition().apply(&record.finish());
            let response = AppendResponse::decode(&response).expect("a response");
            assert_eq!((response.rejected, response.duplicates), (vec![], 0), "the store accepts all samples");
        }
        Ok(())
    }

    /// Returns the source of a node that has a replica of every partition, or of none.
    pub(crate) fn source(self: &Arc<Self>, has_replicas: bool) -> Local {
        let all: Arc<dyn AllPartitions> =
            if has_replicas { self.clone() } else { Arc::new(WithoutReplicas(self.clone())) };
        Local::new(self.clone()).with_all_partitions(all)
    }
}

/// Returns the append for each partition that gets samples.
async fn route(
    memory: &MemorySource,
    schedule: &Schedule,
    limits: AppendLimits,
) -> Result<BTreeMap<PartitionId, AppendRecordBuilder>, ReadError> {
    let tenant = TenantId::anonymous();
    let new_record = || {
        let mut record = AppendRecordBuilder::new(tenant.clone(), limits);
        record.use_version_7_rules(true);
        record.use_start_timestamps(StartTimestampMode { stored: true, zero_samples: false });
        record
    };
    let all = SelectRequest {
        tenant: tenant.clone(),
        matchers: Vec::new(),
        range: TimeRange::ALL,
        newest_only: false,
        totals_only: false,
        start_timestamps: true,
        downsampling: None,
    };
    let layouts = schedule.clone().of_wide_tenant(&tenant);
    let units = Vec::from_iter(UnitSet::all(0, memory.partitions()));
    let mut records = BTreeMap::new();
    let mut scratch = SampleColumns::default();
    for mut selection in memory.select(&units, &all, Projection::ALL).await? {
        while let Some(batch) = selection.next_batch().await? {
            for i in 0..batch.len() {
                let labels = LabelSet::from_canonical(batch.label_bytes(i)).expect("labels of the source");
                let samples = batch.samples(i, &mut scratch)?;
                for (ts, is_histogram, at) in in_time_order(&samples) {
                    let record = records.entry(layouts.at(ts).of_series(&tenant, &labels)).or_insert_with(new_record);
                    push(record, &labels, &samples, is_histogram, at);
                }
            }
        }
    }
    Ok(records)
}

/// Returns a temporary directory, in memory if possible, because these tests do not depend on durability.
fn folder() -> io::Result<TempDir> {
    let memory = Path::new("/dev/shm");
    if memory.is_dir() { TempDir::new_in(memory) } else { TempDir::new() }
}

/// Returns the timestamp of each sample, whether it is a histogram, and its index.
fn in_time_order(samples: &SeriesSamples<'_>) -> Vec<(TimestampMs, bool, usize)> {
    let floats = samples.floats.ts.iter().enumerate().map(|(at, ts)| (*ts, false, at));
    let mut all: Vec<_> =
        floats.chain(samples.histograms.ts.iter().enumerate().map(|(at, ts)| (*ts, true, at))).collect();
    all.sort_unstable();
    all
}

fn push(
    record: &mut AppendRecordBuilder,
    labels: &LabelSet,
    samples: &SeriesSamples<'_>,
    is_histogram: bool,
    at: usize,
) {
    let SeriesSamples { floats, float_start_ts, histograms, .. } = samples;
    let start = if is_histogram {
        let packed = PackedHistogram::try_from(&*histograms.list[at]).expect("a histogram that can be stored");
        record.push_fresh_histogram(labels, histograms.ts[at], &packed);
        histograms.start_ts.get(at)
    } else {
        record.push_fresh(labels, floats.ts[at], floats.values[at]);
        float_start_ts.get(at)
    };
    start.into_iter().for_each(|start| record.start_fresh(*start));
}

#[async_trait]
impl Readers for Stores {
    fn schedule(&self) -> Schedule {
        self.schedule.clone()
    }

    async fn readers(&self, partitions: &[PartitionId]) -> Result<Vec<PartitionReader>, ReadError> {
        self.readers.readers(partitions).await
    }
}

#[async_trait]
impl AllPartitions for Stores {
    fn reads_in_place(&self, _: PartitionId) -> bool {
        true
    }

    async fn copy_head(
        &self,
        partition: PartitionId,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
    ) -> Result<HeadCopy, ReadError> {
        self.head_copies.fetch_add(1, Ordering::Relaxed);
        self.readers[usize::from(partition.0)].copy_head(request, filter).await
    }

    async fn label_values(&self, name: &str, request: &SelectRequest) -> Option<StringList> {
        let memory = Arc::new(MemoryBudget::unlimited().account(MemoryKind::Metadata));
        let limits = LookupLimits { results_max: usize::MAX, memory };
        let lists = PartitionReader::label_values(self.readers.clone(), name, request, &limits).await;
        let values = StringList::merge(&lists.expect("a store that works"), usize::MAX);
        (!self.fails_lookups.load(Ordering::Relaxed)).then_some(values)
    }

    fn catalog(&self, partition: PartitionId) -> Arc<Catalog> {
        Arc::clone(self.readers[usize::from(partition.0)].catalog())
    }

    fn file_cache(&self) -> Arc<FileCache> {
        Arc::clone(&self.cache)
    }
}

#[async_trait]
impl AllPartitions for WithoutReplicas {
    fn reads_in_place(&self, _: PartitionId) -> bool {
        false
    }

    async fn copy_head(
        &self,
        partition: PartitionId,
        request: &SelectRequest,
        filter: Option<&SeriesFilter>,
    ) -> Result<HeadCopy, ReadError> {
        self.0.copy_head(partition, request, filter).await
    }

    async fn label_values(&self, name: &str, request: &SelectRequest) -> Option<StringList> {
        self.0.label_values(name, request).await
    }

    fn catalog(&self, partition: PartitionId) -> Arc<Catalog> {
        self.0.catalog(partition)
    }

    fn file_cache(&self) -> Arc<FileCache> {
        self.0.file_cache()
    }
}
