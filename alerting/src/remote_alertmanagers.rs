//! Sending of alerts to external Alertmanagers.
//!
//! Each Alertmanager has its own queue and gets one request at a time, so a slow one does not delay the others.
//! [`Alertmanagers`] discovers them and passes them to `NotifierManager`, which is independent of HTTP and of
//! relabeling rules.

mod address;
mod alertmanagers;
mod configured;
mod http;

mod metrics;
mod send_loop;

pub mod labelled;
mod postable;
mod queue;
mod resend;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use pharos_model::supervisor::Need;
use pharos_model::{Clock, LabelSet, LabelSetBuilder, Supervisor};
use tokio::task::JoinSet;

use crate::notifier::{AlertBatch, Notifier, SUPERSEDED_GROUPS};
pub use alertmanagers::{Alertmanagers, Urls};
use metrics::Metrics;
pub use send_loop::Options;
use send_loop::{Post, SendLoop};

/// A function that relabels a label set and returns whether to keep it.
#[derive(Clone)]
struct Relabel(Arc<dyn Fn(&mut LabelSetBuilder) -> bool + Send + Sync>);

impl fmt::Debug for Relabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Relabel")
    }
}

/// The Alertmanagers that receive alerts, and the label changes that apply to the alerts.
#[derive(Clone, Debug)]
struct Recipients {
    /// Labels that are added to alerts which lack them.
    external_labels: LabelSet,
    relabel: Relabel,
    sets: Vec<RecipientSet>,
}

/// The Alertmanagers of one `alertmanagers` entry.
#[derive(Clone, Debug)]
struct RecipientSet {
    /// The set's own alert relabeling, which runs after the global one.
    relabel: Option<Relabel>,
    post: Arc<dyn Post>,
    /// The URLs of the Alertmanagers. Duplicates are ignored.
    urls: Vec<String>,
}

/// Distributes alerts to the Alertmanagers' queues. [`NotifierManager::finish`] must be called at shutdown, or queued
/// alerts are lost.
#[derive(Debug)]
struct NotifierManager {
    options: Options,
    clock: Arc<dyn Clock>,
    supervisor: Supervisor,
    metrics: Metrics,
    current: Mutex<Arc<ActiveRecipients>>,
    running: Mutex<JoinSet<()>>,
}

#[derive(Debug)]
struct ActiveRecipients {
    recipients: Recipients,
    /// The send loops of each recipient set.
    alertmanagers: Vec<Vec<Arc<SendLoop>>>,
}

impl NotifierManager {
    /// Creates a manager without Alertmanagers.
    fn new(options: Options, clock: Arc<dyn Clock>, supervisor: Supervisor, metrics: Metrics) -> Self {
        let keep_all = Relabel(Arc::new(|_| true));
        let recipients = Recipients { external_labels: LabelSet::empty(), relabel: keep_all, sets: Vec::new() };
        let current = Mutex::new(Arc::new(ActiveRecipients { recipients, alertmanagers: Vec::new() }));
        Self { options, clock, supervisor, metrics, current, running: Mutex::default() }
    }

    /// Replaces the recipients. An Alertmanager that remains keeps its queue, even if it has moved to another set. One
    /// that was removed is sent its queued alerts, but no new ones. Must be called on the runtime that sends the
    /// alerts.
    fn apply(&self, recipients: Recipients) {
        let mut current = self.current.lock();
        let mut known: BTreeMap<&str, Vec<&Arc<SendLoop>>> = BTreeMap::new();
        for alertmanager in current.alertmanagers.iter().flatten().rev() {
            known.entry(alertmanager.url()).or_default().push(alertmanager);
        }

        let mut alertmanagers = Vec::new();
        for set in &recipients.sets {
            let mut of_set: Vec<Arc<SendLoop>> = Vec::new();
            for url in &set.urls {
                if of_set.iter().any(|alertmanager| alertmanager.url() == url) {
                    continue;
                }
                let existing = known.get_mut(url.as_str()).and_then(Vec::pop);
                of_set.push(match existing {
                    Some(alertmanager) => {
                        alertmanager.set_transport(set.post.clone());
                        alertmanager.clone()
                    }
                    None => self.start(url, set.post.clone()),
                });
            }
            alertmanagers.push(of_set);
        }

        known.into_values().flatten().for_each(|gone| gone.close());
        self.metrics.discovered.set(alertmanagers.iter().map(Vec::len).sum::<usize>() as i64);
        *current = Arc::new(ActiveRecipients { recipients, alertmanagers });
    }

    fn start(&self, url: &str, post: Arc<dyn Post>) -> Arc<SendLoop> {
        let alertmanager = SendLoop::new(url.to_owned(), post, self.options, self.clock.clone(), self.metrics.of(url));
        let alertmanager = Arc::new(alertmanager);
        let sent_to = alertmanager.clone();
        let mut running = self.running.lock();
        while running.try_join_next().is_some() {}
        running.spawn(self.supervisor.run("alertmanager", Need::Optional, move || sent_to.clone().run()));
        alertmanager
    }

    /// Sends the queued alerts, up to a time limit, and stops. No alerts may be added afterwards.
    async fn finish(&self) {
        let running = {
            // Hold the lock, because an Alertmanager that is discovered meanwhile would be awaited without being
            // closed.
            let current = self.current.lock();
            current.alertmanagers.iter().flatten().for_each(|alertmanager| alertmanager.close());
            std::mem::take(&mut *self.running.lock())
        };
        running.join_all().await;
    }
}

impl Notifier for NotifierManager {
    fn notify(&self, batch: Arc<AlertBatch>) {
        let current = self.current.lock().clone();
        let ActiveRecipients { recipients, alertmanagers } = &*current;
        if self.options.is_dry_run
            || batch.group.starts_with(SUPERSEDED_GROUPS)
            || alertmanagers.iter().all(Vec::is_empty)
        {
            return;
        }
        let for_all = labelled::for_all(&batch, &recipients.external_labels, &*recipients.relabel.0);
        for (set, alertmanagers) in recipients.sets.iter().zip(alertmanagers) {
            let own = set.relabel.as_ref().map(|relabel| labelled::for_some(&for_all, &*relabel.0));
            for alertmanager in alertmanagers {
                alertmanager.enqueue(&batch, own.as_ref().unwrap_or(&for_all));
            }
        }
    }
}
