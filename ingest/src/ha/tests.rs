mod old_node;
mod progress;
mod simulation;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pharos_append::AppendError;
use pharos_model::clock::ManualClock;
use pharos_model::{Clock, TenantId};
use prometheus::Registry;

use self::old_node::OldNode;
use super::pair::IDLE_MS;
use super::{ElectionLog, Elections, Sent, Settings, Tracker, Treatment, Verdict};

/// A log that restarts from a checkpoint before each record.
#[derive(Debug, Default)]
pub(crate) struct MemoryLog {
    pub(super) elections: Elections,
    records: AtomicUsize,
    pub(super) is_down: AtomicBool,
    loses_responses: AtomicBool,
}

impl ElectionLog for MemoryLog {
    fn commit(&self, _: &TenantId, record: Bytes, timeout: Duration) -> BoxFuture<'_, Result<Bytes, AppendError>> {
        self.records.fetch_add(1, Ordering::Relaxed);
        self.elections.replace(Elections::decode(&self.elections.encode()).unwrap());
        let response = (!self.is_down.load(Ordering::Relaxed)).then(|| Bytes::from(self.elections.apply(&record)));
        let response = response.filter(|_| !self.loses_responses.load(Ordering::Relaxed));
        ready(response.ok_or(AppendError::Timeout(timeout))).boxed()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    KeptIfNewest,
    Dropped,
    Retried,
    Refused,
}
use Fate::{Dropped, Kept, KeptIfNewest, Refused, Retried};

fn hash(series: u64) -> u64 {
    series.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

struct Node {
    tracker: Tracker,
    clock: Arc<ManualClock>,
}

impl Node {
    fn new(log: &Arc<MemoryLog>, now_ms: i64) -> Self {
        let clock = Arc::new(ManualClock::at(now_ms));
        Self { tracker: Tracker::new(log.clone(), clock.clone(), &Registry::new()).unwrap(), clock }
    }

    fn send(&self, cluster: &str, replica: &str, ts: i64) -> Fate {
        self.send_all(cluster, replica, &[(0, ts)])[0]
    }

    /// Sends one request with pairs of a series and a timestamp.
    fn send_all(&self, cluster: &str, replica: &str, samples: &[(u64, i64)]) -> Vec<Fate> {
        let tenant = TenantId::anonymous();
        let settings = Settings { clusters_max: 2, ..Settings::default() };
        let mut sent = Sent::new(self.clock.now_ms());
        samples.iter().for_each(|(series, ts)| sent.add(*ts, hash(*series)));
        let verdict = self.tracker.decide(&tenant, &settings, cluster, replica, &sent).now_or_never().unwrap();
        let fate = |(series, ts): &(u64, i64)| match &verdict {
            Ok(Verdict::Refused(_)) => Refused,
            Ok(Verdict::Undecided) | Err(_) => Retried,
            Ok(verdict) => match verdict.treatment(hash(*series), *ts, i64::MAX) {
                Treatment::Store => Kept,
                Treatment::Continue => KeptIfNewest,
                Treatment::Drop => Dropped,
            },
        };
        samples.iter().map(fate).collect()
    }

    fn after(&self, ms: i64) -> &Self {
        self.clock.advance(Duration::from_millis(ms as u64));
        self
    }

    fn clusters(&self) -> Vec<String> {
        self.tracker.pairs(&TenantId::anonymous()).now_or_never().unwrap().unwrap().into_keys().collect()
    }
}

#[test]
fn the_standby_takes_over_after_the_timeout_from_the_end_of_the_slice() {
    let node = OldNode::new(&Arc::default(), 0);
    assert_eq!(
        [node.send("c", "a", 0), node.send("c", "b", 15_000), node.send("c", "b", 15_001)],
        [Kept, Dropped, Retried]
    );
    assert_eq!(node.after(29_999).send("c", "b", 15_001), Retried);
    assert_eq!(node.after(1).send("c", "b", 15_001), Kept);
    assert_eq!([node.send("c", "a", 15_000), node.send("c", "a", 15_001)], [Kept, Dropped]);
}

#[test]
fn a_healthy_pair_needs_few_records_and_outlasts_an_outage_of_the_log() {
    let log = Arc::new(MemoryLog::default());
    let node = OldNode::new(&log, 0);
    for ts in (0..60_000).step_by(100) {
        assert_eq!([node.after(100).send("c", "a", ts), node.send("c", "b", ts + 9_000)], [Kept, Dropped]);
    }
    assert_eq!(log.records.load(Ordering::Relaxed), 12);
    log.is_down.store(true, Ordering::Relaxed);
    assert_eq!([node.send("c", "a", 70_000), node.send("c", "a", 70_001)], [Kept, Retried]);
    log.is_down.store(false, Ordering::Relaxed);
    assert_eq!(node.after(600_000).send("c", "b", 70_001), Retried, "the standby happens to return first");
    assert_eq!([node.after(4_000).send("c", "a", 70_001), node.send("c", "b", 70_001)], [Kept, Dropped]);
}

#[test]
fn a_clock_that_was_far_ahead_does_not_prevent_a_failover() {
    let log = Arc::new(MemoryLog::default());
    assert_eq!(OldNode::new(&log, i64::MAX / 2).send("c", "a", 0), Kept);
    let node = OldNode::new(&log, 0);
    assert_eq!([node.send("c", "b", 20_000), node.after(30_000).send("c", "b", 20_000)], [Retried, Kept]);
}

#[test]
fn idle_pairs_make_room_and_a_deleted_tenant_leaves_nothing() {
    let log = Arc::new(MemoryLog::default());
    let node = OldNode::new(&log, 0);
    assert_eq!(["x", "y", "z"].map(|cluster| node.send(cluster, "a", 0)), [Kept, Kept, Refused]);
    assert_eq!(Node::new(&log, 0).send("x", &"r".repeat(257), 0), Refused);
    assert_eq!(node.after(IDLE_MS).send("x", "b", 0), Dropped, "the slices stay while there is room");
    assert_eq!(Node::new(&log, IDLE_MS).clusters(), ["x"]);
    assert_eq!(["z", "y"].map(|cluster| node.send(cluster, "a", 0)), [Kept, Refused]);
    log.elections.drop_tenant(&TenantId::anonymous());
    assert!(log.elections.encode().is_empty());
}

#[test]
fn the_record_and_the_state_of_protocol_7_are_read() {
    let record: &[u8] = include_bytes!("tests/record-7.bin");
    let elections = Elections::decode(include_bytes!("tests/state-7.bin")).unwrap();
    assert!(elections.apply(&record[..record.len() - 1]).is_empty());
    elections.apply(record);
    let node = OldNode::new(&Arc::new(MemoryLog { elections, ..MemoryLog::default() }), 0);
    assert_eq!([15_000, 15_001, 50_000, 50_001].map(|ts| node.send("c", "a", ts)), [Kept, Dropped, Dropped, Kept]);
}
