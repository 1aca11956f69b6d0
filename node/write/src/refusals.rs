//! Keeps the newest refused push for each tenant and reason, and logs a bounded number of them.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use parking_lot::Mutex;
use pharos_model::{Clock, TenantId, TimestampMs};
use serde::{Deserialize, Serialize};
use tracing::warn;

/// Maximum number of refusals that a node keeps. Beyond it, the older half is dropped.
const KEPT_MAX: usize = 20_000;
const KEPT_FOR: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of refusals in a response.
pub(crate) const LISTED_MAX: usize = 1_000;
/// Maximum length of the message, and of the series.
const TEXT_BYTES_MAX: usize = 768;
/// Each tenant and reason is logged once in this time, so that a sender that retries does not flood the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of refusals that are logged in one interval.
const LOGGED_MAX: usize = 100;
/// A tenant counts as being refused for this long. It spans the range of the alert.
const LATELY: Duration = Duration::from_secs(10 * 60);

/// Some samples of a push, or all of it, that were not stored.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The value of the label `reason`.
    pub reason: &'static str,
    pub example: Example,
}

/// What is known about a refusal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Example {
    /// The number of refused samples, or `None` if the request was refused as a whole.
    pub samples: Option<usize>,
    /// One of their series. It is empty if none was read.
    pub series: String,
    pub message: String,
    pub client: Client,
}

/// The sender of a push. What is unknown is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Client {
    pub address: String,
    /// The header `X-Forwarded-For`, which names the sender behind a load balancer. It is not verified.
    pub forwarded_for: String,
    pub user_agent: String,
    pub identity: String,
}

/// A refusal as nodes report it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedRefusal {
    pub tenant: String,
    pub reason: String,
    pub at_ms: TimestampMs,
    pub example: Example,
}

#[derive(Debug, Default)]
pub struct RefusalLog(Mutex<State>);

/// Times of type `Duration` are monotonic.
#[derive(Debug, Default)]
struct State {
    newest: HashMap<(TenantId, &'static str), Kept>,
    interval_ends: Duration,
    /// The tenants and reasons that were logged in the current interval.
    logged: HashSet<(TenantId, &'static str)>,
}

#[derive(Debug)]
struct Kept {
    at: Duration,
    at_ms: TimestampMs,
    example: Example,
}

impl RefusalLog {
    pub(crate) fn record(&self, tenant: &TenantId, Refusal { reason, mut example }: Refusal, clock: &dyn Clock) {
        for text in [&mut example.message, &mut example.series] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.shrink_to_fit();
        }
        let key = (tenant.clone(), reason);
        let at = clock.monotonic();

        if self.0.lock().takes_log_line(&key, at) {
            let Example { samples, series, message, client } = &example;
            let Client { address, forwarded_for, user_agent, identity } = client;
            warn!(
                %tenant, reason, client = address, forwarded_for, user_agent, identity, samples, series, err = message,
                "refused a push"
            );
        }
        self.0.lock().keep(key, Kept { at, at_ms: clock.now_ms(), example });
    }

    /// Returns the refusals of one tenant or of all, newest first.
    pub(crate) fn newest(&self, only: Option<&str>, now: Duration) -> Vec<RecordedRefusal> {
        let state = self.0.lock();
        let is_wanted = |tenant: &TenantId| only.is_none_or(|only| only == tenant.as_str());
        let current = state.newest.iter().filter(|((tenant, _), kept)| is_wanted(tenant) && now < kept.at + KEPT_FOR);
        let mut found: Vec<_> = current.collect();
        found.sort_by_key(|(key, kept)| (Reverse(kept.at), *key));

        let mut listed = Vec::new();
        for ((tenant, reason), kept) in found.into_iter().take(LISTED_MAX) {
            listed.push(RecordedRefusal {
                tenant: tenant.to_string(),
                reason: (*reason).to_owned(),
                at_ms: kept.at_ms,
                example: kept.example.clone(),
            });
        }
        listed
    }

    pub(crate) fn tenants_refused_lately(&self, now: Duration) -> HashSet<TenantId> {
        let state = self.0.lock();
        state.newest.iter().filter(|(_, kept)| now < kept.at + LATELY).map(|((tenant, _), _)| tenant.clone()).collect()
    }

    pub(crate) fn forget(&self, tenant: &TenantId) {
        self.0.lock().newest.retain(|(of, _), _| of != tenant);
    }
}

impl State {
    fn takes_log_line(&mut self, key: &(TenantId, &'static str), now: Duration) -> bool {
        if now >= self.interval_ends {
            self.interval_ends = now + LOG_INTERVAL;
            self.logged.clear();
        }
        self.logged.len() < LOGGED_MAX && self.logged.insert(key.clone())
    }

    fn keep(&mut self, key: (TenantId, &'static str), kept: Kept) {
        if self.newest.len() >= KEPT_MAX && !self.newest.contains_key(&key) {
            let mut times: Vec<_> = self.newest.values().map(|kept| kept.at).collect();
            let median = *times.select_nth_unstable(KEPT_MAX / 2).1;
            self.newest.retain(|_, kept| kept.at > median);
        }
        self.newest.insert(key, kept);
    }
}

#[cfg(test)]
mod tests {
    use pharos_model::clock::ManualClock;

    use super::*;

    fn tenant(number: usize) -> TenantId {
        TenantId::new(&format!("t{number}")).unwrap()
    }

    #[test]
    fn the_newest_refusals_are_kept_within_a_bound_for_a_day() {
        let log = RefusalLog::default();
        let clock = ManualClock::at(0);
        for number in 0..=KEPT_MAX {
            clock.advance(Duration::from_millis(1));
            let example = Example { message: "ä".repeat(TEXT_BYTES_MAX), ..Example::default() };
            log.record(&tenant(number), Refusal { reason: "too_old", example }, &clock);
        }

        assert_eq!(log.0.lock().newest.len(), KEPT_MAX / 2);
        let all = log.newest(None, clock.monotonic());
        assert_eq!((all.len(), all[0].example.message.len()), (LISTED_MAX, TEXT_BYTES_MAX));
        assert_eq!(log.newest(Some(tenant(KEPT_MAX).as_str()), clock.monotonic()), all[..1]);
        assert_eq!(log.newest(None, clock.monotonic() + KEPT_FOR), []);
    }

    #[test]
    fn each_tenant_and_reason_is_logged_once_in_an_interval_up_to_a_bound() {
        let mut state = State::default();
        let mut logged = |tenants: usize, now: Duration| {
            (0..tenants).filter(|number| state.takes_log_line(&(tenant(*number), "too_old"), now)).count()
        };
        assert_eq!([logged(3, Duration::ZERO), logged(3, LOG_INTERVAL / 2)], [3, 0]);
        assert_eq!(logged(10_000, LOG_INTERVAL), LOGGED_MAX);
    }

    #[test]
    fn a_refusal_of_protocol_version_10_is_read() {
        let kept = r#"{"tenant":"a","reason":"too_old","at_ms":7,"example":{"samples":2,"series":"{n=\"1\"}","message":"m","client":{"address":"192.0.2.1","forwarded_for":"","user_agent":"u","identity":"i"}}}"#;
        let refusal: RecordedRefusal = serde_json::from_str(kept).unwrap();
        assert_eq!(serde_json::to_string(&refusal).unwrap(), kept);
    }
}
