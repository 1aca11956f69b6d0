//! The senders, and their writes through a node's router.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_append::{AppendError, FreshSample, KnownSample, RejectReason, SampleBatch, SamplePosition, Sink};
use pharos_model::sample::stale_nan;
use pharos_model::{LabelSet, Sample, TimeRange, TimestampMs};
use tokio::time::sleep;

use super::{Run, TimedCrash, tenant_id};
use crate::cluster::{Violation, retry, within};
use crate::host::BEGAN_MS;
use crate::model::Key;
use crate::plan::{Pace, Plan, Sender};
use crate::process::Server;

pub(super) const METRIC: &str = "m";
/// Each instance of a job has one series. Instances are hashed to partitions separately.
pub(super) const INSTANCES: u8 = 3;
/// Samples are days behind the clock, so that hours of them can be written and sealed within seconds.
pub(super) const FIRST_MS: TimestampMs = BEGAN_MS - 4 * 24 * 3_600_000;
const INTERVAL_MS: i64 = 20_000;
/// The interval within a write of a dense history. Three times `INTERVAL_MS` then fill a chunk.
const DENSE_INTERVAL_MS: i64 = 500;
/// A block is sealed once its head has a sample that is 65 minutes newer.
const JUMP_MS: i64 = 72 * 60_000;
/// A marker follows the last write of its sender by this time, at which no repetition of that write has a sample.
const MARKER_DELAY_MS: i64 = 100;

/// The timestamps of one write, for every instance of a sender.
#[derive(Clone, Copy)]
pub(super) struct Write {
    pub sender: Sender,
    pub range: TimeRange,
}

pub(super) struct Senders {
    /// The interval between the samples of one write.
    interval_ms: i64,
    /// The writes so far, without their repetitions.
    writes: Vec<Write>,
    newest_ms: Option<TimestampMs>,
    last_value: u64,
    writes_as_scrapes: bool,
}

impl Senders {
    pub(super) fn new(plan: &Plan) -> Self {
        let interval_ms = if plan.is_dense { DENSE_INTERVAL_MS } else { INTERVAL_MS };
        Self {
            interval_ms,
            writes: Vec::new(),
            newest_ms: None,
            last_value: 0,
            writes_as_scrapes: plan.writes_as_scrapes,
        }
    }

    /// Returns the newest timestamp that was sent.
    pub(super) fn newest_ms(&self) -> TimestampMs {
        self.newest_ms.unwrap_or(FIRST_MS)
    }

    /// Returns a timestamp after all others, and a value that no sample has yet.
    pub(super) fn advance(&mut self) -> (TimestampMs, u64) {
        self.newest_ms = Some(self.newest_ms() + INTERVAL_MS);
        self.last_value += 1;
        (self.newest_ms(), self.last_value)
    }

    /// Returns a value that no sample has yet.
    pub(super) fn new_value(&mut self) -> u64 {
        self.last_value += 1;
        self.last_value
    }

    pub(super) fn earlier(&self, back: usize) -> Option<Write> {
        self.writes.get(self.writes.len().saturating_sub(back + 1)).copied()
    }
}

impl Write {
    fn keys(self, interval_ms: i64) -> impl Iterator<Item = Key> {
        let times = (self.range.start_ms..=self.range.end_ms).step_by(interval_ms as usize);
        (0..INSTANCES).flat_map(move |instance| times.clone().map(move |ts| Key { sender: self.sender, instance, ts }))
    }
}

impl Run {
    pub(super) async fn write_next(&mut self, sender: Sender, pace: Pace, samples: u8) -> Result<(), Violation> {
        let previous = self.senders.writes.iter().rfind(|write| write.sender == sender);
        let next_ms = previous.map_or(FIRST_MS, |write| write.range.end_ms + INTERVAL_MS);
        let start_ms = match pace {
            Pace::Steady => next_ms,
            Pace::CatchUp => next_ms.max(self.senders.newest_ms() - INTERVAL_MS),
            Pace::Jump => self.senders.newest_ms() + JUMP_MS,
        };
        let write = Write { sender, range: TimeRange::new(start_ms, start_ms + i64::from(samples - 1) * INTERVAL_MS) };
        self.write(write).await
    }

