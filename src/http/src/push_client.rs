//! Decides whether a client may store samples. Without an enforced `auth.yml`, other hosts need a receiver's flag,
//! because a stray sender with the labels of another one silently corrupts its series.

use axum::extract::FromRequestParts;
use http::request::Parts;
use pharos_node::flags::Senders;

use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};
use crate::local_client::is_local;

/// An extractor for the client of a route that stores samples.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PushClient {
    /// Whether it is local, or an enforced policy has admitted it.
    is_known: bool,
}

impl PushClient {
    /// Checks a push. A refusal has the status 503, because a sender would drop its samples after a 4xx status.
    pub(crate) fn check_push(self, senders: Senders, flag: &str) -> Result<(), ApiError> {
        self.check(senders, flag).map_err(ApiError::temporary)
    }

    /// Checks an import or a backfill. A refusal is final, so that the command ends at once and shows it.
    pub(crate) fn check_command(self, senders: Senders, flag: &str) -> Result<(), ApiError> {
        self.check(senders, flag).map_err(|reason| ApiError::new(ErrorType::Forbidden, reason))
    }

    fn check(self, senders: Senders, flag: &str) -> Result<(), String> {
        if senders == Senders::Anybody || (senders == Senders::Known && self.is_known) {
            return Ok(());
        }
        Err(format!(
            "this node accepts samples only from clients at localhost: start it with --{flag}, or enforce an auth.yml"
        ))
    }
}

impl<S: Sync> FromRequestParts<S> for PushClient {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let authorized = Authorized::from_request_parts(parts, state).await?;
        Ok(Self { is_known: authorized.is_enforced() || is_local(parts) })
    }
}
