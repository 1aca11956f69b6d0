//! Attributes the refusals of a push to its tenant and its client.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use http::request::Parts;
use pharos_auth::Identity;
use pharos_ingest::receive::{RefusalObserver, RefusedSamples, WriteError};
use pharos_model::TenantId;
use pharos_node::App;
use pharos_write::refusals::{Client, Example, Refusal};

use crate::body::BodyError;
use crate::error::ApiError;
use crate::request_client;
use crate::request_origin::identity;

/// The reason for a request that its sender repeats, so that nothing is lost yet.
const RETRY_LATER: &str = "retry_later";

/// The tenant and the head of a push.
pub(crate) struct Sender {
    pub app: Arc<App>,
    pub tenant: TenantId,
    /// `None` unless a policy is enforced.
    pub identity: Option<Arc<Identity>>,
    pub request: Parts,
}

impl Sender {
    pub(crate) fn new(app: &Arc<App>, tenant: TenantId, identity: Option<Arc<Identity>>, request: Parts) -> Arc<Self> {
        Arc::new(Self { app: app.clone(), tenant, identity, request })
    }

    /// Returns the observer of the samples of a tenant that are refused one by one.
    pub(crate) fn observer(self: &Arc<Self>, tenant: TenantId) -> RefusalObserver {
        let sender = self.clone();
        RefusalObserver::new(move |reason, RefusedSamples { count, message, series }| {
            sender.record(&tenant, reason, Example { samples: Some(count), series, message, client: sender.client() });
        })
    }

    pub(crate) fn record_api_error(&self, error: &ApiError) {
        self.record_status(error.status(), error.message.clone());
    }

    pub(crate) fn record_body_error(&self, error: &BodyError) {
        if matches!(error, BodyError::Full { .. }) {
            self.app.receiver.note_refusal(&self.tenant, Duration::ZERO);
        }

        match error {
            // The client has gone, and sees a network error instead of the status.
            BodyError::Broken(_) => self.record_whole(RETRY_LATER, error.to_string()),
            _ => self.record_status(error.status(), error.to_string()),
        }
    }

    pub(crate) fn record_write_error(&self, error: &WriteError) {
        match error {
            // The observer has seen the samples of the first, and the others are the normal course of an HA pair.
            WriteError::PartlyRejected { .. } | WriteError::AwaitsElection { .. } | WriteError::AwaitsDelta => {}
            _ => self.record_status(error.status(), error.to_string()),
        }
    }

    /// Records that the request was refused as a whole.
    pub(crate) fn record_status(&self, status: StatusCode, message: String) {
        let reason = match status {
            StatusCode::TOO_MANY_REQUESTS => "rate_limit",
            StatusCode::PAYLOAD_TOO_LARGE => "too_large",
            _ if status.is_client_error() => "bad_request",
            _ => RETRY_LATER,
        };
        self.record_whole(reason, message);
    }

    fn record_whole(&self, reason: &'static str, message: String) {
        self.record(
            &self.tenant,
            reason,
            Example { samples: None, series: String::new(), message, client: self.client() },
        );
    }

    fn record(&self, tenant: &TenantId, reason: &'static str, example: Example) {
        self.app.node.usage().record_refusal(tenant, Refusal { reason, example });
    }

    fn client(&self) -> Client {
        request_client::describe(&self.request, identity(&self.request).unwrap_or_default())
    }
}
