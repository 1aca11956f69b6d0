//! Tests that ship a partition to an in-memory store and replay it into an empty one.

mod backups;
mod deletions;
mod old_disks;
mod replacements;
mod replaying;
mod shipper;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use pharos_fs::Disk;
use pharos_model::clock::ManualClock;
use pharos_model::{LabelSet, PartitionId, RecordKind, TenantId, TimeRange, TimestampMs};
use prometheus::Registry;

use super::*;
use crate::manifest::WriterTerm;
use crate::object::Bucket;
use crate::partition::Partition;
use crate::read::{SampleColumns, SelectRequest};
use crate::test_node::{PARTITION, TestNode, labels, owner, request};

const INTERVAL: Duration = Duration::from_secs(120);
const NOW_MS: TimestampMs = 1_000_000_000;

#[derive(Debug)]
struct TestLeadership {
    partition: Arc<Partition>,
    bucket: Bucket,
    ledger: ChainLedger,
    adopted_samples: AtomicU64,
    is_deposed: AtomicBool,
    /// False for a leader of a release before protocol version 9.
    has_ledger: AtomicBool,
}

impl TestLeadership {
    fn new(node: &TestNode) -> Self {
        Self {
            partition: node.partition.clone(),
            bucket: node.bucket.clone(),
            ledger: ChainLedger::default(),
            adopted_samples: AtomicU64::new(0),
            is_deposed: AtomicBool::new(false),
            has_ledger: AtomicBool::new(true),
        }
    }

    fn apply(&self, command: &Bytes) -> Bytes {
        match RecordKind::of(command) {
            Some(RecordKind::ChainLedger) => self.ledger.apply(command),
            _ => self.partition.apply(command).into(),
        }
    }

    async fn replay(&self, target: ReplayTarget) -> Result<Replayed, ReplayError> {
        replay_into(&self.bucket, target, |command| Ok(self.apply(&command))).await
    }
}

#[async_trait]
impl Leadership for TestLeadership {
    async fn confirm(&self, _: PartitionId, _: WriterTerm) -> Result<(), String> {
        if self.is_deposed.load(Ordering::SeqCst) { Err("deposed".to_owned()) } else { Ok(()) }
    }

    async fn propose(&self, _: PartitionId, command: Bytes) -> Result<Bytes, String> {
        // A shipper proposes only commands of the ledger.
        Ok(if self.has_ledger.load(Ordering::SeqCst) { self.apply(&command) } else { Bytes::new() })
    }

    fn ledger(&self, _: PartitionId) -> KnownChains {
        self.ledger.get()
    }

    async fn adopt_chain(&self, _: PartitionId, _: WriterTerm) -> Result<(), ReplayError> {
        let replayed = self.replay(ReplayTarget::Leader(self.partition.clone())).await?;
        self.adopted_samples.fetch_add(replayed.samples, Ordering::SeqCst);
        Ok(())
    }
}

/// A replica that leads its partition.
struct Leader {
    node: TestNode,
    clock: Arc<ManualClock>,
    leadership: Arc<TestLeadership>,
    context: Arc<ShippingContext>,
    shipper: Shipper,
}

impl Leader {
    fn new() -> Self {
        Self::with(TestNode::new(), 1, Arc::new(ManualClock::at(NOW_MS)), |_| {})
    }

    fn with(node: TestNode, term: u64, clock: Arc<ManualClock>, adjust: impl FnOnce(&mut ShippingContext)) -> Self {
        let mut context = ShippingContext::new(Some(INTERVAL), 64 << 20, clock.clone(), &Registry::new()).unwrap();
        adjust(&mut context);
        let context = Arc::new(context);
        let leadership = Arc::new(TestLeadership::new(&node));
        let partition = node.partition.clone();
        let catalog = node.catalog.clone();
        let shipper = Shipper::new(partition, catalog, owner(term), leadership.clone(), context.clone());
        Self { node, clock, leadership, context, shipper }
    }

    /// Returns the leader of another term, on another replica with the same state.
    fn successor(&self, term: u64, adjust: impl FnOnce(&mut ShippingContext)) -> Self {
        let node = self.node.peer();
        let export = self.node.partition.export();
        let mut import = node.partition.import().unwrap();
        (0..).map_while(|number| export.piece(number)).for_each(|piece| import.write(&piece).unwrap());
        import.finish().unwrap();
        node.partition.install(import, &[]).unwrap();
        let successor = Self::with(node, term, self.clock.clone(), adjust);
        successor.leadership.apply(&self.leadership.ledger.get().command());
        successor
    }

    fn append(&self, ts: TimestampMs) {
        self.node.append(&series("up"), ts, ts as f64);
    }

