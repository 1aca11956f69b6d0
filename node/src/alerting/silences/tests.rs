//! Tests of silences on the metadata group of a single node.

use std::path::Path;
use std::time::Duration;

use pharos_cluster::checkpoint::CheckpointPolicy;
use pharos_cluster::metrics::Metrics;
use pharos_cluster::node::{ClusterOptions, NewIds, NodeDir, NodeOptions, RaftNode};
use pharos_cluster::proposer::ProposerOptions;
use pharos_fs::Disk;
use pharos_model::clock::{ManualClock, SystemClock};
use pharos_model::{Matcher, NodeId, Supervisor};
use pharos_replica::stores::{StoreOptions, Stores};
use pharos_storage::copy_budget::CopyBudget;
use pharos_storage::partition as store;
use pharos_wal::LogOptions;
use prometheus::Registry;

use super::*;

const HOUR_MS: i64 = 60 * 60 * 1000;
const NOW_MS: i64 = 1_700_000_000_000;

async fn open(dir: &Path) -> RaftNode {
    let stores = Arc::new(Stores::new(StoreOptions {
        files: Arc::new(Disk),
        root: dir.join("head"),
        metrics: store::Metrics::register(&Registry::new()).unwrap(),
        copies: CopyBudget::default(),
        hash_seed: 1,
    }));
    let clock: Arc<dyn Clock> = Arc::new(SystemClock::default());
    let options = NodeOptions {
        partitions: 1,
        fresh: NewIds { node: NodeId(1), cluster: 1 },
        log: LogOptions::default(),
        proposer: ProposerOptions::default(),
        checkpoints: CheckpointPolicy::default(),
        leader_wait_max: Duration::from_secs(20),
        drain_max: Duration::from_secs(20),
        cluster: ClusterOptions::alone(),
        clock: clock.clone(),
        metrics: Metrics::register(&Registry::new()).unwrap(),
        supervisor: Supervisor::register(&Registry::new(), clock, tokio::time::sleep).unwrap(),
    };
    RaftNode::open(NodeDir::lock(Arc::new(Disk), &dir.join("node")).unwrap(), options, stores.opener()).await.unwrap()
}

fn posted(id: Option<&str>, comment: &str) -> PostedSilence {
    PostedSilence {
        id: id.map(str::to_owned),
        matchers: vec![Matcher::equal("job", "api")],
        starts_at: None,
        ends_at: NOW_MS + HOUR_MS,
        created_by: "ann".to_owned(),
        comment: comment.to_owned(),
        annotations: BTreeMap::new(),
    }
}

