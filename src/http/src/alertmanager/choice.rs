//! Parses the query parameters that filter alerts, groups and silences.

use pharos_alertmanager::api::{AlertFilter, SilenceFilter};
use pharos_alertmanager::matcher::{Grammar, matcher, parse_matcher};
use pharos_model::{MatchOp, Matcher};

use super::super::params::Params;
use super::response::Rejection;

/// Parses the filter for alerts and groups. `muted` applies only to groups.
pub(super) fn of_alerts(params: &Params, grammar: Grammar) -> Result<AlertFilter, Rejection> {
    let matchers = matchers(params, "filter", grammar).map_err(Rejection::bad_request)?;
    // Anchor the pattern here, because error messages show the anchored form.
    let whole = params.get("receiver").map(|pattern| format!("^(?:{pattern})$"));
    let receiver = whole.map(|pattern| matcher(MatchOp::Regex, "receiver", &pattern)).transpose();
    let receiver =
        receiver.map_err(|error| Rejection::bad_request(format!("failed to parse receiver param: {error}")))?;
    Ok(AlertFilter {
        matchers,
        receiver,
        receiver_matchers: of_receivers(params, grammar)?,
        active: is_on(params, "active"),
        silenced: is_on(params, "silenced"),
        inhibited: is_on(params, "inhibited"),
        muted: is_on(params, "muted"),
    })
}

pub(super) fn of_receivers(params: &Params, grammar: Grammar) -> Result<Vec<Matcher>, Rejection> {
    let matchers = matchers(params, "receiver_matchers", grammar);
    matchers.map_err(|error| Rejection::bad_request(format!("failed to parse receiver_matchers param: {error}")))
}

pub(super) fn of_silences(params: &Params, grammar: Grammar) -> Result<SilenceFilter, Rejection> {
    Ok(SilenceFilter {
        matchers: matchers(params, "filter", grammar).map_err(Rejection::bad_request)?,
        active: is_on(params, "active"),
        pending: is_on(params, "pending"),
        expired: is_on(params, "expired"),
    })
}

fn matchers(params: &Params, name: &str, grammar: Grammar) -> Result<Vec<Matcher>, String> {
    let read = |text| parse_matcher(text, grammar).map(|parsed| parsed.value).map_err(|error| error.to_string());
    params.all(name).map(read).collect()
}

/// Parses a boolean parameter. It is true if absent or empty, and false for any value that is not in `YES`.
fn is_on(params: &Params, name: &str) -> bool {
    const YES: [&str; 10] = ["true", "1", "yes", "ok", "y", "on", "selected", "checked", "t", "enabled"];
    let given = params.all(name).last().filter(|text| !text.is_empty());
    given.is_none_or(|text| YES.contains(&&*text.to_ascii_lowercase()))
}
