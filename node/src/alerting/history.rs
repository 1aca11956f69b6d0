//! Records notifications and changes of silences as samples of their tenant (`--alerts.history`).
//!
//! Notifications must be sent even while samples cannot be stored, so events wait in memory and are retried.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use pharos_alertmanager::alertmanager::AttemptObserver;
use pharos_alertmanager::alerts::Alert;
use pharos_alertmanager::dispatch::Attempt;
use pharos_alertmanager::matcher::display_all;
use pharos_alertmanager::mute::silence::Silence;
use pharos_append::{AppendError, FreshSample, SampleBatch, Sink};
use pharos_model::{Clock, LabelSet, NodeId, Sample, TenantId, metrics};
use pharos_query::alert_history::events::{Notification, SilenceVersion};
use prometheus::{IntCounter, IntGauge, Registry};
use tokio::time::{sleep, timeout};
use tokio_util::task::TaskTracker;
use tracing::warn;

/// Maximum size of the events that wait on a node, and of those of one tenant.
const WAITING_BYTES_MAX: usize = 32 << 20;
const TENANT_BYTES_MAX: usize = 8 << 20;
/// The matchers, author and comment of a silence are each cut to this length.
const TEXT_BYTES_MAX: usize = 2048;
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// How long a shutdown waits for the last events to be stored.
const FINISH_MAX: Duration = Duration::from_secs(3);

/// A handle that records the events of one tenant.
#[derive(Clone, Debug)]
pub(super) struct HistoryRecorder {
    tenant: TenantId,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    node: NodeId,
    sink: Arc<dyn Sink>,
    clock: Arc<dyn Clock>,
    /// A tenant has an entry for as long as a task stores its events.
    queues: Mutex<BTreeMap<TenantId, Queue>>,
    tasks: TaskTracker,
    waiting_bytes: IntGauge,
    lost: IntCounter,
}

#[derive(Debug, Default)]
struct Queue {
    events: Vec<FreshSample>,
    /// Includes the events that are being stored.
    bytes: usize,
}

impl HistoryRecorder {
    /// Returns the recorder of `anonymous`.
    pub(super) fn new(
        node: NodeId,
        sink: Arc<dyn Sink>,
        clock: Arc<dyn Clock>,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let waiting_bytes = metrics::gauge(
            registry,
            "pharos_alert_history_waiting_bytes",
            "Size of the notifications and silences that wait to be stored in the alert history.",
        )?;
        let lost = metrics::counter(
            registry,
            "pharos_alert_history_lost_events_total",
            "Notifications and silences that the alert history lacks, because they were refused or its queue was full.",
        )?;

        let shared =
            Shared { node, sink, clock, queues: Mutex::default(), tasks: TaskTracker::new(), waiting_bytes, lost };
        Ok(Self { tenant: TenantId::anonymous(), shared: Arc::new(shared) })
    }

    pub(super) fn of_tenant(&self, tenant: TenantId) -> Self {
        Self { tenant, shared: self.shared.clone() }
    }

    pub(super) fn silence_written(&self, silence: &Silence) {
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        let version = SilenceVersion {
            ts: self.shared.clock.now_ms(),
            id: silence.id.clone(),
            matchers: cut(&format!("{{{}}}", display_all(&silence.matchers))),
            created_by: cut(&silence.created_by),
            comment: cut(&silence.comment),
            starts_at: silence.starts_at,
            ends_at: silence.ends_at,
        };
        self.record(version.encode());
    }

    /// Waits briefly until the events of all tenants are stored.
    pub(super) async fn finish(&self) {
        self.shared.tasks.close();
        if timeout(FINISH_MAX, self.shared.tasks.wait()).await.is_err() {
            warn!("shutting down before the newest events of the alert history were stored");
        }
    }

    fn record(&self, (labels, sample): (LabelSet, Sample)) {
        let event = FreshSample { labels, sample };
        let shared = &self.shared;
        let bytes = bytes_of(&event);
        let mut queues = shared.queues.lock();
        let queue = queues.entry(self.tenant.clone()).or_insert_with(|| {
            shared.tasks.spawn(self.clone().store_queue());
            Queue::default()
        });
        if queue.bytes + bytes > TENANT_BYTES_MAX || shared.waiting_bytes.get() as usize + bytes > WAITING_BYTES_MAX {
            return shared.lost.inc();
        }
        shared.waiting_bytes.add(bytes as i64);
        queue.bytes += bytes;
        queue.events.push(event);
    }

