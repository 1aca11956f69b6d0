//! The alerts that rule evaluation produces, and the interface through which they are passed on.

use std::fmt;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use crate::annotations::Annotations;

/// The prefix of the groups of an emergency evaluation, whose alerts are never repeated.
pub const EMERGENCY_GROUPS: &str = "pharos;emergency;";
/// The prefix of the groups whose alerts may have ended since an emergency evaluation raised them. Such an alert only
/// keeps an earlier notification from being resolved, and is sent to nobody.
pub const SUPERSEDED_GROUPS: &str = "pharos;superseded;";

/// All firing and recently resolved alerts of one rule group, after an evaluation. The batch is complete: an alert that
/// is missing from it is not firing.
#[derive(Clone, Debug, PartialEq)]
pub struct AlertBatch {
    /// The group as `FILE;NAME`, which is the same on every node.
    pub group: Arc<str>,
    /// The number of the group's newest record in the Raft log, or 0 if the group's state is not replicated. Of two
    /// batches, the one with the higher record number wins, regardless of its node and that node's clock. For equal
    /// numbers, the newer slot wins.
    pub record: u64,
    /// The group's newest scheduled evaluation time, or slightly earlier if that evaluation is not complete.
    pub slot: TimestampMs,
    /// The evaluation interval of the group.
    pub interval_ms: i64,
    /// Whether the Raft log was confirmed to have no newer record when the batch was built. If not, the batch is a
    /// repeat, and its node may no longer lead the group.
    pub is_newest: bool,
    pub alerts: Vec<Alert>,
}

/// A firing or resolved alert, without external labels. Pending alerts are never sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Alert {
    pub labels: LabelSet,
    pub annotations: Annotations,
    /// When the alert started firing.
    pub starts_at: TimestampMs,
    /// When the alert was resolved, or `None` while it is firing. With a time in the future, it fires until then.
    pub ends_at: Option<TimestampMs>,
    /// The URL of the web UI page that shows the alert's expression.
    pub generator_url: Arc<str>,
}

/// A recipient of alerts from rules, which sends notifications itself or forwards the alerts.
pub trait Notifier: fmt::Debug + Send + Sync {
    /// Receives a group's alerts. Must not block.
    ///
    /// This is called for each evaluation on this node as soon as its alerts are final, even if it failed or has no
    /// alerts. It is also called at each slot that passes during a long evaluation, and when this node becomes a
    /// group's leader. The same alert therefore arrives repeatedly, and the notifier decides when to resend it.
    fn notify(&self, batch: Arc<AlertBatch>);
}