    pub(super) async fn write(&mut self, write: Write) -> Result<(), Violation> {
        self.senders.writes.push(write);
        self.send(write, None).await
    }

    /// Sends the samples of an earlier write to another cluster too.
    pub(super) async fn copy_write(&mut self, write: Write, other: &Server) -> Result<(), Violation> {
        let samples = write
            .keys(self.senders.interval_ms)
            .map(|key| (key, self.model.send(key, self.senders.last_value)))
            .collect();
        retry("a write", async || append(other, &samples).await.map_err(|error| error.to_string())).await.map(drop)
    }

    pub(super) async fn rewrite(
        &mut self,
        back: usize,
        by_ms: i64,
        crash: Option<TimedCrash>,
    ) -> Result<(), Violation> {
        let Some(Write { sender, range }) = self.senders.earlier(back) else { return Ok(()) };
        self.send(Write { sender, range: TimeRange::new(range.start_ms + by_ms, range.end_ms + by_ms) }, crash).await
    }

    /// The model is unchanged, because a range selector returns no markers.
    pub(super) async fn end_series(&mut self, back: usize) -> Result<(), Violation> {
        let Some(Write { sender, .. }) = self.senders.earlier(back) else { return Ok(()) };
        let Some(server) = self.cluster.any_server()? else { return Ok(()) };
        let last = self.senders.writes.iter().rfind(|write| write.sender == sender).expect("the sender has written");
        let ts = last.range.end_ms + MARKER_DELAY_MS;
        self.senders.newest_ms = self.senders.newest_ms.max(Some(ts));
        let sample = Sample { ts, value: stale_nan() };
        let fresh =
            (0..INSTANCES).map(|instance| FreshSample { labels: labels(&Key { sender, instance, ts }), sample });
        let batch = SampleBatch { tenant: tenant_id(sender.tenant), fresh: fresh.collect(), ..SampleBatch::default() };
        drop(within("a write", server.node.router().append(Arc::new(batch))).await?);
        self.cluster.servers()?.iter().for_each(|server| server.node.router().set_stale_series_threshold(0.01));
        Ok(())
    }

    async fn send(&mut self, write: Write, crash: Option<TimedCrash>) -> Result<(), Violation> {
        let Some(server) = self.cluster.any_server()? else { return Ok(()) };
        self.senders.last_value += 1;
        self.senders.newest_ms = self.senders.newest_ms.max(Some(write.range.end_ms));
        let samples: BTreeMap<Key, u64> = write
            .keys(self.senders.interval_ms)
            .map(|key| (key, self.model.send(key, self.senders.last_value)))
            .collect();
        let has_changed_layout =
            || server.node.meta().layouts_of(&tenant_id(write.sender.tenant)).is_some_and(|it| it.changes().len() > 1);
        let had_changed_layout = has_changed_layout();
        let crashing = async {
            if let Some((crash, delay)) = crash {
                sleep(delay).await;
                self.cluster.crash(crash);
            }
        };
        let writing = async {
            if self.senders.writes_as_scrapes
                && let Some(rejected) = Box::pin(append_as_scrape(&server, &samples)).await?
            {
                return Ok(rejected);
            }
            append(&server, &samples).await
        };
        let (response, ()) = tokio::join!(within("a write", writing), crashing);
        // The response of a process that was killed reaches nobody.
        let is_alive = self.cluster.servers()?.iter().any(|alive| Arc::ptr_eq(alive, &server));
        let Some(rejected) = response?.ok().filter(|_| is_alive) else {
            samples.keys().for_each(|key| self.model.leave_in_flight(*key));
            return Ok(());
        };
        samples.keys().filter(|key| !rejected.contains_key(key)).for_each(|key| self.model.acknowledge(*key));
        // The samples of a history span less than a day, so all are near any change (I4).
        let too_old = rejected.iter().find(|(_, reason)| **reason == RejectReason::OutOfBounds);
        if let Some((key, _)) = too_old.filter(|_| had_changed_layout && has_changed_layout()) {
            return Err(format!("{key:?} is near a change of the layout, but is rejected as too old"));
        }
        let is_expected = |key: &Key, reason| reason == RejectReason::DuplicateTimestamp && self.model.may_be_old(key);
        match rejected.iter().find(|(key, reason)| self.has_window && !is_expected(key, **reason)) {
            Some((key, reason)) => Err(format!("{key:?} is within the out-of-order window, but is rejected: {reason}")),
            None => Ok(()),
        }
    }
}