    async fn store_queue(self) {
        let mut stored_bytes = 0;
        while let Some(fresh) = self.next_events(stored_bytes) {
            stored_bytes = fresh.iter().map(bytes_of).sum();
            let batch = Arc::new(SampleBatch {
                tenant: self.tenant.clone(),
                fresh,
                is_retried: true,
                ..SampleBatch::default()
            });

            let lost = loop {
                match self.shared.sink.append(batch.clone()).await {
                    Ok(outcome) => break outcome.rejected.len(),
                    Err(error) if is_temporary(&error) => sleep(RETRY_PAUSE).await,
                    Err(_) => break batch.fresh.len(),
                }
            };
            self.shared.lost.inc_by(lost as u64);
        }
    }

    /// Releases the size of the previous events and takes the next ones. Removes the queue if it is empty.
    fn next_events(&self, stored_bytes: usize) -> Option<Vec<FreshSample>> {
        self.shared.waiting_bytes.sub(stored_bytes as i64);
        let mut queues = self.shared.queues.lock();
        let queue = queues.remove(&self.tenant).filter(|queue| !queue.events.is_empty())?;
        queues.insert(self.tenant.clone(), Queue { events: Vec::new(), bytes: queue.bytes - stored_bytes });
        Some(queue.events)
    }
}

impl AttemptObserver for HistoryRecorder {
    fn attempted(&self, Attempt { integration_ref, message, .. }: &Attempt, is_delivered: bool) {
        for (status, alerts) in [("firing", &message.firing), ("resolved", &message.resolved)] {
            for (sent, own) in alerts.iter().flat_map(|alert| identities(alert).map(move |own| (&alert.labels, own))) {
                let notification = Notification {
                    ts: message.now,
                    alert: own.clone(),
                    added: sent.filter(|name| own.get(name).is_none()),
                    receiver: message.receiver.to_string(),
                    integration: format!("{}[{}]", integration_ref.kind, integration_ref.index),
                    group_key: message.group_key.to_string(),
                    node: self.shared.node.to_string(),
                    status: status.to_owned(),
                    is_delivered,
                };
                self.record(notification.encode());
            }
        }
    }
}

/// Returns the labels under which `ALERTS` has the state of an alert.
fn identities(alert: &Alert) -> impl Iterator<Item = &LabelSet> {
    let of_rules = alert.rule_labels.as_deref().unwrap_or_default().iter().map(|labels| &labels.0);
    of_rules.chain(alert.rule_labels.is_none().then_some(&alert.labels))
}

fn bytes_of(event: &FreshSample) -> usize {
    size_of::<FreshSample>() + event.labels.as_bytes().len()
}

fn is_temporary(error: &AppendError) -> bool {
    use AppendError::{DiskFull, Overloaded, Timeout, Unavailable};
    matches!(error, Overloaded { .. } | DiskFull { .. } | Unavailable { .. } | Timeout(_))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use pharos_append::AppendOutcome;
    use pharos_model::clock::ManualClock;

    use super::*;

    /// Fails for `anonymous` until it is up.
    #[derive(Debug, Default)]
    struct Store {
        is_up: AtomicBool,
        stored: Mutex<Vec<i64>>,
    }

    #[async_trait::async_trait]
    impl Sink for Store {
        async fn append(&self, batch: Arc<SampleBatch>) -> Result<AppendOutcome, AppendError> {
            if batch.tenant == TenantId::anonymous() && !self.is_up.load(Ordering::Relaxed) {
                return Err(AppendError::Timeout(Duration::ZERO));
            }
            self.stored.lock().extend(batch.fresh.iter().map(|event| event.sample.ts));
            Ok(AppendOutcome::default())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn events_outlast_an_outage_up_to_a_bound_and_do_not_hold_up_other_tenants() {
        let store = Arc::new(Store::default());
        let clock = Arc::new(ManualClock::at(0));
        let recorder = HistoryRecorder::new(NodeId(1), store.clone(), clock, &Registry::new()).unwrap();
        let labels = LabelSet::from_pairs([("large", "x".repeat(TENANT_BYTES_MAX / 3))]);
        for ts in 1..=3 {
            recorder.record((labels.clone(), Sample { ts, value: 1.0 }));
            sleep(RETRY_PAUSE).await;
        }
        recorder.of_tenant(TenantId::new("b").unwrap()).record((labels, Sample { ts: 4, value: 1.0 }));
        sleep(RETRY_PAUSE).await;
        store.is_up.store(true, Ordering::Relaxed);
        recorder.finish().await;
        assert_eq!(*store.stored.lock(), [4, 1, 2]);
        assert_eq!((recorder.shared.lost.get(), recorder.shared.waiting_bytes.get()), (1, 0));
    }
}
