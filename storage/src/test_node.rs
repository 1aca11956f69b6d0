//! A partition with an in-memory object store and pointer store, for tests that involve both the head and data files.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::ObjectStore;
use object_store::memory::InMemory;
use pharos_fs::Disk;
use pharos_memory::{MemoryBudget, MemoryKind};
use pharos_model::clock::ManualClock;
use pharos_model::histogram::packed::PackedHistogram;
use pharos_model::{FloatHistogram, LabelSet, Matcher, PartitionId, TenantId, TimeRange, TimestampMs};
use prometheus::Registry;

use crate::compact::{CompactError, Compactor, MergeRule};
use crate::copy_budget::CopyBudget;
use crate::datafile::{FILE_CACHE_BYTES_MAX, FileCache};
use crate::head::sealing::SealRule;
use crate::manifest::{Catalog, Manifest, MemoryPointers, PointerStore, WriterTerm};
use crate::metrics::StorageMetrics;
use crate::object::faults::{Faults, FaultyLog, FaultyPointers, FaultyStore};
use crate::object::{Bucket, ObjectMetrics};
use crate::partition::{Partition, PartitionOptions};
use crate::read::{ReadError, SampleColumns, SampleSlices, SelectRequest};
use crate::record::{AppendLimits, AppendRecordBuilder, AppendResponse, StartTimestampMode};
use crate::retention::Keep;
use crate::seal::{HeadLog, HeadLogError, LateFlusher, OnDamage, SealError, Sealer};
use crate::select::{LookupLimits, PartitionReader};
use crate::test_histograms::packed;

/// Series with their samples as bits.
pub(crate) type Dump = BTreeMap<LabelSet, Vec<(i64, u64)>>;

pub(crate) const PARTITION: PartitionId = PartitionId(7);
/// The block width in tests.
pub(crate) const BLOCK_MS: i64 = 100_000;
pub(crate) const GRACE_MS: i64 = 1_000_000;

/// A test node: the state that survives a crash, and the in-memory state of the process.
#[derive(Debug)]
pub(crate) struct TestNode {
    pub dir: tempfile::TempDir,
    objects: Arc<InMemory>,
    pub partition: Arc<Partition>,
    pub pointers: Arc<MemoryPointers>,
    pub faults: Faults,
    pub metrics: StorageMetrics,
    pub bucket: Bucket,
    pub catalog: Arc<Catalog>,
    pub cache: Arc<FileCache>,
    pub retention: Keep,
    pub damage: OnDamage,
    /// The clock of the compactor.
    pub clock: Arc<ManualClock>,
    pub resolutions_ms: Vec<i64>,
}

/// A float or histogram sample with its start timestamp.
#[derive(Debug)]
pub(crate) struct Started {
    pub ts: TimestampMs,
    pub value: f64,
    pub histogram: Option<PackedHistogram>,
    pub start: TimestampMs,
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

pub(crate) fn tenant() -> TenantId {
    TenantId::anonymous()
}

pub(crate) fn owner(term: u64) -> WriterTerm {
    WriterTerm { node: 1, term }
}

pub(crate) fn rule() -> SealRule {
    SealRule {
        block_ms: BLOCK_MS,
        in_order_slack_ms: 10_000,
        grace_ms: 1_000,
        idle_grace_ms: 0,
        idle: true,
        tenant_newest_ms: None,
        settled_ms: TimestampMs::MAX,
    }
}

pub(crate) fn memory_bucket(store: Arc<dyn ObjectStore>) -> Bucket {
    Bucket::new(store, "some/prefix", ObjectMetrics::register(&Registry::new()).unwrap())
}

fn open_partition(dir: &std::path::Path, options: PartitionOptions) -> Arc<Partition> {
    let metrics = crate::partition::Metrics::register(&Registry::new()).unwrap();
    Arc::new(Partition::open(dir, Arc::new(Disk), options, &metrics).unwrap().partition)
}

impl TestNode {
    pub(crate) fn new() -> Self {
        Self::over(Arc::default(), Arc::default())
    }

    /// Returns a node on which no two series fit into the index of one data file.
    pub(crate) fn with_one_series_per_file() -> Self {
        let mut node = Self::new();
        let options = PartitionOptions { file_index_bytes_max: 1, ..PartitionOptions::default() };
        node.partition = open_partition(node.dir.path(), options);
        node
    }

    /// Returns another, empty replica of the partition. It shares the object store and pointers but has its own faults.
    pub(crate) fn peer(&self) -> Self {
        Self::over(self.objects.clone(), self.pointers.clone())
    }

