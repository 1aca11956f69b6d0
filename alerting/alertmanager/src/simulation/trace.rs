//! The trace of a run: its faults, attempts, and every change to a node's state. It is recorded only when a failed seed
//! is run again.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::Ms;
use super::cluster::Cluster;
use super::node::{Node, RECEIVERS, key};
use crate::alerts::Alert;
use crate::deliver::NodeId;
use crate::dispatch::Context;

#[derive(Debug, Default)]
pub(super) struct Trace {
    /// The trace so far, or `None` if tracing is disabled.
    text: Option<String>,
    /// The last recorded state of each node, by subject.
    states: BTreeMap<(NodeId, String), String>,
}

impl Trace {
    pub(super) fn recording() -> Self {
        Self { text: Some(String::new()), ..Self::default() }
    }

    pub(super) fn record(&mut self, at: Ms, line: impl FnOnce() -> String) {
        if let Some(text) = &mut self.text {
            _ = writeln!(text, "{at:>8} {}", line());
        }
    }

    pub(super) fn text(&self) -> &str {
        self.text.as_deref().unwrap_or_default()
    }
}

impl Cluster {
    /// Records the changes to each node's state.
    pub(super) fn trace_nodes(&mut self) {
        if self.trace.text.is_none() {
            return;
        }
        for (id, node) in &self.nodes {
            for (subject, state) in self.states_of(node, &self.context(*id, node.clock)) {
                let known = self.trace.states.insert((*id, subject.clone()), state.clone());
                if known.unwrap_or_default() != state {
                    self.trace.record(self.now, || format!("    node {id} {subject}: {state}"));
                }
            }
        }
    }

    fn states_of(&self, node: &Node, ctx: &Context) -> Vec<(String, String)> {
        let dispatcher = &node.dispatcher;
        let mut states = vec![("settled".to_owned(), dispatcher.has_settled(ctx).to_string())];
        for number in 0..self.plan.alerts {
            let alert = dispatcher.alerts().get(&self.plan.labels(number), ctx.as_of());
            let state = alert.map(|it| format!("since {}, fires: {}", it.starts_at, it.fires(ctx.as_of())));
            states.push((format!("alert {number}"), state.unwrap_or_default()));
        }
        for (receiver, group) in (0..RECEIVERS.len()).flat_map(|it| (0..self.plan.groups).map(move |group| (it, group)))
        {
            let state = dispatcher.log().get(&key(receiver, group)).map(|entry| {
                let notified = entry.notified.values().map(|it| described(&it.alert, it.renotify));
                format!("[{}] sent {} {:?}", notified.collect::<Vec<_>>().join(" "), entry.sent_flush, entry.writes)
            });
            states.push((format!("receiver {receiver} group {group}"), state.unwrap_or_default()));
        }
        states
    }
}

fn described(alert: &Alert, renotify: bool) -> String {
    format!("{}@{}{}", alert.labels.get_or_empty("alertname"), alert.starts_at, if renotify { "?" } else { "" })
}
