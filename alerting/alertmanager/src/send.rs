//! How receivers are notified. Each kind of integration has a file of its own, with a pure part: the requests for a message, and what the
//! answers mean ([`service::Service`]). It writes them with a [`renderer::Renderer`]. Sockets are at the edge ([`http`]).

mod address;
mod attempt;
mod context;
mod http;
mod idempotency;
mod kinds;
pub mod metrics;
mod renderer;
mod request;
mod service;
mod smtp;
#[cfg(test)]
mod testing;
mod truncate;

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
pub use kinds::sender;

/// What all senders have in common.
#[derive(Clone, Debug)]
pub struct SenderOptions {
    /// Its `User-Agent` is replaced by the Alertmanager's.
    pub http: pharos_http_client::ClientContext,
    pub metrics: metrics::Metrics,
    /// The process' variables, among which AWS' tools look for credentials.
    pub environment: BTreeMap<String, String>,
}

/// What became of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SendResult {
    /// The receiver has it. What the integration needs to know next time is kept in the notification log.
    Accepted { receiver_data: BTreeMap<String, String> },
    /// It certainly has not, and may accept another attempt, not before the time that it asks for.
    Later { retry_after: Option<Duration>, failure: Failure },
    /// Another attempt would be refused too.
    Rejected(Failure),
    /// Nobody knows whether it has: the connection broke, or time was up.
    Unknown(Failure),
}

/// Without addresses and secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub reason: FailureReason,
    pub message: String,
}

/// As `alertmanager_notifications_failed_total` tells them apart.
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

    /// As metrics have it.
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
    /// The receiver has it, and nothing has to be kept.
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

    /// Why the receiver has not, or may not have it.
    pub fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Accepted { .. } => None,
            Self::Later { failure, .. } | Self::Rejected(failure) | Self::Unknown(failure) => Some(failure),
        }
    }
}

/// One integration of a receiver.
#[async_trait]
pub trait Sender: fmt::Debug + Send + Sync {
    /// One attempt. It is dropped when its time is up.
    async fn send(&self, message: &Message) -> SendResult;
}