    /// Returns a node of a new cluster, which has only the object store of this one.
    pub(crate) fn successor(&self) -> Self {
        Self::over(self.objects.clone(), Arc::default())
    }

    fn over(objects: Arc<InMemory>, pointers: Arc<MemoryPointers>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let partition = open_partition(dir.path(), PartitionOptions::default());
        let faults = Faults::default();
        let metrics = StorageMetrics::register(&Registry::new()).unwrap();
        let faulty = FaultyStore { inner: objects.clone(), faults: faults.clone() };
        let bucket = memory_bucket(Arc::new(faulty));
        let mut node = Self {
            dir,
            objects,
            partition,
            catalog: Arc::new(Catalog::new(PARTITION, bucket.clone(), pointers.clone(), GRACE_MS)),
            cache: Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, metrics.clone())),
            pointers,
            faults,
            metrics,
            bucket,
            retention: Keep::default(),
            damage: OnDamage::default(),
            clock: Arc::default(),
            resolutions_ms: Vec::new(),
        };
        node.restart();
        node
    }

    /// Simulates a restart: resets the in-memory state other than the partition, and clears all faults.
    pub(crate) fn restart(&mut self) {
        self.faults.clear();
        let pointers: Arc<dyn PointerStore> =
            Arc::new(FaultyPointers { inner: self.pointers.clone(), faults: self.faults.clone() });
        self.catalog = Arc::new(Catalog::new(PARTITION, self.bucket.clone(), pointers, GRACE_MS));
        self.cache = Arc::new(FileCache::new(FILE_CACHE_BYTES_MAX, self.metrics.clone()));
    }

    /// Replaces a manifest that the store lacks, as a node does whose operator accepts the loss.
    pub(crate) async fn accept_loss(&self) {
        let pointer = self.pointers.get(&tenant(), &[PARTITION]).await.unwrap().remove(0).unwrap();
        assert!(!pointer.is_stored(&self.bucket).await.unwrap());
        let missing = self.catalog.examine_missing(tenant(), pointer).await.unwrap();
        self.catalog.begin_change(&tenant()).await.replace_missing(missing, 1, GRACE_MS).await.unwrap();
    }

    /// Writes a checkpoint of the partition and opens it again. Call [`Self::restart`] afterwards.
    pub(crate) fn reopen_partition(&mut self) {
        self.partition.checkpoint(&[]).unwrap();
        self.partition = open_partition(self.dir.path(), PartitionOptions::default());
    }

    /// Overwrites the older half of the first chunk file with zeros.
    pub(crate) fn damage_chunks(&self) {
        self.partition.flush().unwrap();
        let path = self.dir.path().join("chunks-00000001/00000001.chunks");
        let mut bytes = std::fs::read(&path).unwrap();
        let half = bytes.len() / 2;
        bytes[..half].fill(0);
        std::fs::write(&path, bytes).unwrap();
    }

    pub(crate) fn log(&self) -> Arc<dyn HeadLog> {
        Arc::new(FaultyLog { inner: Arc::new(DirectLog(self.partition.clone())), faults: self.faults.clone() })
    }

    pub(crate) fn sealer(&self) -> Sealer {
        Sealer {
            partition: self.partition.clone(),
            catalog: self.catalog.clone(),
            cache: self.cache.clone(),
            log: self.log(),
            metrics: self.metrics.clone(),
            rule: rule(),
            retention: self.retention,
            damage: self.damage,
        }
    }

    pub(crate) fn flusher(&self, block_ms: i64) -> LateFlusher {
        let partition = self.partition.clone();
        let catalog = self.catalog.clone();
        let metrics = self.metrics.clone();
        LateFlusher { partition, catalog, log: self.log(), metrics, block_ms, damage: self.damage }
    }

    /// Flushes the oldest late head, whether or not it is due. Returns whether there was one.
    pub(crate) async fn flush_late(&self, block_ms: i64, owner: WriterTerm) -> Result<bool, SealError> {
        let Some((tenant, generation)) = self.partition.due_late_heads(0, 0).pop() else { return Ok(false) };
        let flusher = self.flusher(block_ms);
        flusher.run(&tenant, generation, owner, pharos_model::Clock::now_ms(&*self.clock)).await.map(|_| true)
    }

    pub(crate) fn compactor(&self) -> Compactor {
        Compactor {
            catalog: self.catalog.clone(),
            cache: self.cache.clone(),
            metrics: self.metrics.clone(),
            clock: self.clock.clone(),
            rule: MergeRule::for_blocks(BLOCK_MS),
            memory: CopyBudget::default(),
            resolutions_ms: self.resolutions_ms.clone(),
            retention: None,
        }
    }

    /// Runs all pending compactions and returns their number.
    pub(crate) async fn compact(&self, owner: WriterTerm) -> Result<usize, CompactError> {
        let closed_until_ms = self.partition.extent(&tenant()).map_or(TimestampMs::MIN, |head| head.dropped_until_ms);
        let compactor = self.compactor();
        let mut made = 0;
        while compactor.run(&tenant(), owner, closed_until_ms).await?.is_some() {
            made += 1;
        }
        Ok(made)
    }

    pub(crate) fn reader(&self) -> PartitionReader {
        PartitionReader::new(self.partition.clone(), self.catalog.clone(), self.cache.clone())
    }

    /// Appends a sample and asserts that it is accepted.
    pub(crate) fn append(&self, labels: &LabelSet, ts: TimestampMs, value: f64) {
        self.append_one(|builder| builder.push_fresh(labels, ts, value));
    }

    /// Appends a histogram, like [`Self::append`].
    pub(crate) fn append_histogram(&self, labels: &LabelSet, ts: TimestampMs, histogram: &FloatHistogram) {
        self.append_one(|builder| builder.push_fresh_histogram(labels, ts, &packed(histogram)));
    }

    /// Appends a sample with its start timestamp. The sample may be rejected.
    pub(crate) fn append_started(&self, labels: &LabelSet, rule: StartTimestampMode, sample: Started) {
        self.apply_one(|builder| {
            match &sample.histogram {
                Some(histogram) => builder.push_fresh_histogram(labels, sample.ts, histogram),
                None => builder.push_fresh(labels, sample.ts, sample.value),
            }
            builder.start_fresh(sample.start);
            builder.use_start_timestamps(rule);
        });
    }

    fn append_one(&self, push: impl FnOnce(&mut AppendRecordBuilder)) {
        let response = self.apply_one(push);
        assert!(response.rejected.is_empty(), "{response:?}");
    }

    fn apply_one(&self, push: impl FnOnce(&mut AppendRecordBuilder)) -> AppendResponse {
        let limits = AppendLimits { out_of_order_window_ms: 10_000, max_timestamp_ms: i64::MAX, series_max: 10_000 };
        let mut builder = AppendRecordBuilder::new(tenant(), limits);
        push(&mut builder);
        AppendResponse::decode(&self.partition.apply(&builder.finish())).unwrap()
    }

    pub(crate) async fn manifest(&self) -> Arc<Manifest> {
        self.catalog.current(&tenant()).await.unwrap()
    }

    /// Returns everything that a query over all time reads. Panics if a series appears twice.
    pub(crate) async fn dump(&self) -> Dump {
        self.dump_matching(Vec::new(), TimeRange::ALL).await.unwrap()
    }

    pub(crate) async fn dump_matching(&self, matchers: Vec<Matcher>, range: TimeRange) -> Result<Dump, ReadError> {
        let mut selection = self.reader().select(&request(matchers, range)).await?;
        let mut dump = Dump::new();
        let mut samples = SampleColumns::default();
        while let Some(batch) = selection.next_batch().await? {
            for i in 0..batch.len() {
                let labels = LabelSet::from_canonical(batch.label_bytes(i)).unwrap();
                let SampleSlices { ts, values, .. } = batch.samples(i, &mut samples)?;
                if ts.is_empty() {
                    continue;
                }
                assert!(ts.is_sorted_by(|a, b| a < b), "{labels} is out of order");
                let bits = ts.iter().copied().zip(values.iter().map(|value| value.to_bits())).collect();
                assert_eq!(dump.insert(labels.clone(), bits), None, "{labels} comes twice");
            }
        }
        Ok(dump)
    }
}

pub(crate) fn request(matchers: Vec<Matcher>, range: TimeRange) -> SelectRequest {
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

/// Returns the limits of a lookup that may use any amount of memory.
pub(crate) fn up_to(results_max: usize) -> LookupLimits {
    LookupLimits { results_max, memory: Arc::new(MemoryBudget::unlimited().account(MemoryKind::Metadata)) }
}

pub(crate) fn labels(pairs: &[(&str, &str)]) -> LabelSet {
    LabelSet::from_pairs(pairs.iter().copied())
}
