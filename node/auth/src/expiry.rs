//! Announces the expiry of the identities in `auth.yml`, in a metric and in the cluster status.

use pharos_model::time::rfc3339;
use pharos_model::{TimestampMs, metrics};
use prometheus::{IntGaugeVec, Registry};

use crate::AuthState;

/// An expiry is a problem from this long before it. `PharosIdentityExpires` has the same threshold.
const WARNING_MS: i64 = 14 * 24 * 3600 * 1000;
/// Maximum number of identities that the status names.
const NAMED_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct ExpiryMetric(IntGaugeVec);

impl ExpiryMetric {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let name = "pharos_auth_identity_expiry_timestamp_seconds";
        let help = "Expiry time of each identity in auth.yml that has one.";
        metrics::gauges(registry, name, help, &["identity"]).map(Self)
    }

    pub(super) fn show(&self, state: &AuthState) {
        self.0.reset();
        for (expires_ms, name) in expiries(state) {
            self.0.with_label_values(&[name]).set(expires_ms / 1000);
        }
    }
}

/// Returns a sentence for each identity that has expired or soon will, the earliest first.
pub(super) fn problems(state: &AuthState, now_ms: TimestampMs) -> Vec<String> {
    let mut due = expiries(state);
    due.retain(|(expires_ms, _)| expires_ms - now_ms < WARNING_MS);
    due.sort_unstable();

    let mut problems = Vec::new();
    for (expires_ms, name) in due.iter().take(NAMED_MAX) {
        let verb = if *expires_ms <= now_ms { "expired" } else { "expires" };
        let time = rfc3339(*expires_ms);
        problems.push(format!("The identity {name} {verb} at {time}. Renew or remove it in auth.yml."));
    }
    if due.len() > NAMED_MAX {
        problems.push(format!("In all, {} identities have expired or soon will.", due.len()));
    }
    problems
}

fn expiries(state: &AuthState) -> Vec<(TimestampMs, &str)> {
    let AuthState::Policy(policy) = state else { return Vec::new() };
    policy.identities().filter_map(|identity| Some((identity.expires_ms?, identity.name.as_str()))).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Policy;

    const EXPIRES_MS: i64 = 30 * 24 * 3600 * 1000;

    /// Returns a policy with one identity that never expires, and some that do at `EXPIRES_MS`.
    fn state(expiring: usize) -> AuthState {
        let entry = |number| format!("{{name: i{number}, user: u{number}, expires: '1970-01-31T00:00:00Z'}}");
        let entries: Vec<String> = (0..expiring).map(entry).collect();
        let text = format!("identities: [{{name: lasting, user: u}}, {}]", entries.join(", "));
        AuthState::Policy(Arc::new(Policy::read(&text).unwrap().unwrap()))
    }

    #[test]
    fn an_expiry_is_a_problem_from_two_weeks_before_it() {
        let text = |now_ms| problems(&state(1), now_ms).concat();
        assert_eq!(text(EXPIRES_MS - WARNING_MS), "");
        assert!(text(EXPIRES_MS - WARNING_MS + 1).starts_with("The identity i0 expires at 1970-01-31T00:00:00"));
        assert!(text(EXPIRES_MS).starts_with("The identity i0 expired at"));
    }

    #[test]
    fn many_expiries_are_counted() {
        let found = problems(&state(25), EXPIRES_MS);
        assert_eq!(found[NAMED_MAX..], ["In all, 25 identities have expired or soon will."]);
    }

    #[test]
    fn the_metric_has_only_the_identities_of_the_current_document() {
        let registry = Registry::new();
        let metric = ExpiryMetric::register(&registry).unwrap();
        metric.show(&state(1));
        assert_eq!(metric.0.with_label_values(&["i0"]).get(), EXPIRES_MS / 1000);
        metric.show(&AuthState::Open);
        assert!(registry.gather().is_empty());
    }
}
