//! Senders, which deliver notifications to receivers.
//!
//! Each kind of integration has its own module. For HTTP services, that module does no network I/O: it builds the
//! requests for a message with a `renderer::Renderer` and interprets the responses (`service::Service`). `http`
//! sends the requests.

mod address;
mod attempt;
mod context;
mod http;
mod idempotency;
mod kinds;
mod large;
pub mod metrics;
mod renderer;
mod request;
mod service;
mod smtp;
#[cfg(test)]
pub(crate) mod testing;
mod truncate;
mod unavailable;

mod discord;
mod email;
mod incidentio;
mod jira;
mod mattermost;
mod msteams;
mod opsgenie;
mod pagerduty;
mod pushover;
mod rocketchat;
mod slack;
mod sns;
mod telegram;
mod victorops;
mod webex;
mod webhook;
mod wechat;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use async_trait::async_trait;

pub use crate::message::Message;
pub use kinds::{Senders, sender, senders};
pub use unavailable::unavailable_sender;

/// The dependencies that all senders share.
#[derive(Clone, Debug)]
pub struct SenderOptions {
    /// The context for HTTP clients. Senders replace its `User-Agent` with the Alertmanager's.
    pub http: pharos_http_client::ClientContext,
    pub metrics: metrics::Metrics,
    /// The sources of AWS credentials.
    pub clouds: pharos_http_client::cloud::Clouds,
    /// Set for an untrusted configuration, whose senders also look up no cloud credentials.
    pub firewall: Option<pharos_http_client::firewall::Firewall>,
}

/// The result of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// The receiver accepted the notification. `receiver_data` is stored in the notification log for the integration's
    /// next notification.
    Accepted { receiver_data: BTreeMap<String, String> },
    /// Some recipients got the notification, and a retry may reach the others. `receiver_data` is passed to the retry.
    Partial { receiver_data: BTreeMap<String, String>, failure: Failure },
    /// The receiver certainly did not accept the notification, but a retry may succeed. The retry must wait for
    /// `retry_after`, if given.
    Later { retry_after: Option<Duration>, failure: Failure },
    /// The receiver rejected the notification, and would reject a retry too.
    Rejected(Failure),
    /// It is unknown whether the receiver got the notification, because the connection broke or the attempt timed out.
    Unknown(Failure),
}

/// The cause of a failed attempt. The message contains no URLs or secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub reason: FailureReason,
    pub message: String,
}

/// The `reason` label of `alertmanager_notifications_failed_total`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureReason {
    Other,
    ClientError,
    ServerError,
    ContextCanceled,
    ContextDeadlineExceeded,
    AuthError,
    RateLimited,
}

impl FailureReason {
    pub const ALL: [Self; 7] = [
        Self::Other,
        Self::ClientError,
        Self::ServerError,
        Self::ContextCanceled,
        Self::ContextDeadlineExceeded,
        Self::AuthError,
        Self::RateLimited,
    ];

    /// Returns the label value.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::ClientError => "clientError",
            Self::ServerError => "serverError",
            Self::ContextCanceled => "contextCanceled",
            Self::ContextDeadlineExceeded => "contextDeadlineExceeded",
            Self::AuthError => "authError",
            Self::RateLimited => "rateLimited",
        }
    }
}

impl SendResult {
    /// Returns a success without receiver data.
    fn accepted() -> Self {
        Self::Accepted { receiver_data: BTreeMap::new() }
    }

    pub(crate) fn rejected(reason: FailureReason, message: impl Into<String>) -> Self {
        Self::Rejected(Failure { reason, message: message.into() })
    }

    fn later(reason: FailureReason, message: impl Into<String>) -> Self {
        Self::Later { retry_after: None, failure: Failure { reason, message: message.into() } }
    }

    pub(crate) fn unknown(reason: FailureReason, message: impl Into<String>) -> Self {
        Self::Unknown(Failure { reason, message: message.into() })
    }

    /// Returns the failure, unless the notification was accepted.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Accepted { .. } => None,
            Self::Partial { failure, .. }
            | Self::Later { failure, .. }
            | Self::Rejected(failure)
            | Self::Unknown(failure) => Some(failure),
        }
    }
}

/// Sends the notifications of one integration.
#[async_trait]
pub trait Sender: fmt::Debug + Send + Sync {
    /// Makes one attempt. The caller drops the future when the attempt times out.
    async fn send(&self, message: &Message) -> SendResult;
}
