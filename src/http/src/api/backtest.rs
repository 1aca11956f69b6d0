//! `rules/backtest`: shows when alerting rules would have fired, and which receivers would have been notified.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_model::duration::format_ms;
use pharos_model::labels::quote;
use pharos_model::{TenantId, TimeRange};
use pharos_node::backtest::Backtest;
use pharos_node::{App, RuleSet};
use pharos_rules::group::Rule;

use super::json_response;
use crate::authorization::Authorized;
use crate::error::{ApiError, ErrorType};
use crate::guarded_body::until_sent;
use crate::json;
use crate::params::Params;
use crate::request_origin::RequestOrigin;

const SINCE_MS_DEFAULT: i64 = 24 * 3_600_000;
const LIMIT_DEFAULT: usize = 10_000;
/// The parameters that pick one loaded rule or change it.
const EDITS: [&str; 5] = ["nth", "expr", "for", "keep_firing_for", "label"];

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
    let [group, rule] = ["group", "rule"].map(|name| params.get(name).map(str::to_owned));
    let set = match (rules, params.get("expr"), &group) {
        (Some(rules), None, _) => RuleSet::uploaded(&app, &tenant, file, rules.into()).await?,
        (None, Some(expr), None) => RuleSet::uploaded(&app, &tenant, file, rule_file(expr, &params)?.into()).await?,
        (None, _, Some(group)) => {
            let mut set = RuleSet::loaded(&app, &tenant, file).await?;
            if EDITS.iter().any(|name| params.get(name).is_some()) {
                edit(&app, &tenant, &mut set, group, &params).await?;
            }
            set
        }
        _ => return Err(ApiError::bad_data("pass either \"rules\", or \"expr\", or \"file\" and \"group\"")),
    };
    let backtest = Backtest { tenant, origin, groups: set.groups, group, rule, range, limit };
    let is_found = backtest.groups.iter().any(|it| it.group.rules.iter().any(|rule| backtest.selects(it, rule)));
    if !is_found && (backtest.group.is_some() || backtest.rule.is_some()) {
        return Err(no_such_rule());
    }
    let (body, memory) = backtest.run(&app, |report| json::data_body(report, &[], &[])).await?;
    Ok(until_sent(json_response(body), memory))
}

/// Changes one alerting rule of a loaded group, and removes the others with its name. The group keeps its evaluation times,
/// its `query_offset` and its recording rules.
async fn edit(app: &App, tenant: &TenantId, set: &mut RuleSet, group: &str, params: &Params) -> Result<(), ApiError> {
    if let Some(name) = ["name", "interval"].into_iter().find(|name| params.get(name).is_some()) {
        return Err(ApiError::invalid_parameter(name, "cannot be changed for a loaded rule"));
    }
    let configured = set.groups.iter_mut().find(|it| it.group.name == group).ok_or_else(no_such_rule)?;
    let rules = &mut Arc::make_mut(configured).group.rules;
    let name = params.get("rule").ok_or_else(|| ApiError::invalid_parameter("rule", "is required for a change"))?;
    let is_named = |rule: &Rule| matches!(rule, Rule::Alerting(_)) && rule.name() == name;

    let named: Vec<usize> = (0..rules.len()).filter(|at| is_named(&rules[*at])).collect();
    let nth = match params.count("nth")? {
        None if named.len() > 1 => return Err(ApiError::bad_data("several rules have this name: pass \"nth\"")),
        nth => nth.unwrap_or(0),
    };
    let at = *named.get(nth).ok_or_else(no_such_rule)?;

    let text = rule_file(params.get("expr").unwrap_or(rules[at].source()), params)?;
    let parsed = RuleSet::uploaded(app, tenant, "", text.into()).await?;
    if let (Rule::Alerting(rule), Rule::Alerting(given)) = (&mut rules[at], &parsed.groups[0].group.rules[0]) {
        rule.query.clone_from(&given.query);
        rule.source.clone_from(&given.source);
        rule.hold_ms = params.get("for").map_or(rule.hold_ms, |_| given.hold_ms);
        rule.keep_firing_ms = params.get("keep_firing_for").map_or(rule.keep_firing_ms, |_| given.keep_firing_ms);
        rule.labels.extend(given.labels.clone());
        rule.labels.retain(|name, _| given.labels.get(name).is_none_or(|value| !value.text().is_empty()));
    }

    for other in named.into_iter().rev().filter(|other| *other != at) {
        rules.remove(other);
    }
    Ok(())
}

fn no_such_rule() -> ApiError {
    ApiError::new(ErrorType::NotFound, "no alerting rule has this file, group and name")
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
