//! Counts and logs the requests that are not authorized, and builds the responses to them.

use std::collections::HashSet;

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, header};
use parking_lot::Mutex;
use pharos_auth::Refusal;
use pharos_model::metrics;
use prometheus::{IntCounterVec, Opts, Registry};
use tracing::warn;

use crate::error::{ApiError, ErrorType};

const REASONS: [&str; 5] = ["credentials", "role", "tenant", "no_policy", "no_signing_key"];
/// Each kind of refusal is logged once in this time, so that a sender that retries does not flood the log.
const LOG_INTERVAL_MS: i64 = 60_000;
/// Maximum number of refusals that are logged in one interval.
const LOGGED_MAX: usize = 100;

/// A request that is not allowed.
#[derive(Debug)]
pub(super) struct Refused<'a> {
    /// The name of the identity, which is empty if there is none.
    pub identity: &'a str,
    pub route: &'a str,
    pub client: String,
    pub refusal: &'a Refusal,
    pub is_enforced: bool,
}

#[derive(Debug)]
pub(crate) struct Refusals {
    total: IntCounterVec,
    logged: Mutex<Logged>,
}

/// The refusals that were logged in one interval.
#[derive(Debug, Default)]
struct Logged {
    interval: i64,
    /// The identity, route and reason of each.
    kinds: HashSet<[String; 3]>,
}

impl Refusals {
    pub(crate) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let help = "Requests that auth.yml does not allow, or that lack the operator token. In the mode report, they are served anyway.";
        let total = IntCounterVec::new(Opts::new("pharos_auth_refused_total", help), &["mode", "reason"])?;
        for labels in ["enforce", "report"].into_iter().flat_map(|mode| REASONS.map(|reason| [mode, reason])) {
            total.with_label_values(&labels).reset();
        }
        Ok(Self { total: metrics::register(registry, total)?, logged: Mutex::default() })
    }

    pub(super) fn record(&self, refused: &Refused<'_>, now_ms: i64) {
        let Refused { identity, route, client, refusal, is_enforced } = refused;
        let mode = if *is_enforced { "enforce" } else { "report" };
        let reason = reason(refusal);
        self.total.with_label_values(&[mode, reason]).inc();
        let mut logged = self.logged.lock();
        let interval = now_ms / LOG_INTERVAL_MS;
        if logged.interval != interval {
            *logged = Logged { interval, kinds: HashSet::new() };
        }
        if logged.kinds.len() < LOGGED_MAX && logged.kinds.insert([*identity, *route, reason].map(str::to_owned)) {
            warn!(mode, identity, client, route, reason = %refusal, "a request is not allowed");
        }
    }
}

fn reason(refusal: &Refusal) -> &'static str {
    let [credentials, role, tenant, no_policy, no_signing_key] = REASONS;
    match refusal {
        Refusal::NoCredentials
        | Refusal::UnknownCredentials
        | Refusal::Expired(_)
        | Refusal::InvalidJwt(_)
        | Refusal::NoOperatorToken => credentials,
        Refusal::NoGrant { .. }
        | Refusal::NoRole(_)
        | Refusal::UnusedClaims { .. }
        | Refusal::OnlyAnonymous
        | Refusal::Restricted(_) => role,
        Refusal::AmbiguousTenant(_) | Refusal::InvalidTenant(_) => tenant,
        Refusal::NoPolicy => no_policy,
        Refusal::NoSigningKey => no_signing_key,
    }
}

pub(crate) fn response(refusal: &Refusal) -> Response {
    let text = refusal.to_string();
    match refusal {
        Refusal::NoCredentials
        | Refusal::UnknownCredentials
        | Refusal::Expired(_)
        | Refusal::InvalidJwt(_)
        | Refusal::NoOperatorToken => {
            let challenge = [(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"Pharos\""))];
            (challenge, ApiError::new(ErrorType::Unauthorized, text)).into_response()
        }
        Refusal::NoGrant { .. }
        | Refusal::NoRole(_)
        | Refusal::UnusedClaims { .. }
        | Refusal::OnlyAnonymous
        | Refusal::Restricted(_) => ApiError::new(ErrorType::Forbidden, text).into_response(),
        Refusal::AmbiguousTenant(_) | Refusal::InvalidTenant(_) => ApiError::bad_data(text).into_response(),
        // Senders drop their samples after a 4xx status, and the fault is not theirs.
        Refusal::NoPolicy | Refusal::NoSigningKey => ApiError::temporary(text).into_response(),
    }
}
