//! `parse_matchers`: parses the matchers of a silence, which the Alertmanager's API takes only as objects.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use pharos_alertmanager::matcher::parse_typed;
use pharos_model::{MatchOp, Matcher};
use pharos_node::App;
use serde_json::{Value, json};

use super::success;
use crate::error::ApiError;
use crate::params::Params;
use crate::patterns::parse_params;

const TEXT_BYTES_MAX: usize = 64 << 10;

pub(super) async fn parse(State(app): State<Arc<App>>, params: Params) -> Result<Response, ApiError> {
    let (matchers, _patterns) = parse_params(&app, &params, read).await?;
    Ok(success(&Value::from_iter(matchers.iter().map(shown))))
}

fn read(app: &App, params: &Params) -> Result<Vec<Matcher>, ApiError> {
    let text = params.get("matchers").unwrap_or_default();
    if text.len() > TEXT_BYTES_MAX {
        return Err(ApiError::invalid_parameter("matchers", format!("longer than {TEXT_BYTES_MAX} bytes")));
    }
    parse_typed(text, app.flags.alertmanager.grammar).map_err(|error| ApiError::bad_data(error.to_string()))
}

fn shown(matcher: &Matcher) -> Value {
    let is_regex = matches!(matcher.op, MatchOp::Regex | MatchOp::NotRegex);
    let is_equal = matches!(matcher.op, MatchOp::Equal | MatchOp::Regex);
    json!({"name": matcher.name, "value": matcher.value, "isRegex": is_regex, "isEqual": is_equal})
}
