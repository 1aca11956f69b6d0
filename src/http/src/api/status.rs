//! The `status/*` and `/version` endpoints.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use pharos_model::time::rfc3339_millis;
use pharos_model::{TimeRange, TimestampMs, byte_size, duration};
use pharos_node::{App, IndexRequest, build_info, notices};
use pharos_storage::index::stats::NamedCount;
use serde_json::{Value, json};

use super::super::error::ApiError;
use super::super::params::Params;
use super::success;
use crate::alerting_tenant::BelowMimir;
use crate::authorization::Authorized;

/// The default and the maximum number of entries in each list of `status/tsdb`.
const TSDB_LIMIT_DEFAULT: usize = 10;
const TSDB_LIMIT_MAX: usize = 10_000;

pub(crate) async fn config(State(app): State<Arc<App>>) -> Response {
    success(&json!({"yaml": app.config().loaded.yaml}))
}

/// Returns the flags. Tools such as pint read the retention here, so it is the one in effect, wherever it was set.
pub(crate) async fn flags(State(app): State<Arc<App>>) -> Response {
    let mut texts = app.flags.texts.clone();
    let given = &app.flags.node;
    let in_effect = app.node.retention().expected().rule();

    let given_ms = given.retention_time.map(|time| time.as_millis() as i64);
    if given_ms.is_none() || given_ms != in_effect.time_ms {
        texts.insert("storage.tsdb.retention.time".into(), duration::format_ms(in_effect.time_ms.unwrap_or(0)));
    }
    if given.retention_bytes.is_none() || given.retention_bytes != in_effect.bytes {
        texts.insert("storage.tsdb.retention.size".into(), byte_size::format(in_effect.bytes.unwrap_or(0) as i64));
    }
    success(&texts)
}

/// Returns the warnings that were logged when the flags and the configuration were read. Most are about settings that
/// have no effect.
pub(crate) async fn warnings(State(app): State<Arc<App>>) -> Response {
    success(&json!({"flags": app.flags.warnings, "config": app.config().loaded.warnings}))
}

pub(crate) async fn build_info(below_mimir: Option<Extension<BelowMimir>>) -> Response {
    let mut fields = build_info_fields();
    if below_mimir.is_some() {
        // Grafana enables its editors when it sees these.
        fields["features"] = json!({"ruler_config_api": "true", "alertmanager_config_api": "true"});
    }
    success(&fields)
}

/// Returns the build information without the API envelope, for `/version`.
pub(crate) async fn version() -> Response {
    super::json_response(build_info_fields().to_string().into_bytes())
}

fn build_info_fields() -> Value {
    json!({
        "version": build_info::PROMETHEUS_VERSION,
        "revision": build_info::REVISION,
        "branch": build_info::BRANCH,
        "buildUser": "",
        "buildDate": "",
        "goVersion": "",
    })
}

pub(crate) async fn runtime_info(State(app): State<Arc<App>>) -> Response {
    let config = app.config();
    let hostname = rustix::system::uname().nodename().to_string_lossy().into_owned();

    success(&json!({
        "startTime": rfc3339_millis(app.started_ms),
        "CWD": std::env::current_dir().map(|path| path.display().to_string()).unwrap_or_default(),
        "hostname": hostname,
        "serverTime": rfc3339_millis(app.clock.now_ms()),
        "reloadConfigSuccess": config.last_reload_successful,
        "lastConfigTime": rfc3339_millis(config.loaded_ms),
        "corruptionCount": app.node.corruptions(),
        "goroutineCount": 0,
        "GOMAXPROCS": app.flags.node.cores,
        "GOMEMLIMIT": 0,
        "GOGC": "",
        "GODEBUG": "",
        "storageRetention": app.node.retention().text(),
    }))
}

pub(crate) async fn tsdb(
    State(app): State<Arc<App>>,
    authorized: Authorized,
    params: Params,
) -> Result<Response, ApiError> {
    let limit = match params.get("limit").map(str::parse::<usize>) {
        None => TSDB_LIMIT_DEFAULT,
        Some(Ok(limit)) if (1..=TSDB_LIMIT_MAX).contains(&limit) => limit,
        Some(_) => {
            return Err(ApiError::bad_data(format!("limit must be a positive number of at most {TSDB_LIMIT_MAX}")));
        }
    };

    let tenant = authorized.tenant()?;
    let requested = |memory| {
        let tenant = tenant.clone();
        let matcher_sets = Vec::new();
        IndexRequest { tenant, matcher_sets, range: TimeRange::ALL, limit, memory, outage: None }
    };
    let (stats, _memory) = app.lookups.run(&tenant, |memory| app.node.head_stats(requested(memory))).await?;

    let entries = |list: &[NamedCount]| -> Vec<Value> {
        list.iter().map(|(name, value)| json!({"name": name, "value": value})).collect()
    };
    Ok(success(&json!({
        "headStats": {
            "numSeries": stats.index.series,
            "numLabelPairs": stats.index.label_pairs,
            "chunkCount": stats.chunks,
            // These defaults are what Prometheus reports for an empty head.
            "minTime": stats.min_ts.unwrap_or(TimestampMs::MAX),
            "maxTime": stats.max_ts.unwrap_or(TimestampMs::MIN),
        },
        "seriesCountByMetricName": entries(&stats.index.series_by_metric),
        "labelValueCountByLabelName": entries(&stats.index.values_by_label),
        "memoryInBytesByLabelName": entries(&stats.index.value_bytes_by_label),
        "seriesCountByLabelValuePair": entries(&stats.index.series_by_pair),
    })))
}

/// Returns the notifications that the web UI shows on every page.
pub(crate) async fn notifications(State(app): State<Arc<App>>, authorized: Authorized) -> Response {
    let config = app.config();
    let failed = json!({"text": "Configuration reload has failed.", "date": rfc3339_millis(config.last_attempt_ms), "active": true});

    let refusal = authorized.tenant().ok().and_then(|tenant| app.node.memory_guard().notice(&tenant));
    let refusal =
        refusal.map(|(text, since_ms)| json!({"text": text, "date": rfc3339_millis(since_ms), "active": true}));

    let old_history = app.node.old_history_note();
    let mut texts = Vec::from_iter(app.flags.alertmanager.is_dry_run.then_some(notices::DRY_RUN));
    if authorized.caller().is_none_or(|caller| caller.is_operator()) {
        texts.extend(notices::remote_write_in_dry_run(&app.flags, &config.loaded.config));
        texts.extend(old_history.as_deref());
    }
    let lasting =
        texts.into_iter().map(|text| json!({"text": text, "date": rfc3339_millis(app.started_ms), "active": true}));

    success(
        &(!config.last_reload_successful)
            .then_some(failed)
            .into_iter()
            .chain(refusal)
            .chain(lasting)
            .collect::<Vec<_>>(),
    )
}

/// Responds with 204, which stops the web UI from waiting for live notifications.
pub(crate) async fn live_notifications() -> StatusCode {
    StatusCode::NO_CONTENT
}

/// Always reports that replay is complete, because the WAL is replayed before the API starts serving.
pub(crate) async fn wal_replay() -> Response {
    success(&json!({"min": 0, "max": 1, "current": 1}))
}
