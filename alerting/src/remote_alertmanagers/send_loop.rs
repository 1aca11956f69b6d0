//! The loop that sends the queued alerts of one Alertmanager, one request at a time.
//!
//! A request that fails with a retryable error is retried once. The retry omits alerts that have been updated
//! meanwhile, so that an older state never arrives after a newer one. Alerts that fail again are dropped, because
//! active alerts are resent soon anyway.

use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use pharos_model::Clock;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, warn};

use super::labelled::LabeledAlerts;
use super::metrics::AlertmanagerMetrics;
use super::postable::{PostableAlert, body};
use super::queue::Queue;
use super::resend::ResendSchedule;
use crate::notifier::AlertBatch;

/// The delay before a retry.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Maximum time for draining the queue of an Alertmanager that gets no more alerts.
pub(super) const DRAIN_MAX: Duration = Duration::from_secs(10);

/// The transport to an Alertmanager: HTTP, or a fake in tests.
#[async_trait]
pub(super) trait Post: fmt::Debug + Send + Sync {
    /// Posts a JSON body and returns the response status, or the transport error. The implementation enforces its own
    /// timeout.
    async fn post(&self, url: &str, body: Vec<u8>) -> Result<u16, String>;
}

/// Settings that apply to all Alertmanagers.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Maximum number of alerts queued for one Alertmanager.
    pub queue_capacity: usize,
    /// Maximum number of alerts in one request.
    pub batch_size: usize,
    /// Whether queued alerts are still sent when the node shuts down.
    pub drains: bool,
    /// Whether Alertmanagers are only discovered, and get no alerts.
    pub is_dry_run: bool,
    /// An unchanged alert is resent once more than this time has passed.
    pub resend_delay_ms: i64,
}

/// The queue and sender for one Alertmanager.
#[derive(Debug)]
pub(super) struct SendLoop {
    url: String,
    options: Options,
    clock: Arc<dyn Clock>,
    /// The transport, which a reload may replace.
    post: Mutex<Arc<dyn Post>>,
    state: Mutex<State>,
    has_work: Notify,
    closing: CancellationToken,
    metrics: AlertmanagerMetrics,
}

#[derive(Debug)]
struct State {
    resend_schedule: ResendSchedule,
    queue: Queue,
    /// The number of alerts in the request in flight.
    in_flight: usize,
}

/// The reason why a request failed.
#[derive(Debug, thiserror::Error)]
enum PostError {
    #[error("{0}")]
    Transport(String),
    #[error("bad response status {0}")]
    Status(u16),
}

impl PostError {
    /// Returns whether a retry may succeed.
    fn is_retryable(&self) -> bool {
        matches!(self, Self::Transport(_) | Self::Status(500..))
    }
}