fn comments(silences: &ClusterSilences) -> Vec<String> {
    silences.read(|all| all.iter().map(|silence| silence.comment.clone()).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_acknowledged_silence_survives_a_restart_until_its_retention_ends() {
    let dir = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::at(NOW_MS));
    let of = |node: &RaftNode| {
        let limits = SilenceLimits { retention_ms: HOUR_MS, ..SilenceLimits::default() };
        ClusterSilences::new(node.meta().clone(), clock.clone(), limits)
    };
    let node = open(dir.path()).await;
    let silences = of(&node);
    let id = silences.post(posted(None, "one")).await.unwrap();
    assert_eq!(silences.post(posted(Some(&id), "two")).await.unwrap(), id, "changed in place");
    assert_eq!(comments(&silences), ["two"]);
    node.shutdown().await;
    drop((silences, node));

    let node = open(dir.path()).await;
    let silences = of(&node);
    assert_eq!(comments(&silences), ["two"]);
    silences.expire(&id).await.unwrap();
    silences.expire(&id).await.unwrap();
    clock.advance(Duration::from_secs(60 * 60));
    assert_eq!(comments(&silences), ["two"], "shown for an hour after its end");
    clock.advance(Duration::from_millis(1));
    assert_eq!(comments(&silences), [""; 0]);
    assert!(matches!(silences.expire(&id).await, Err(WriteError::Refused(SilenceError::NotFound))));
    let later = PostedSilence { ends_at: NOW_MS + 9 * HOUR_MS, ..posted(None, "three") };
    silences.post(later).await.unwrap();
    assert_eq!(node.meta().read_silences().await.unwrap().len(), 1, "the next change forgets it for good");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_at_the_same_time_all_count() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let silences =
        ClusterSilences::new(node.meta().clone(), Arc::new(ManualClock::at(NOW_MS)), SilenceLimits::default());
    let id = silences.post(posted(None, "one")).await.unwrap();
    let (one, other, _) = tokio::join!(
        silences.post(posted(Some(&id), "two")),
        silences.post(posted(Some(&id), "three")),
        silences.expire(&id)
    );
    assert!(one.is_ok() && other.is_ok());
    let text = node.meta().read_silences().await.unwrap();
    let written: u64 = text.iter().map(|(_, text)| text.version).sum();
    assert_eq!(written, 4, "{text:?}");
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_silences_that_have_changed_are_passed_on() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let clock = Arc::new(ManualClock::at(NOW_MS));
    let limits = SilenceLimits { retention_ms: HOUR_MS, ..SilenceLimits::default() };
    let silences = ClusterSilences::new(node.meta().clone(), clock.clone(), limits);
    let mut seen = Arc::default();
    let mut changes = || {
        let changes = silences.changes_since(&mut seen).into_iter();
        changes.map(|(id, silence)| (id, silence.map(|silence| silence.comment))).collect::<BTreeMap<_, _>>()
    };
    let lasting = |comment| PostedSilence { ends_at: NOW_MS + 9 * HOUR_MS, ..posted(None, comment) };

    let one = silences.post(posted(None, "one")).await.unwrap();
    silences.post(lasting("two")).await.unwrap();
    assert_eq!([changes().len(), changes().len()], [2, 0]);
    clock.advance(Duration::from_secs(3 * 60 * 60));
    let three = silences.post(lasting("three")).await.unwrap();
    assert_eq!(changes(), BTreeMap::from([(one, None), (three, Some("three".to_owned()))]));
    node.shutdown().await;
}

/// Returns a silence from another Alertmanager that was last updated an hour ago.
fn other(at: u8, ends_at: i64) -> Silence {
    Silence {
        id: uuid([at; 16]),
        matchers: vec![Matcher::equal("job", "api")],
        starts_at: NOW_MS - 3 * HOUR_MS,
        ends_at,
        updated_at: NOW_MS - HOUR_MS,
        created_by: "ann".to_owned(),
        comment: format!("other {at}"),
        annotations: BTreeMap::new(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silences_of_another_alertmanager_are_taken_as_they_are() {
    let dir = tempfile::tempdir().unwrap();
    let node = open(dir.path()).await;
    let limits = SilenceLimits { retention_ms: HOUR_MS, ..SilenceLimits::default() };
    let silences = ClusterSilences::new(node.meta().clone(), Arc::new(ManualClock::at(NOW_MS)), limits);
    let mut others: Vec<_> = (0..20).map(|at| other(at, NOW_MS + HOUR_MS)).collect();
    others.push(other(20, NOW_MS - HOUR_MS));
    let kept = others.clone();
    others.push(other(21, NOW_MS - HOUR_MS - 1));
    others.push(Silence { id: "one".to_owned(), ..other(22, NOW_MS + HOUR_MS) });
    others.push(Silence { comment: "x".repeat(SILENCE_BYTES_MAX), ..other(23, NOW_MS + HOUR_MS) });
    others.push(Silence { matchers: vec![Matcher::equal("job", "")], ..other(24, NOW_MS + HOUR_MS) });

    let taken = silences.take_over(others.clone()).await.unwrap();
    assert_eq!((taken.silences, taken.written, taken.left_out.len()), (25, 21, 3));
    assert_eq!(taken.left_out[0], "silence \"one\": its id is not a UUID");
    let here = || silences.read(|all| all.iter().cloned().collect::<Vec<_>>());
    assert_eq!(here(), kept);

    assert_eq!(silences.take_over(others.clone()).await.unwrap().written, 0, "taking them twice changes nothing");
    silences.expire(&kept[3].id).await.unwrap();
    others[4].comment = "changed there since".to_owned();
    others[4].updated_at += 1;
    assert_eq!(silences.take_over(others).await.unwrap().written, 1);
    assert_eq!((here()[3].ends_at, &*here()[4].comment), (NOW_MS, "changed there since"));
    node.shutdown().await;
}

#[test]
fn ids_are_random_uuids() {
    assert_eq!(uuid([0xff; 16]), "ffffffff-ffff-4fff-bfff-ffffffffffff");
    assert_eq!(uuid([0; 16]), "00000000-0000-4000-8000-000000000000");
}
