//! The alerts that an emergency evaluation hands to the leader of their group.

use std::sync::Arc;

use pharos_alerting::annotations::Annotations;
use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};

/// The alerts of one group. Nodes exchange them as `docs/format/emergency.md` describes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct EmergencyAlerts {
    /// The slot at which the pending alerts were last confirmed.
    pub slot: TimestampMs,
    pub alerts: Vec<EmergencyAlert>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EmergencyAlert {
    /// The canonical expression of the alert's rule.
    pub expression: Arc<str>,
    #[serde(with = "pharos_alerting::labels_json")]
    pub labels: LabelSet,
    pub annotations: Annotations,
    pub active_at: TimestampMs,
    /// The `for` of the rule, which a leader that does not know the alert needs to raise it.
    pub hold_ms: i64,
    /// `None` while the alert is pending.
    pub fired_at: Option<TimestampMs>,
    /// Whether leaders have evaluated the rule since without knowing this alert, which may therefore have ended.
    pub is_superseded: bool,
}

impl EmergencyAlerts {
    pub fn filter(&self, keeps: impl Fn(&EmergencyAlert) -> bool) -> Self {
        Self { slot: self.slot, alerts: self.alerts.iter().filter(|alert| keeps(alert)).cloned().collect() }
    }
}
