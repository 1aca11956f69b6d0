//! Decides whether a refused request shows a limit of the old system, or a failure.
//!
//! The status does not tell: Thanos responds with 422 both to a query that is too large and while a store is down.
//! Invariant: only a message that is listed here is a limit. Everything else is a failure.

use http::StatusCode;

/// Messages with which a server refuses to read so much.
const TOO_LARGE: [&str; 18] = [
    // Prometheus, and the systems that use its engine.
    "would load too many samples",
    "exceeded maximum resolution",
    // The stores of Thanos and Cortex.
    "exceeded series limit",
    "exceeded chunks limit",
    "exceeded bytes limit",
    "failed to send series: limit",
    "failed to send samples: limit",
    // Cortex, and the query frontend of Thanos.
    "the query time range exceeds the limit",
    "query hit the max number of",
    "query hit the aggregated",
    // Mimir.
    "err-mimir-max-",
    // VictoriaMetrics. Its messages about timeouts and overload name other flags that begin with `-search.max`.
    "-search.maxSamplesPer",
    "-search.maxUniqueTimeseries",
    "timeseries exceeds",
    "-search.maxPoints",
    "-search.maxResponseSeries",
    "-search.maxQueryLen",
    "not enough memory for processing",
];
/// Messages that say that an expression is invalid, or cannot be evaluated on the series that it selects.
const INVALID_EXPRESSION: [&str; 10] = [
    "parse error",
    "cannot parse",
    "invalid parameter \"query\"",
    "invalid expression type",
    "same labelset",
    "duplicate output timeseries",
    "duplicate time series on the",
    "many-to-many matching not allowed",
    "found duplicate series for the match group",
    "multiple matches for labels",
];
/// VictoriaMetrics sends this with status 400 instead of 404.
const UNKNOWN_PATH: &str = "unsupported path requested";

/// The reason why something cannot be compared.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Unanswered {
    /// Another attempt would end in the same way, for example because the old system lacks the route.
    #[error("{0}")]
    Unsupported(String),
    /// A smaller request may succeed.
    #[error("{0}")]
    TooLarge(String),
    #[error("Pharos rejects it: {0}")]
    Rejected(String),
    #[error("{0}")]
    Failed(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    /// Every system has it.
    Required,
    Optional,
}

pub(super) fn is_invalid_request(status: StatusCode) -> bool {
    matches!(status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY)
}

/// Classifies an error of the old system by its whole `message`. The result carries the shorter `reason`.
pub(super) fn classify(route: Route, status: StatusCode, message: &str, reason: String) -> Unanswered {
    let says = |phrases: &[&str]| is_invalid_request(status) && phrases.iter().any(|phrase| message.contains(phrase));
    let is_absent = says(&[UNKNOWN_PATH])
        || matches!(status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED | StatusCode::NOT_IMPLEMENTED);

    if says(&TOO_LARGE) {
        Unanswered::TooLarge(reason)
    } else if says(&INVALID_EXPRESSION) || (is_absent && route == Route::Optional) {
        Unanswered::Unsupported(reason)
    } else {
        Unanswered::Failed(reason)
    }
}

/// Turns the response of a route that the old system lacks into `None`.
pub(super) fn optional<T>(answer: Result<T, Unanswered>) -> Result<Option<T>, Unanswered> {
    match answer {
        Err(Unanswered::Unsupported(_)) => Ok(None),
        answer => answer.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_message_is_a_limit() {
        for (route, status, message, is_failure) in [
            (Route::Required, 422, "expanding series: rpc error: code = Unavailable", true),
            (Route::Required, 422, "query processing would load too many samples into memory", false),
            (Route::Required, 400, "1:5: parse error: unknown function", false),
            (Route::Required, 422, "cannot select more than -search.maxSamplesPerQuery=1000 samples", false),
            (Route::Required, 422, "not enough memory for processing up, which returns 9 data points", false),
            (Route::Required, 422, "since -search.maxConcurrentRequests=8 concurrent requests are executed", true),
            (Route::Required, 422, "timeout exceeded: increase `-search.maxQueryDuration`", true),
            (Route::Required, 422, "failed to fetch some blocks (err-mimir-store-consistency-check-failed)", true),
            (Route::Required, 400, "Bad Request", true),
            (Route::Required, 503, "exceeded series limit", true),
            (Route::Required, 404, "not found", true),
            (Route::Optional, 404, "not found", false),
            (Route::Optional, 422, "rpc error", true),
        ] {
            let kind = classify(route, StatusCode::from_u16(status).unwrap(), message, String::new());
            assert_eq!(matches!(kind, Unanswered::Failed(_)), is_failure, "{status} {message}");
        }
    }
}
