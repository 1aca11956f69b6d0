//! `rules/backtest`: shows when alerting rules would have fired, and which receivers would have been notified.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::TimeRange;
use pharos_model::duration::format_ms;
use pharos_model::labels::quote;
use pharos_node::backtest::Backtest;
use pharos_node::{App, RuleSet};

use super::json_response;
use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};
use crate::guarded_body::until_sent;
use crate::json;
use crate::params::Params;
use crate::request_origin::RequestOrigin;

const SINCE_MS_DEFAULT: i64 = 24 * 3_600_000;
const LIMIT_DEFAULT: usize = 10_000;

pub(super) async fn run(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    RequestOrigin(origin): RequestOrigin,
    params: Params,
) -> Result<Response, ApiError> {
    let tenant = authorized.tenant()?;
    let range = past_range(&app, &params, Some(SINCE_MS_DEFAULT))?;
    let limit = if params.get("limit").is_some() { params.limit()?.unwrap_or(usize::MAX) } else { LIMIT_DEFAULT };
    let file = params.get("file").unwrap_or_default();
    // An empty file is valid, so that a new file can be compared with nothing.
    let rules = params.all("rules").next();
    let set = match (rules, params.get("expr"), params.get("group")) {
        (Some(rules), None, _) => RuleSet::uploaded(&app, &tenant, file, rules.into()).await?,
        (None, Some(expr), None) => RuleSet::uploaded(&app, &tenant, file, rule_file(expr, &params)?.into()).await?,
        (None, None, Some(_)) => RuleSet::loaded(&app, &tenant, file).await?,
        _ => return Err(ApiError::bad_data("pass either \"rules\", or \"expr\", or \"file\" and \"group\"")),
    };
    let [group, rule] = ["group", "rule"].map(|name| params.get(name).map(str::to_owned));
    let backtest = Backtest { tenant, origin, groups: set.groups, group, rule, range, limit };
    let is_found = backtest.groups.iter().any(|it| it.group.rules.iter().any(|rule| backtest.selects(it, rule)));
    if !is_found && (backtest.group.is_some() || backtest.rule.is_some()) {
        return Err(ApiError::new(ErrorType::NotFound, "no alerting rule has this file, group and name"));
    }
    let (body, memory) = backtest.run(&app, |report| json::data_body(report, &[], &[])).await?;
    Ok(until_sent(json_response(body), memory))
}

/// Parses `since` or `start`, and `end`, which is at most the current time.
pub(super) fn past_range(app: &App, params: &Params, since_ms_default: Option<i64>) -> Result<TimeRange, ApiError> {
    let now_ms = app.clock.now_ms();
    let end_ms = params.time_or("end", now_ms)?.min(now_ms);
    let start_ms = match (params.get("start"), params.duration_ms("since")?, since_ms_default) {
        (Some(_), None, _) => params.required_time("start")?,
        (None, Some(since_ms), _) | (None, None, Some(since_ms)) => end_ms.saturating_sub(since_ms),
        _ => return Err(ApiError::bad_data("pass either \"since\" or \"start\"")),
    };
    if !(0..end_ms).contains(&start_ms) {
        return Err(ApiError::bad_data("the range must start in the past, before its end, and not before 1970"));
    }
    Ok(TimeRange::new(start_ms, end_ms))
}

/// Returns a rule file whose only rule alerts on an expression.
fn rule_file(expr: &str, params: &Params) -> Result<String, ApiError> {
    let duration = |name: &str| match params.duration_ms(name)?.unwrap_or(0) {
        ..0 => Err(ApiError::invalid_parameter(name, "must not be negative")),
        ms => Ok(format!("{name}: {}", format_ms(ms))),
    };
    let label = |pair: &str| match pair.split_once('=') {
        Some((name, value)) => Ok(format!("{}: {}", quote(name), quote(value))),
        None => Err(ApiError::invalid_parameter("label", "must be NAME=VALUE")),
    };
    let labels = params.all("label").map(label).collect::<Result<Vec<String>, ApiError>>()?.join(", ");
    let name = quote(params.get("name").unwrap_or("Backtest"));
    let expr = quote(expr);
    let interval = duration("interval")?;
    let hold = duration("for")?;
    let keep = duration("keep_firing_for")?;
    let rule = format!("{{alert: {name}, expr: {expr}, {hold}, {keep}, labels: {{{labels}}}}}");
    Ok(format!("groups: [{{name: backtest, {interval}, rules: [{rule}]}}]"))
}
