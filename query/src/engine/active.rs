//! The queries that an engine has under way: who asked what, since when, and a way to end one. The last slow ones are remembered.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{Clock, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::{QueryOrigin, Times};
use crate::error::QueryError;
use crate::exec::QueryContext;
use crate::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};

/// A query that takes so long is remembered, whatever becomes of it.
const SLOW_QUERY_MIN: Duration = Duration::from_secs(1);
/// How many of them are, and how much of the text of each.
const SLOW_QUERIES_MAX: usize = 100;
const SLOW_QUERY_BYTES_MAX: usize = 16 << 10;

/// A query that was slow, as it was at its end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowQuery {
    pub query: ActiveQuery,
    pub ended_ms: TimestampMs,
    /// Missing where it has answered.
    pub error: Option<String>,
}

/// A query that is under way, as seen from outside.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ActiveQuery {
    /// Of this engine, from 1.
    pub number: u64,
    pub tenant: String,
    pub query: String,
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// `None` for an instant query.
    pub step_ms: Option<i64>,
    /// Since it came.
    pub took: Duration,
    /// Whether it has had its turn; else it waits for others to end, or for memory.
    pub runs: bool,
    /// Samples read so far on this node.
    pub samples: u64,
    pub origin: Option<QueryOrigin>,
}

#[derive(Debug, Default)]
pub(super) struct ActiveQueries(Arc<Mutex<Entries>>);

#[derive(Debug, Default)]
struct Entries {
    last: u64,
    by_number: BTreeMap<u64, Arc<Entry>>,
    /// The newest first.
    slow: VecDeque<SlowQuery>,
}

#[derive(Debug)]
struct Entry {
    tenant: TenantId,
    query: String,
    times: Times,
    started: Duration,
    origin: Option<Arc<QueryOrigin>>,
    clock: Arc<dyn Clock>,
    /// The samples that it has read, or why it has failed. Missing until its end, and where its client has left.
    outcome: Mutex<Option<Result<u64, String>>>,
    runs: AtomicBool,
    context: Mutex<Weak<QueryContext>>,
    end: Notify,
}

/// A query's place in the list, as long as it lives.
pub(super) struct Listed {
    all: Arc<Mutex<Entries>>,
    number: u64,
    entry: Arc<Entry>,
}

impl ActiveQueries {
    pub(super) fn add(
        &self,
        (tenant, query): (&TenantId, &str),
        times: Times,
        clock: &Arc<dyn Clock>,
        origin: Option<Arc<QueryOrigin>>,
    ) -> Listed {
        let entry = Arc::new(Entry {
            tenant: tenant.clone(),
            query: query.to_owned(),
            times,
            started: clock.monotonic(),
            origin,
            clock: Arc::clone(clock),
            outcome: Mutex::default(),
            runs: AtomicBool::new(false),
            context: Mutex::default(),
            end: Notify::new(),
        });
        let mut entries = self.0.lock();
        entries.last += 1;
        let number = entries.last;
        entries.by_number.insert(number, Arc::clone(&entry));
        Listed { all: Arc::clone(&self.0), number, entry }
    }

    /// The oldest first.
    pub(super) fn list(&self, now: Duration) -> Vec<ActiveQuery> {
        let entries = self.0.lock();
        entries.by_number.iter().map(|(number, entry)| entry.seen(*number, now)).collect()
    }

    /// The newest first.
    pub(super) fn slow(&self) -> Vec<SlowQuery> {
        self.0.lock().slow.iter().cloned().collect()
    }

    /// Whether it was there.
    pub(super) fn cancel(&self, number: u64) -> bool {
        let entry = self.0.lock().by_number.get(&number).cloned();
        entry.inspect(|entry| entry.end.notify_one()).is_some()
    }
}

impl Entry {
    fn seen(&self, number: u64, now: Duration) -> ActiveQuery {
        let Times { start_ms, end_ms, step_ms } = self.times;
        ActiveQuery {
            number,
            tenant: self.tenant.as_str().to_owned(),
            query: self.query.clone(),
            start_ms,
            end_ms,
            step_ms,
            took: now.saturating_sub(self.started),
            runs: self.runs.load(Ordering::Relaxed),
            samples: self.context.lock().upgrade().map_or(0, |context| context.samples_read()),
            origin: self.origin.as_deref().cloned(),
        }
    }

    fn if_slow(&self, number: u64) -> Option<SlowQuery> {
        let now = self.clock.monotonic();
        if now.saturating_sub(self.started) < SLOW_QUERY_MIN {
            return None;
        }
        let mut query = self.seen(number, now);
        query.query.truncate(query.query.floor_char_boundary(SLOW_QUERY_BYTES_MAX));
        let outcome = self.outcome.lock().take().unwrap_or_else(|| Err("the client has left".to_owned()));
        query.samples = *outcome.as_ref().unwrap_or(&query.samples);
        Some(SlowQuery { query, ended_ms: self.clock.now_ms(), error: outcome.err() })
    }
}

impl Listed {
    /// It has read so many samples, or has failed.
    pub(super) fn set_outcome(&self, outcome: Result<u64, &QueryError>) {
        *self.entry.outcome.lock() = Some(outcome.map_err(ToString::to_string));
    }

    /// Its turn has come, or is over because it waits for memory.
    pub(super) fn set_runs(&self, runs: bool) {
        self.entry.runs.store(runs, Ordering::Relaxed);
    }

    /// From now on its samples are counted there.
    pub(super) fn set_context(&self, context: &Arc<QueryContext>) {
        *self.entry.context.lock() = Arc::downgrade(context);
    }

    /// Waits for the query, unless somebody has it end.
    pub(super) async fn unless_canceled<T>(
        &self,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        let canceled = async {
            self.entry.end.notified().await;
            if self.entry.runs.load(Ordering::Relaxed) { PHASE_EVALUATION } else { PHASE_QUEUE }
        };
        tokio::select! {
            biased;
            done = query => done,
            phase = canceled => Err(QueryError::Canceled { phase }),
        }
    }
}

impl Drop for Listed {
    fn drop(&mut self) {
        let slow = self.entry.if_slow(self.number);
        let mut all = self.all.lock();
        all.by_number.remove(&self.number);
        if let Some(slow) = slow {
            all.slow.push_front(slow);
            all.slow.truncate(SLOW_QUERIES_MAX);
        }
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::clock::ManualClock;

    use super::*;

    #[test]
    fn the_last_slow_queries_are_remembered_with_their_outcome() {
        let (all, clock) = (ActiveQueries::default(), Arc::new(ManualClock::default()));
        let run = |text: &str, took: Duration, outcome: Option<Result<u64, &QueryError>>| {
            let listed = all.add((&TenantId::anonymous(), text), Times::instant(0), &(clock.clone() as _), None);
            clock.advance(took);
            outcome.into_iter().for_each(|outcome| listed.set_outcome(outcome));
        };
        (0..SLOW_QUERIES_MAX).for_each(|_| run("old", SLOW_QUERY_MIN, Some(Ok(0))));
        run("slow", 2 * SLOW_QUERY_MIN, Some(Ok(7)));
        run("quick", SLOW_QUERY_MIN / 2, Some(Ok(7)));
        run("left", SLOW_QUERY_MIN, None);
        let slow = all.slow();
        assert_eq!(slow.len(), SLOW_QUERIES_MAX);
        assert_eq!((slow[0].query.query.as_str(), slow[0].error.as_deref()), ("left", Some("the client has left")));
        assert_eq!((slow[1].query.took, slow[1].query.samples, &slow[1].error), (2 * SLOW_QUERY_MIN, 7, &None));
    }
}
