//! Checks that the store discards only what it has copied.
//!
//! The queries after each step show a wrong discard from a head. They miss one from the store for as long as a head still
//! has the samples. After each step, the store is therefore read by itself. It
//! must have every sample that it ever had, unless a user or the retention has removed it. Raw files that expire are
//! left to [`super::long_term`].

use std::collections::BTreeMap;
use std::error::Error;
use std::future::ready;
use std::path::Path;
use std::sync::Arc;

use futures::TryStreamExt;
use object_store::ObjectStore;
use pharos_fs::sim::Sim;
use pharos_model::{LabelSet, Matcher, PartitionId, RecordKind, TimeRange};
use pharos_storage::datafile::FileCache;
use pharos_storage::manifest::{Catalog, MemoryPointers};
use pharos_storage::metrics::StorageMetrics;
use pharos_storage::object::{Bucket, ObjectMetrics};
use pharos_storage::partition::{self, Partition, PartitionOptions};
use pharos_storage::restore::Adoption;
use pharos_storage::select::{PartitionReader, SampleColumns, SelectRequest};
use pharos_storage::shipping::{DeletionMark, Replay, ReplayTarget};
use prometheus::Registry;

use super::writes::METRIC;
use super::{Run, tenant_id};
use crate::cluster::{STORE_URL, Violation};
use crate::model::Key;
use crate::plan::{Sender, TENANTS};

const CACHE_BYTES: usize = 16 << 20;

type Samples = Vec<(Key, f64)>;

/// Reads the samples in the store without the help of any node.
pub(super) struct StoreReader {
    /// The partitions as they were last read.
    partitions: BTreeMap<u16, StoredPartition>,
    object_metrics: ObjectMetrics,
    head_metrics: partition::Metrics,
    file_metrics: StorageMetrics,
}

#[derive(Default)]
struct StoredPartition {
    /// The size of each object, by key.
    objects: BTreeMap<String, u64>,
    samples: Samples,
}

impl Run {
    pub(super) async fn check_discards(&mut self) -> Result<(), Violation> {
        // Reading changes the copy, and the nodes keep running.
        let objects = Arc::new(self.cluster.world.stores.objects(STORE_URL).fork());
        let stored =
            self.store_reader.read(objects).await.map_err(|error| format!("the store is unreadable: {error:?}"))?;
        self.allow_expiry_by_time();
        self.model.compare_store(&stored)
    }
}

impl StoreReader {
    pub(super) fn new() -> Self {
        Self {
            partitions: BTreeMap::new(),
            object_metrics: ObjectMetrics::register(&Registry::new()).expect("the registry is new"),
            head_metrics: partition::Metrics::register(&Registry::new()).expect("the registry is new"),
            file_metrics: StorageMetrics::register(&Registry::new()).expect("the registry is new"),
        }
    }

    /// Reads the partitions whose objects have changed, and returns the samples of all.
    async fn read(&mut self, store: Arc<dyn ObjectStore>) -> Result<Samples, Box<dyn Error>> {
        let mut partitions = BTreeMap::<u16, StoredPartition>::new();
        for object in store.list(None).try_collect::<Vec<_>>().await? {
            if let Some(partition) = partition_of(object.location.as_ref()) {
                partitions.entry(partition).or_default().objects.insert(object.location.into(), object.size);
            }
        }
        let bucket = Bucket::new(store, "", self.object_metrics.clone());
        for (id, partition) in &mut partitions {
            partition.samples = match self.partitions.remove(id).filter(|before| before.objects == partition.objects) {
                Some(before) => before.samples,
                None => Box::pin(self.restore(&bucket, PartitionId(*id))).await?,
            };
        }
        self.partitions = partitions;
        Ok(self.partitions.values().flat_map(|partition| partition.samples.clone()).collect())
    }

    async fn restore(&self, bucket: &Bucket, partition: PartitionId) -> Result<Samples, Box<dyn Error>> {
        let files = Arc::new(Sim::new());
        let opened =
            Partition::open(Path::new("/heads"), files.clone(), PartitionOptions::default(), &self.head_metrics)?;
        let heads = Arc::new(opened.partition);
        let replay = Replay {
            bucket: bucket.clone(),
            partition,
            files,
            scratch: "/scratch".into(),
            target: ReplayTarget::Restarted { applied: None },
            // The samples that are then missing are the violation.
            skips_damage: true,
        };
        let mark = DeletionMark::default();
        let applying = replay.run(|command| {
            ready(Ok(match RecordKind::of(&command) {
                // Only a replica has a ledger, and the replay ignores this response.
                Some(RecordKind::ChainLedger) => command,
                Some(RecordKind::DeletionMark) => mark.apply(&command, |deletion| heads.apply(deletion).into()),
                _ => heads.apply(&command).into(),
            }))
        });
        applying.await?;

        let catalog = Arc::new(Catalog::new(partition, bucket.clone(), Arc::new(MemoryPointers::default()), i64::MAX));
        let cache = Arc::new(FileCache::new(CACHE_BYTES, self.file_metrics.clone()));
        let reader = PartitionReader::new(heads, catalog.clone(), cache);
        let mut found = Vec::new();
        for tenant in 0..TENANTS.len() {
            let adoption = Adoption { log: None, node: 0, expected: 0, now_ms: 0 };
            catalog.begin_change(&tenant_id(tenant)).await.adopt(adoption).await?;
            found.extend(read_tenant(&reader, tenant).await?);
        }
        Ok(found)
    }
}

async fn read_tenant(reader: &PartitionReader, tenant: usize) -> Result<Samples, Box<dyn Error>> {
    let request = SelectRequest::raw(tenant_id(tenant), vec![Matcher::equal("__name__", METRIC)], TimeRange::ALL);
    let mut selection = reader.select(&request).await?;
    let mut scratch = SampleColumns::default();
    let mut found = Vec::new();
    while let Some(batch) = selection.next_batch().await? {
        for series in 0..batch.len() {
            let labels = LabelSet::from_canonical_trusted(batch.label_bytes(series));
            let number = |name| labels.get(name).and_then(|value| value.parse().ok()).expect("it was written");
            let sender = Sender { tenant, job: number("job") };
            let instance = number("instance");
            let samples = batch.samples(series, &mut scratch)?;
            found.extend(
                samples.ts.iter().zip(samples.values).map(|(&ts, &value)| (Key { sender, instance, ts }, value)),
            );
        }
    }
    Ok(found)
}

/// Returns the partition of an object that has samples or lists them.
fn partition_of(key: &str) -> Option<u16> {
    match key.split('/').collect::<Vec<_>>()[..] {
        ["wal-v1", partition, _] | ["v1", _, partition, "data" | "manifests", _] => partition.parse().ok(),
        _ => None,
    }
}
