//! Notification attempts and their metrics.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::TenantId;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tracing::warn;

use super::lock::visiting;
use super::{Senders, Shared};
use crate::deliver::lease::ATTEMPT_MAX;
use crate::deliver::notification_log::LogKey;
use crate::dispatch::{Attempt, Command, Dispatcher, Draft, Progress};
use crate::send::{FailureReason, SendResult, Sender};

/// Maximum number of notifications that one integration sends concurrently. Further notifications wait.
const CONCURRENT_MAX: usize = 16;

/// Learns the outcome of each attempt of this node. It must not block.
pub trait AttemptObserver: std::fmt::Debug + Send + Sync {
    fn attempted(&self, attempt: &Attempt, is_delivered: bool);
}

/// The tenant that has configured an Alertmanager. Its failed notifications are counted apart from the operator's, so
/// that they page nobody who cannot repair them.
pub trait Owner: std::fmt::Debug + Send + Sync {
    fn tenant(&self) -> &TenantId;
    /// Counts a notification that was abandoned. It must not block.
    fn count_failed(&self, integration: &'static str);
}

#[derive(Clone, Debug)]
pub(super) struct Receiver {
    sender: Arc<dyn Sender>,
    permits: Arc<Semaphore>,
}

/// A notification that failed.
#[derive(Clone, Debug)]
pub(super) struct FailedNotification {
    /// The idempotency key, which identifies the flush.
    flush: String,
    /// Whether the receiver rejected the notification. It is then not retried in this flush, and has already been
    /// counted as failed.
    is_rejected: bool,
    reason: FailureReason,
}

pub(super) fn receivers(senders: Senders) -> BTreeMap<String, Vec<Receiver>> {
    let of = |sender| Receiver { sender, permits: Arc::new(Semaphore::new(CONCURRENT_MAX)) };
    senders.into_iter().map(|(name, senders)| (name, senders.into_iter().map(of).collect())).collect()
}

impl Shared {
    pub(super) async fn attempt(self: Arc<Self>, key: LogKey) {
        let receiver = self.receiver(&key).await;
        // Wait for a permit first, so that the content is decided just before it is sent.
        let _permit = match &receiver {
            Some(receiver) => receiver.permits.clone().acquire_owned().await.ok(),
            None => None,
        };

        let (commands, attempt) = self.begin(&key).await;
        self.carry_out(commands);
        let Some(attempt) = attempt else { return };

        // A full disk does not hold back notifications.
        let _ = self.save_entry(&key).await;

        self.count_begun(&key, &attempt);
        let send_result = match receiver {
            Some(receiver) => send(&*receiver.sender, &attempt).await,
            None => SendResult::rejected(FailureReason::Other, "the integration is not configured any more"),
        };
        self.count_ended(&key, &attempt, &send_result);
        if let Some(observer) = &self.observer {
            observer.attempted(&attempt, send_result.failure().is_none());
        }

        let attempted = |it: &mut Dispatcher| it.attempted(&key, send_result, fastrand::f64(), &self.context());
        let commands = self.dispatcher.in_turn(|it| it.work(attempted)).await;
        self.carry_out(commands);
        self.wake.notify_one();
    }

    /// Begins an attempt, once the alerts and silences that have arrived since the flush have been compared.
    async fn begin(&self, key: &LogKey) -> (Vec<Command>, Option<Attempt>) {
        let draft = self.dispatcher.in_turn(|it| it.lock().draft(key, &self.context())).await;
        if let Some(draft) = draft {
            return self.begin_large(key, draft).await;
        }

        let mut progress = Progress::default();
        loop {
            let step = |dispatcher: &mut Dispatcher| {
                let ctx = self.context();
                dispatcher.prepare(key, &mut progress, &ctx).then(|| dispatcher.begin(key, &ctx))
            };
            match self.dispatcher.in_turn(|it| it.work(step)).await {
                Some(begun) => return begun,
                None => tokio::task::yield_now().await,
            }
        }
    }

    /// Begins an attempt for a large group. The dispatcher is unlocked between the pieces and during the decision.
    async fn begin_large(&self, key: &LogKey, mut draft: Draft) -> (Vec<Command>, Option<Attempt>) {
        loop {
            let gather = |dispatcher: &mut Dispatcher| dispatcher.gather(key, &mut draft, &self.context());
            if self.dispatcher.in_turn(|it| it.work(gather)).await {
                break;
            }
            tokio::task::yield_now().await;
        }

        let decision = visiting(draft.alerts(), || draft.decide());
        let begin = |dispatcher: &mut Dispatcher| dispatcher.begin_drafted(key, &draft, decision, &self.context());
        self.dispatcher.in_turn(|it| it.work(begin)).await
    }

    /// Counts the first attempt of a flush as a notification. If the notification of an earlier flush was still being
    /// retried, it has been abandoned and is counted as failed.
    fn count_begun(&self, key: &LogKey, attempt: &Attempt) {
        let failed_notifications = self.failed_notifications.lock();
        let last = failed_notifications.get(key);
        if let Some(given_up) = last.filter(|last| last.flush != attempt.message.idempotency_key && !last.is_rejected) {
            self.count_failed(attempt.integration_ref.kind, given_up.reason);
        }
        if last.is_none_or(|last| last.flush != attempt.message.idempotency_key) {
            self.metrics.begun(attempt.integration_ref.kind);
        }
    }

    fn count_ended(&self, key: &LogKey, attempt: &Attempt, send_result: &SendResult) {
        let Attempt { receiver, integration_ref, number, message } = attempt;
        let Some(failure) = send_result.failure() else {
            self.failed_notifications.lock().remove(key);
            return;
        };
        let integration = format!("{}[{}]", integration_ref.kind, integration_ref.index);
        let tenant = self.owner.as_ref().map(|owner| tracing::field::display(owner.tenant()));
        warn!(tenant, %receiver, integration, attempts = number, err = %failure, "Notify attempt failed");
        let is_rejected = matches!(send_result, SendResult::Rejected(_));
        if is_rejected {
            self.count_failed(integration_ref.kind, failure.reason);
        }
        let flush = message.idempotency_key.clone();
        let reason = failure.reason;
        self.failed_notifications.lock().insert(key.clone(), FailedNotification { flush, is_rejected, reason });
    }

    fn count_failed(&self, integration: &'static str, reason: FailureReason) {
        match &self.owner {
            Some(owner) => owner.count_failed(integration),
            None => self.metrics.failed(integration, reason),
        }
    }

    async fn receiver(&self, key: &LogKey) -> Option<Receiver> {
        let (receiver, integration_ref) = self.dispatcher.in_turn(|it| it.lock().integration(key)).await?;
        self.receivers.read().get(&*receiver)?.get(integration_ref.position).cloned()
    }
}

async fn send(sender: &dyn Sender, attempt: &Attempt) -> SendResult {
    let sent = timeout(ATTEMPT_MAX, sender.send(&attempt.message)).await;
    sent.unwrap_or_else(|_| {
        let message = format!("no response within {} s", ATTEMPT_MAX.as_secs());
        SendResult::unknown(FailureReason::ContextDeadlineExceeded, message)
    })
}
