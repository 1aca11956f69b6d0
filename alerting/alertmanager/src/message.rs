//! The content of a notification, independent of the kind of integration.

use std::collections::BTreeMap;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};

use crate::alerts::Alert;

/// A notification about an alert group, for an integration to send.
#[derive(Clone, Debug)]
pub struct Message {
    /// The name of the receiver.
    pub receiver: Arc<str>,
    pub reason: Reason,
    pub firing: Vec<Arc<Alert>>,
    pub resolved: Vec<Arc<Alert>>,
    /// The group key. Services that track incidents identify the group by its hash.
    pub group_key: Arc<str>,
    pub group_labels: LabelSet,
    /// The labels of the route, whose values are templates.
    pub route_labels: Arc<BTreeMap<String, String>>,
    /// The URL at which users reach this cluster, without a trailing slash.
    pub external_url: Arc<str>,
    /// When the attempt began.
    pub now: TimestampMs,
    /// A key that is the same for all attempts of a flush.
    pub idempotency_key: String,
    /// The state that the integration stored when its last notification was accepted.
    pub receiver_data: BTreeMap<String, String>,
}

/// The reason why a notification is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    First,
    NewAlerts,
    SomeResolved,
    AllResolved,
    Repeat,
}

impl Reason {
    /// Returns the reason as it appears in template data and webhook payloads.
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
