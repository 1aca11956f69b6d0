//! Parses the parts of a request that may contain regular expressions. A pattern of a few bytes can take a second and
//! tens of megabytes to compile, so all but the simplest are compiled off the serving threads, within one budget for
//! the request.

use std::sync::Arc;

use pharos_memory::{Account, MemoryKind};
use pharos_model::regex::{self, REQUEST_BYTES_MAX};
use pharos_node::{App, parse_patterns};
use pharos_query::QueryError;
use pharos_query::exec::context::PHASE_QUEUE;

use super::error::ApiError;
use super::params::Params;

/// Parameters up to this total size are parsed on the serving thread, if they have no pattern.
const INLINE_BYTES_MAX: usize = 4 << 10;

/// Keeps compiled patterns charged to the memory budget of queries until it is dropped.
#[derive(Debug, Default)]
pub(crate) struct PatternMemory {
    _account: Option<Account>,
}

/// Runs `read` within the budget of one request and the query timeout.
pub(crate) async fn parse<T: Send + 'static, E: From<ApiError> + Send + 'static>(
    app: &App,
    read: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<(T, PatternMemory), E> {
    let parsed = tokio::time::timeout(app.flags.query_timeout, parse_patterns(app, REQUEST_BYTES_MAX, read)).await;
    let parsed = parsed.map_err(|_| ApiError::from(QueryError::Timeout { phase: PHASE_QUEUE }))?;
    let (value, bytes) = parsed.map_err(|error| ApiError::bad_data(error.to_string()))?;
    Ok((value?, charge(app, bytes)?))
}

fn charge(app: &App, bytes: usize) -> Result<PatternMemory, ApiError> {
    let account = app.memory.account(MemoryKind::Metadata);
    account.charge_regexes(bytes).map_err(QueryError::from)?;
    Ok(PatternMemory { _account: Some(account) })
}

/// Like [`parse`], for a function of the request's parameters.
pub(crate) async fn parse_params<T: Send + 'static, E: From<ApiError> + Send + 'static>(
    app: &Arc<App>,
    params: &Params,
    read: impl Fn(&App, &Params) -> Result<T, E> + Send + 'static,
) -> Result<(T, PatternMemory), E> {
    if is_quick(params) {
        return Ok((read(app, params)?, PatternMemory::default()));
    }
    if let Some((value, bytes)) = regex::if_quick(params.iter().map(|(_, value)| value), || read(app, params)) {
        return Ok((value?, charge(app, bytes)?));
    }
    let shared = app.clone();
    let params = params.clone();
    parse(app, move || read(&shared, &params)).await
}

/// Every matcher with a pattern contains a tilde. The Alertmanager's `receiver` is a bare pattern.
fn is_quick(params: &Params) -> bool {
    params.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() <= INLINE_BYTES_MAX
        && params.iter().all(|(name, value)| name != "receiver" && !value.contains('~'))
}