impl SendLoop {
    pub(super) fn new(
        url: String,
        post: Arc<dyn Post>,
        options: Options,
        clock: Arc<dyn Clock>,
        metrics: AlertmanagerMetrics,
    ) -> Self {
        let resend_schedule = ResendSchedule::new(options.resend_delay_ms);
        let queue = Queue::new(options.queue_capacity);

        Self {
            url,
            post: Mutex::new(post),
            state: Mutex::new(State { resend_schedule, queue, in_flight: 0 }),
            has_work: Notify::new(),
            closing: CancellationToken::new(),
            options,
            clock,
            metrics,
        }
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    /// Replaces the transport for all further requests.
    pub(super) fn set_transport(&self, post: Arc<dyn Post>) {
        *self.post.lock() = post;
    }

    /// Queues those alerts of a batch that are due.
    pub(super) fn enqueue(&self, batch: &AlertBatch, alerts: &LabeledAlerts<'_>) {
        let dropped = {
            let mut state = self.state.lock();
            let due = state.resend_schedule.due(batch, alerts);
            let dropped = state.queue.push(due);
            self.metrics.queue_length.set(state.queue.len() as i64);
            dropped
        };
        if dropped > 0 {
            warn!(alertmanager = self.url, count = dropped, "Alert notification queue full, dropping alerts");
            self.metrics.dropped.inc_by(dropped as u64);
        }
        self.has_work.notify_one();
    }

    /// Signals that no more alerts will be queued, so that [`Self::run`] returns soon.
    pub(super) fn close(&self) {
        self.closing.cancel();
    }

    /// Sends alerts until [`Self::close`] is called and the queue is drained or dropped.
    pub(super) async fn run(self: Arc<Self>) {
        let mut work = pin!(self.work());
        tokio::select! {
            () = &mut work => return,
            () = self.closing.cancelled() => {}
        }

        let time_left = if self.options.drains { DRAIN_MAX } else { Duration::ZERO };
        if tokio::time::timeout(time_left, work).await.is_err() {
            let mut state = self.state.lock();
            let dropped = state.queue.take(usize::MAX).len() + state.in_flight;
            self.metrics.queue_length.set(0);
            if dropped > 0 {
                warn!(
                    alertmanager = self.url,
                    count = dropped,
                    "dropped alerts that were still queued when sending stopped"
                );
                self.metrics.dropped.inc_by(dropped as u64);
            }
        }
    }

    async fn work(&self) {
        loop {
            let batch = self.next_batch();
            if !batch.is_empty() {
                self.send(batch).await;
                self.state.lock().in_flight = 0;
            } else if self.closing.is_cancelled() {
                return;
            } else {
                tokio::select! {
                    () = self.has_work.notified() => {}
                    () = self.closing.cancelled() => {}
                }
            }
        }
    }

    fn next_batch(&self) -> Vec<Arc<PostableAlert>> {
        let mut state = self.state.lock();
        loop {
            let dequeued = state.queue.take(self.options.batch_size);
            self.metrics.queue_length.set(state.queue.len() as i64);
            if dequeued.is_empty() {
                return dequeued;
            }
            let batch = self.without_outdated(dequeued);
            if !batch.is_empty() {
                state.in_flight = batch.len();
                return batch;
            }
        }
    }

    fn without_outdated(&self, mut batch: Vec<Arc<PostableAlert>>) -> Vec<Arc<PostableAlert>> {
        let before = batch.len();
        let now = self.clock.now_ms();
        batch.retain(|alert| !alert.is_outdated(now));
        let dropped = before - batch.len();
        if dropped > 0 {
            warn!(alertmanager = self.url, count = dropped, "dropped firing alerts that expired in the queue");
            self.metrics.dropped.inc_by(dropped as u64);
        }
        batch
    }

    async fn send(&self, mut batch: Vec<Arc<PostableAlert>>) {
        let mut outcome = self.attempt(&batch).await;
        if let Err(error) = &outcome
            && error.is_retryable()
        {
            debug!(alertmanager = self.url, %error, "sending alerts once more");
            tokio::time::sleep(RETRY_PAUSE).await;

            batch = self.without_outdated(batch);
            {
                let mut state = self.state.lock();
                batch.retain(|alert| !state.queue.has(&alert.labels));
                state.in_flight = batch.len();
            }
            if batch.is_empty() {
                return;
            }

            self.metrics.retried.inc_by(batch.len() as u64);
            outcome = self.attempt(&batch).await;
        }

        let count = batch.len() as u64;
        match outcome {
            Ok(()) => self.metrics.sent.inc_by(count),
            Err(error) => {
                error!(alertmanager = self.url, count, err = %error, "Error sending alerts");
                self.metrics.errors.inc_by(count);
                self.metrics.dropped.inc_by(count);
            }
        }
    }

    async fn attempt(&self, batch: &[Arc<PostableAlert>]) -> Result<(), PostError> {
        let post = self.post.lock().clone();
        let started = self.clock.monotonic();
        match post.post(&self.url, body(batch)).await {
            Ok(200..=299) => {
                self.metrics.responded(self.clock.monotonic().saturating_sub(started));
                Ok(())
            }
            Ok(status) => Err(PostError::Status(status)),
            Err(problem) => Err(PostError::Transport(problem)),
        }
    }
}
