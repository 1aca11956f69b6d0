//! The outcome of the latest attempt to notify an integration of a group. Nodes share it in the notification log, so that
//! all of them report the same. No decision depends on it.

use std::collections::BTreeSet;
use std::sync::Arc;

use pharos_model::{LabelSet, TimestampMs};
use serde::{Deserialize, Serialize};
use twox_hash::XxHash64;

use crate::alerts::Alert;

const ERROR_BYTES_MAX: usize = 2048;

/// Of two attempts, the greater is the later one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LastAttempt {
    pub ended_at: TimestampMs,
    /// `None` if the receiver has accepted the notification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    failure: Option<Arc<Failure>>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Failure {
    error: String,
    /// The hashes of the notification's alerts.
    alerts: BTreeSet<u64>,
    /// None of them started after this time. A client may have put a start in the future.
    started_by: TimestampMs,
}

impl LastAttempt {
    pub fn accepted(ended_at: TimestampMs) -> Self {
        Self { ended_at, failure: None }
    }

    pub fn failed<'a>(
        ended_at: TimestampMs,
        error: &str,
        alerts: impl Iterator<Item = &'a Arc<Alert>> + Clone,
    ) -> Self {
        let failure = Failure {
            error: error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned(),
            started_by: alerts.clone().map(|alert| alert.starts_at).fold(ended_at, TimestampMs::max),
            alerts: alerts.map(|alert| hash(&alert.labels)).collect(),
        };
        Self { ended_at, failure: Some(Arc::new(failure)) }
    }

    pub fn error(&self) -> Option<&str> {
        self.failure.as_ref().map(|failure| failure.error.as_str())
    }

    /// Returns whether this attempt has failed to deliver the alert, and not an earlier one with the same labels.
    pub fn has_failed_for(&self, alert: &Alert) -> bool {
        let Some(failure) = &self.failure else { return false };
        alert.starts_at <= failure.started_by && failure.alerts.contains(&hash(&alert.labels))
    }
}

fn hash(labels: &LabelSet) -> u64 {
    XxHash64::oneshot(0, labels.as_bytes())
}
