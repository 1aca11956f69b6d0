//! Sends what waits for one Alertmanager, one request after the other.
//!
//! A request that fails is made once more if that can help. Alerts of which there is news meanwhile are left out of it, so that no older
//! state comes after a newer one. What fails again is dropped: alerts that go on are due again soon.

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

/// Before a request is made once more.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long an Alertmanager that gets no more alerts is sent those that wait.
pub(super) const DRAIN_MAX: Duration = Duration::from_secs(10);

/// How a request reaches an Alertmanager: over HTTP, or not at all in tests.
#[async_trait]
pub(super) trait Post: fmt::Debug + Send + Sync {
    /// Sends JSON and returns the status of the answer, or why there is none. Ends by itself when the Alertmanager takes too long.
    async fn post(&self, url: &str, body: Vec<u8>) -> Result<u16, String>;
}

/// What is the same for all Alertmanagers.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Alerts that wait for one Alertmanager.
    pub queue_capacity: usize,
    /// Alerts in one request.
    pub batch_size: usize,
    /// Whether what waits is still sent when the node ends.
    pub drains: bool,
    /// What goes on firing is sent again after more than that.
    pub resend_delay_ms: i64,
}

/// One Alertmanager, and what has to be sent to it.
#[derive(Debug)]
pub(super) struct SendLoop {
    url: String,
    options: Options,
    clock: Arc<dyn Clock>,
    /// Another one after a reload.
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
    /// Alerts of the request that is under way.
    in_flight: usize,
}

/// Why alerts were not taken.
#[derive(Debug, thiserror::Error)]
enum PostError {
    #[error("{0}")]
    Transport(String),
    #[error("bad response status {0}")]
    Status(u16),
}

impl PostError {
    /// Whether the same request may be taken next time.
    fn may_pass(&self) -> bool {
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
        let (resend_schedule, queue) =
            (ResendSchedule::new(options.resend_delay_ms), Queue::new(options.queue_capacity));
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

    /// Requests from now on are made that way.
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

    /// No more alerts come: [`Self::run`] ends soon.
    pub(super) fn close(&self) {
        self.closing.cancel();
    }

    /// Sends alerts until some time after [`Self::close`].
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
                warn!(alertmanager = self.url, count = dropped, "dropped alerts that were not sent before the end");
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
        let (before, now) = (batch.len(), self.clock.now_ms());
        batch.retain(|alert| !alert.is_outdated(now));
        let dropped = before - batch.len();
        if dropped > 0 {
            warn!(
                alertmanager = self.url,
                count = dropped,
                "dropped alerts that waited too long to say that they fire"
            );
            self.metrics.dropped.inc_by(dropped as u64);
        }
        batch
    }

    async fn send(&self, mut batch: Vec<Arc<PostableAlert>>) {
        let mut outcome = self.attempt(&batch).await;
        if let Err(error) = &outcome
            && error.may_pass()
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
                self.metrics.answered(self.clock.monotonic().saturating_sub(started));
                Ok(())
            }
            Ok(status) => Err(PostError::Status(status)),
            Err(problem) => Err(PostError::Transport(problem)),
        }
    }
}