/// Sends samples with the handles that the node has returned before, and again with their labels if a handle is stale.
/// Returns the rejected ones.
async fn append(server: &Server, samples: &BTreeMap<Key, u64>) -> Result<BTreeMap<Key, RejectReason>, AppendError> {
    let mut unsent: Vec<Key> = samples.keys().copied().collect();
    let mut rejected = BTreeMap::new();
    while let Some(first) = unsent.first() {
        let mut batch = SampleBatch { tenant: tenant_id(first.sender.tenant), ..SampleBatch::default() };
        let mut handles = server.handles.lock().clone();
        let (known, fresh): (Vec<Key>, _) = unsent.iter().partition(|key| handles.contains_key(&series_of(key)));
        let sample = |key: &Key| Sample { ts: key.ts, value: samples[key] as f64 };
        let with_handle = |key| KnownSample { series: handles[&series_of(key)], ts: key.ts, value: sample(key).value };
        batch.known = known.iter().map(with_handle).collect();
        batch.fresh = fresh.iter().map(|key| FreshSample { labels: labels(key), sample: sample(key) }).collect();

        let outcome = server.node.router().append(Arc::new(batch)).await?;
        rejected.extend(outcome.rejected.iter().map(|(position, reason)| match *position {
            SamplePosition::Known(at) => (known[at], *reason),
            SamplePosition::Fresh(at) => (fresh[at], *reason),
        }));
        handles.extend(fresh.iter().zip(outcome.handles).filter_map(|(key, handle)| Some((series_of(key), handle?))));
        unsent = outcome.unknown_handles.iter().map(|at| known[*at]).collect();
        unsent.sort();
        handles.retain(|series, _| unsent.iter().all(|key| series_of(key) != *series));
        *server.handles.lock() = handles;
    }
    Ok(rejected)
}

/// Has the series of the samples created, and then stores the samples as one unit. Returns the rejected ones, or `None` if
/// a sample got no handle or its handle became stale.
async fn append_as_scrape(
    server: &Server,
    samples: &BTreeMap<Key, u64>,
) -> Result<Option<BTreeMap<Key, RejectReason>>, AppendError> {
    let router = server.node.router();
    let keys: Vec<Key> = samples.keys().copied().collect();
    let Some(first) = keys.first() else { return Ok(None) };
    let empty = SampleBatch { tenant: tenant_id(first.sender.tenant), ..SampleBatch::default() };

    let fresh = keys.iter().map(|key| FreshSample { labels: labels(key), sample: Sample { ts: key.ts, value: 0.0 } });
    let creation = SampleBatch { fresh: fresh.collect(), creates_series_only: true, ..empty.clone() };
    let handles = router.append(Arc::new(creation)).await?.handles;
    let known = std::iter::zip(&keys, handles)
        .map(|(key, handle)| Some(KnownSample { series: handle?, ts: key.ts, value: samples[key] as f64 }));
    let Some(known) = known.collect() else { return Ok(None) };

    let markers = Arc::new(SampleBatch { in_order_only: true, ..empty.clone() });
    let outcome = router.append(Arc::new(SampleBatch { known, scrape_markers: Some(markers), ..empty })).await?;
    let rejected = outcome.rejected.iter().map(|(position, reason)| {
        let (SamplePosition::Known(at) | SamplePosition::Fresh(at)) = position;
        (keys[*at], *reason)
    });
    Ok(outcome.unknown_handles.is_empty().then(|| rejected.collect()))
}

fn series_of(key: &Key) -> (Sender, u8) {
    (key.sender, key.instance)
}

pub(super) fn labels(key: &Key) -> LabelSet {
    let job = key.sender.job.to_string();
    let instance = key.instance.to_string();
    LabelSet::from_pairs([("__name__", METRIC), ("instance", &instance), ("job", &job)])
}
