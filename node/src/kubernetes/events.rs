//! Tells the owners of objects what became of them, in Kubernetes Events. Only changes are reported, so an election
//! repeats nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pharos_discovery::KubernetesClient;
use pharos_model::Clock;
use pharos_model::time::rfc3339;
use pharos_operator::ObjectId;
use prometheus::IntCounter;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tracing::warn;

use super::applied::Applied;
use super::record::{Record, Verdict};

/// Maximum number of Events that wait to be sent. Half of them are reserved for warnings.
const QUEUED_MAX: usize = 1000;
const SEND_PAUSE: Duration = Duration::from_millis(100);
const MESSAGE_BYTES_MAX: usize = 1000;

pub(super) struct Events {
    queue: mpsc::Sender<Value>,
    clock: Arc<dyn Clock>,
    dropped: IntCounter,
    /// The problems of accepted objects on this node, as of the last look.
    problems: BTreeMap<ObjectId, String>,
}

impl Events {
    /// Also returns the future that sends the Events.
    pub(super) fn new(
        client: KubernetesClient,
        clock: Arc<dyn Clock>,
        dropped: IntCounter,
    ) -> (Self, impl Future<Output = ()>) {
        let (queue, mut queued) = mpsc::channel::<Value>(QUEUED_MAX);
        let events = Self { queue, clock, dropped: dropped.clone(), problems: BTreeMap::new() };

        let sending = async move {
            let mut is_failing = false;
            while let Some(event) = queued.recv().await {
                let sent = client.create_event(&event).await;
                dropped.inc_by(sent.is_err().into());
                if let (Err(error), false) = (&sent, std::mem::replace(&mut is_failing, sent.is_err())) {
                    warn!(error, "cannot create a Kubernetes Event");
                }
                tokio::time::sleep(SEND_PAUSE).await;
            }
        };
        (events, sending)
    }

    pub(super) fn report_verdict(&self, record: &Record) {
        let reason = &record.reason;
        match record.verdict {
            Verdict::Accepted => self.send(record, false, "Accepted", "Pharos has accepted it".to_owned()),
            Verdict::NotSelected => self.send(record, false, "NotSelected", format!("Pharos ignores it: {reason}")),
            Verdict::Rejected => {
                warn!(object = %record.id, reason, "rejected a Kubernetes object");
                let kept = if record.accepted.is_some() { ", and keeps the last accepted generation" } else { "" };
                self.send(record, true, "Rejected", format!("Pharos has rejected it{kept}: {reason}"));
            }
        }
    }

    /// Every node tracks the problems, so that a new leader knows which ones have been reported.
    pub(super) fn report_failures(&mut self, applied: &Applied, is_leader: bool) {
        if !applied.has_sources {
            return;
        }
        let all = applied.objects.iter().map(|(id, object)| (id, object.problems().join("; ")));
        let problems: BTreeMap<_, _> = all.filter(|(_, it)| !it.is_empty()).map(|(id, it)| (id.clone(), it)).collect();
        for (id, problem) in problems.iter().filter(|(id, problem)| self.problems.get(*id) != Some(*problem)) {
            warn!(object = %id, problem, "an accepted Kubernetes object does not work on this node");
            if is_leader {
                self.send(&applied.records.objects[id], true, "Failing", problem.clone());
            }
        }
        self.problems = problems;
    }

    fn send(&self, record: &Record, is_warning: bool, reason: &str, mut message: String) {
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        let ObjectId { kind, namespace, name } = &record.id;
        let now = rfc3339(self.clock.now_ms());
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"generateName": "pharos-", "namespace": namespace},
            "involvedObject": {
                "apiVersion": kind.api_version(), "kind": kind, "namespace": namespace, "name": name, "uid": record.uid,
            },
            "type": if is_warning { "Warning" } else { "Normal" },
            "reason": reason,
            "message": message,
            "source": {"component": "pharos"},
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        });

        let has_room = is_warning || self.queue.capacity() > QUEUED_MAX / 2;
        if !has_room || self.queue.try_send(event).is_err() {
            self.dropped.inc();
        }
    }
}
