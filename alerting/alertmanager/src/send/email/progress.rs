//! Tracks the recipients that an email has reached, so that a retry goes only to those that the server deferred. The
//! state is kept in the notification log, because another node may make the retry.

use std::collections::{BTreeMap, BTreeSet};

use pharos_model::TimestampMs;
use serde::{Deserialize, Serialize};

use crate::send::{Message, idempotency};

/// The key in the receiver data.
const KEY: &str = "partial_delivery";
/// How long deferred recipients are retried. Greylisting lasts minutes, and the other recipients get no repeats
/// meanwhile.
const RETRY_MAX_MS: i64 = 3_600_000;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Progress {
    /// Identifies the content. An email with other alerts goes to all recipients.
    digest: String,
    /// The time of the first delivery.
    since: TimestampMs,
    /// The recipients that have the email, or that were rejected permanently.
    pub done: BTreeSet<String>,
}

impl Progress {
    pub(super) fn of(message: &Message) -> Self {
        let digest = idempotency::alerts_digest(message);
        let stored = message.receiver_data.get(KEY).and_then(|text| serde_json::from_str::<Self>(text).ok());
        // The state is left over if the retries were interrupted, for example by a silence.
        let is_current = |it: &Self| it.digest == digest && message.now - it.since < 2 * RETRY_MAX_MS;
        stored.filter(is_current).unwrap_or(Self { digest, since: message.now, done: BTreeSet::new() })
    }

    pub(super) fn may_retry(&self, now: TimestampMs) -> bool {
        now - self.since < RETRY_MAX_MS
    }

    pub(super) fn receiver_data(&self) -> BTreeMap<String, String> {
        BTreeMap::from([(KEY.to_owned(), serde_json::to_string(self).expect("texts and numbers"))])
    }
}
