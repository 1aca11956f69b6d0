//! The registry of an engine's active queries, with their origin and start time. It supports cancellation and keeps a
//! history of recent slow queries.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{Clock, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::gate::Class;
use super::{QueryOrigin, Times};
use crate::error::{QueryError, Shed};
use crate::exec::QueryContext;
use crate::exec::context::{PHASE_EVALUATION, PHASE_QUEUE};

/// A query that takes at least this long is recorded as slow, regardless of its outcome.
const SLOW_QUERY_MIN: Duration = Duration::from_secs(1);
/// Limits on the number of slow queries recorded and on the length of each query text.
const SLOW_QUERIES_MAX: usize = 100;
const SLOW_QUERY_BYTES_MAX: usize = 16 << 10;

/// A slow query, in its final state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SlowQuery {
    pub query: ActiveQuery,
    pub ended_ms: TimestampMs,
    /// The error, or `None` if the query succeeded.
    pub error: Option<String>,
}

/// A snapshot of an active query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ActiveQuery {
    /// The query's sequence number within this engine, starting at 1.
    pub number: u64,
    pub tenant: String,
    pub query: String,
    pub start_ms: TimestampMs,
    pub end_ms: TimestampMs,
    /// The interval between evaluation times, or `None` for an instant query.
    pub step_ms: Option<i64>,
    /// The time since the query arrived.
    pub took: Duration,
    /// Whether the query is running. Otherwise it is waiting for a concurrency slot or for memory.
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
    /// Recent slow queries, newest first.
    slow: VecDeque<SlowQuery>,
}

#[derive(Debug)]
struct Entry {
    tenant: String,
    query: String,
    times: Times,
    started: Duration,
    origin: Option<Arc<QueryOrigin>>,
    clock: Arc<dyn Clock>,
    /// The number of samples read, or the error. It is `None` until the query finishes, and stays `None` if the client
    /// disconnects.
    outcome: Mutex<Option<Result<u64, String>>>,
    runs: AtomicBool,
    context: Mutex<Weak<QueryContext>>,
    end: Notify,
    /// Whether an overload is the reason for the end.
    is_shed: AtomicBool,
}

/// A guard that keeps a query in the list of active queries until it is dropped.
pub(super) struct Listed {
    all: Arc<Mutex<Entries>>,
    number: u64,
    entry: Arc<Entry>,
}

impl ActiveQueries {
    pub(super) fn add(
        &self,
        tenant: String,
        query: &str,
        times: Times,
        clock: &Arc<dyn Clock>,
        origin: Option<Arc<QueryOrigin>>,
    ) -> Listed {
        let entry = Arc::new(Entry {
            tenant,
            query: query.to_owned(),
            times,
            started: clock.monotonic(),
            origin,
            clock: Arc::clone(clock),
            outcome: Mutex::default(),
            runs: AtomicBool::new(false),
            context: Mutex::default(),
            end: Notify::new(),
            is_shed: AtomicBool::new(false),
        });

        let mut entries = self.0.lock();
        entries.last += 1;
        let number = entries.last;
        entries.by_number.insert(number, Arc::clone(&entry));
        Listed { all: Arc::clone(&self.0), number, entry }
    }

    /// Returns the active queries, oldest first.
    pub(super) fn list(&self, now: Duration) -> Vec<ActiveQuery> {
        let entries = self.0.lock();
        entries.by_number.iter().map(|(number, entry)| entry.seen(*number, now)).collect()
    }

    pub(super) fn forget_slow(&self, tenant: &TenantId) {
        self.0.lock().slow.retain(|slow| slow.query.tenant.split('|').all(|of| of != tenant.as_str()));
    }

    /// Returns the recent slow queries, newest first.
    pub(super) fn slow(&self) -> Vec<SlowQuery> {
        self.0.lock().slow.iter().cloned().collect()
    }

    /// Cancels a query and returns whether it was active.
    pub(super) fn cancel(&self, number: u64) -> bool {
        let entry = self.0.lock().by_number.get(&number).cloned();
        entry.inspect(|entry| entry.end.notify_one()).is_some()
    }