    /// Lets the interval pass, and does the work that is then due.
    async fn ship(&self) {
        self.clock.advance(INTERVAL);
        self.shipper.step().await;
    }

    fn age(&self) -> Duration {
        self.shipper.status().unshipped_age
    }

    /// Returns the keys of the shipped objects, except the one that names the end of the chain.
    async fn keys(&self) -> Vec<String> {
        let mut keys = self.node.peer().bucket.list("wal-v1").await.unwrap();
        keys.retain(|key| *key != names::end_key(PARTITION));
        keys
    }

    /// Makes the store look as a release before protocol version 8 has left it: in format 1, without an end or receipts.
    async fn rewrite_in_format_1(&self) {
        let bucket = &self.node.bucket;
        for key in self.keys().await {
            let (_, payload) = encoding::decode_with(&key, &bucket.get(&key).await.unwrap()).unwrap();
            bucket.put(&key, encoding::encode(&key, |out| out.extend_from_slice(&payload))).await.unwrap();
        }

        bucket.delete(&names::end_key(PARTITION)).await.unwrap();
        for key in bucket.list("state").await.unwrap() {
            bucket.delete(&key).await.unwrap();
        }
    }

    /// Returns the suffixes of the shipped objects, in the order of their keys.
    async fn kinds(&self) -> Vec<String> {
        self.keys().await.iter().map(|key| key.rsplit('.').next().unwrap().to_owned()).collect()
    }

    /// Returns an empty replica after a replay.
    async fn restored(&self) -> TestNode {
        let restored = self.node.peer();
        assert_eq!(replay(&restored).await.unwrap().rejected, 0);
        restored
    }

    async fn assert_all_is_shipped(&self) {
        assert_eq!(self.shipper.status(), ShippingStatus::default());
        assert_eq!(heads(&self.restored().await.partition), heads(&self.node.partition));
    }
}

fn series(name: &str) -> LabelSet {
    labels(&[("__name__", name)])
}

async fn replay(node: &TestNode) -> Result<Replayed, ReplayError> {
    replay_with(node, |command| Ok(node.partition.apply(&command).into())).await
}

async fn replay_with(node: &TestNode, apply: impl Fn(Bytes) -> Result<Bytes, String>) -> Result<Replayed, ReplayError> {
    replay_at(node, None, apply).await
}

async fn replay_at(
    node: &TestNode,
    applied: Option<LogPosition>,
    apply: impl Fn(Bytes) -> Result<Bytes, String>,
) -> Result<Replayed, ReplayError> {
    let mark = DeletionMark::default();
    let apply_in_replica = |command: Bytes| match RecordKind::of(&command) {
        Some(RecordKind::ChainLedger) => Ok(Bytes::new()),
        Some(RecordKind::DeletionMark) => Ok(mark.apply(&command, |deletion| apply(deletion.clone()).unwrap())),
        _ => apply(command),
    };
    replay_into(&node.bucket, ReplayTarget::Restarted { applied }, apply_in_replica).await
}

async fn replay_into(
    bucket: &Bucket,
    target: ReplayTarget,
    apply: impl Fn(Bytes) -> Result<Bytes, String>,
) -> Result<Replayed, ReplayError> {
    let dir = tempfile::tempdir().unwrap();
    let scratch = dir.path().join("scratch");
    let files = Arc::new(Disk);
    let replay = Replay { bucket: bucket.clone(), partition: PARTITION, files, scratch, target, skips_damage: false };
    let replayed = replay.run(|command| std::future::ready(apply(command))).await;
    assert!(!replay.scratch.exists());
    replayed
}

/// Returns a text for all samples of each series in the heads. It has the bits of the floats, so that NaNs compare.
fn heads(partition: &Partition) -> BTreeMap<(TenantId, LabelSet), String> {
    let mut all = BTreeMap::new();
    let mut samples = SampleColumns::default();
    for tenant in partition.tenants() {
        let everything = SelectRequest { tenant: tenant.clone(), ..request(Vec::new(), TimeRange::ALL) };
        let selection = partition.select(&everything);
        for at in 0..selection.len() {
            selection.read(at, TimeRange::ALL, &mut samples).unwrap();
            // A hint depends on where the chunks were cut.
            for histogram in &mut samples.histograms {
                Arc::make_mut(histogram).counter_reset_hint = pharos_model::CounterResetHint::Unknown;
            }
            let bits: Vec<u64> = samples.values.iter().map(|value| value.to_bits()).collect();
            if !samples.is_empty() {
                all.insert((tenant.clone(), selection.labels(at)), format!("{samples:?} {bits:?}"));
            }
        }
    }
    all
}
