//! What receivers are notified of.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use crate::alerts::Alert;

/// What an integration is to send to its receiver of a group of alerts.
#[derive(Clone, Debug)]
pub struct Message {
    /// Its name.
    pub receiver: Arc<str>,
    pub reason: Reason,
    pub firing: Vec<Arc<Alert>>,
    pub resolved: Vec<Arc<Alert>>,
    /// Receivers that keep incidents know the group by its hash.
    pub group_key: Arc<str>,
    pub group_labels: LabelSet,
    /// Of the route. Texts are templates.
    pub route_labels: Arc<BTreeMap<String, String>>,
    /// Where users reach this cluster, without a slash at its end.
    pub external_url: Arc<str>,
    /// When the attempt began.
    pub now: TimestampMs,
    /// The same for all attempts of a flush.
    pub idempotency_key: String,
    /// What the integration kept when it was accepted last.
    pub receiver_data: BTreeMap<String, String>,
}

/// Why a group is notified of now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    First,
    NewAlerts,
    SomeResolved,
    AllResolved,
    Repeat,
}

impl Reason {
    /// As templates and webhooks have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::First => "first notification",
            Self::NewAlerts => "new alerts added",
            Self::SomeResolved => "some alerts resolved",
            Self::AllResolved => "all alerts resolved",
            Self::Repeat => "repeat interval elapsed",
        }
    }
}