    /// Cancels the running queries other than rules, except for the oldest of each class. Returns their number.
    pub(super) fn shed_surplus(&self) -> u64 {
        let entries = self.0.lock();
        let mut shed = 0;
        for class in [Class::Alert, Class::Request] {
            let running = entries.by_number.values().filter(|entry| {
                let is_running = entry.runs.load(Ordering::Relaxed) && !entry.is_shed.load(Ordering::Relaxed);
                is_running && Class::of(entry.origin.as_deref()) == class
            });

            for entry in running.skip(1) {
                entry.is_shed.store(true, Ordering::Relaxed);
                entry.end.notify_one();
                shed += 1;
            }
        }
        shed
    }
}

impl Entry {
    fn seen(&self, number: u64, now: Duration) -> ActiveQuery {
        let Times { start_ms, end_ms, step_ms } = self.times;
        ActiveQuery {
            number,
            tenant: self.tenant.clone(),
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
        let outcome = self.outcome.lock().take().unwrap_or_else(|| Err("the client disconnected".to_owned()));
        query.samples = *outcome.as_ref().unwrap_or(&query.samples);
        Some(SlowQuery { query, ended_ms: self.clock.now_ms(), error: outcome.err() })
    }
}

impl Listed {
    /// Records the number of samples that the query read, or its error.
    pub(super) fn set_outcome(&self, outcome: Result<u64, &QueryError>) {
        *self.entry.outcome.lock() = Some(outcome.map_err(ToString::to_string));
    }

    /// Records whether the query holds a concurrency slot. A query releases its slot while it waits for memory.
    pub(super) fn set_runs(&self, runs: bool) {
        self.entry.runs.store(runs, Ordering::Relaxed);
    }

    pub(super) fn tenant(&self) -> &str {
        &self.entry.tenant
    }

    pub(super) fn runs(&self) -> bool {
        self.entry.runs.load(Ordering::Relaxed)
    }

    /// Sets the context from which the query's sample count is read.
    pub(super) fn set_context(&self, context: &Arc<QueryContext>) {
        *self.entry.context.lock() = Arc::downgrade(context);
    }

    /// Runs the query until it finishes or is canceled.
    pub(super) async fn unless_canceled<T>(
        &self,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        let canceled = async {
            self.entry.end.notified().await;
            if self.entry.is_shed.load(Ordering::Relaxed) {
                return QueryError::Overloaded(Shed::Canceled);
            }
            QueryError::Canceled { phase: if self.runs() { PHASE_EVALUATION } else { PHASE_QUEUE } }
        };
        tokio::select! {
            biased;
            done = query => done,
            error = canceled => Err(error),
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
    use crate::engine::Caller;

    #[test]
    fn an_alert_is_not_canceled_for_an_older_dashboard() {
        let all = ActiveQueries::default();
        let clock: Arc<dyn Clock> = Arc::new(ManualClock::default());
        let running = [false, true, false, true].map(|from_alert| {
            let origin = QueryOrigin::HttpRequest {
                client_ip: String::new(),
                method: String::new(),
                path: String::new(),
                caller: Caller { from_alert, ..Caller::default() },
            };
            let listed = all.add("a".to_owned(), "up", Times::instant(0), &clock, Some(Arc::new(origin)));
            listed.set_runs(true);
            listed
        });

        assert_eq!(all.shed_surplus(), 2);
        assert_eq!(running.map(|listed| listed.entry.is_shed.load(Ordering::Relaxed)), [false, false, true, true]);
    }

    #[test]
    fn the_last_slow_queries_are_remembered_with_their_outcome() {
        let all = ActiveQueries::default();
        let clock = Arc::new(ManualClock::default());
        let run = |text: &str, took: Duration, outcome: Option<Result<u64, &QueryError>>| {
            let listed = all.add("a".to_owned(), text, Times::instant(0), &(clock.clone() as _), None);
            clock.advance(took);
            outcome.into_iter().for_each(|outcome| listed.set_outcome(outcome));
        };
        (0..SLOW_QUERIES_MAX).for_each(|_| run("old", SLOW_QUERY_MIN, Some(Ok(0))));
        run("slow", 2 * SLOW_QUERY_MIN, Some(Ok(7)));
        run("quick", SLOW_QUERY_MIN / 2, Some(Ok(7)));
        run("left", SLOW_QUERY_MIN, None);
        let slow = all.slow();
        assert_eq!(slow.len(), SLOW_QUERIES_MAX);
        assert_eq!((slow[0].query.query.as_str(), slow[0].error.as_deref()), ("left", Some("the client disconnected")));
        assert_eq!((slow[1].query.took, slow[1].query.samples, &slow[1].error), (2 * SLOW_QUERY_MIN, 7, &None));
    }
}
