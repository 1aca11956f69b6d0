//! `alert_history`: the timeline of a tenant's alerts and silences, and its noisiest and flapping alerts.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use futures::FutureExt;
use pharos_memory::MemoryKind;
use pharos_model::labels::METRIC_NAME;
use pharos_model::{LabelSet, Matcher, ReadScope, TenantId, TimeRange, TimestampMs};
use pharos_node::{App, known_outages};
use pharos_query::alert_history::events::SilenceVersion;
use pharos_query::alert_history::periods::samples_for;
use pharos_query::alert_history::summary::{Timeline, noisiest};
use pharos_query::alert_history::{ALERTS, History, NOTIFICATIONS, SILENCES};
use pharos_query::{QueryError, QueryOptions, Warning};
use pharos_replica::off_thread;
use pharos_write::tenant_limits::CheckedQuery;
use serde_json::{Value as Json, json};

use super::json_response;
use super::partial::{evaluate, uncached_if_partial};
use crate::error::ApiError;
use crate::json::read_body;
use crate::params::Params;
use crate::patterns::parse_params;
use crate::read_scope::{Scope, lookback_warnings};
use crate::request_origin::RequestOrigin;

const DAY_MS: i64 = 24 * 3_600_000;
const RANGE_DAYS_MAX: i64 = 400;
/// The default length of the lists of alerts and silences.
const LIMIT_DEFAULT: usize = 200;
const RANKED_MAX: usize = 20;

pub(super) async fn alert_history(
    State(app): State<Arc<App>>,
    Scope(scope): Scope,
    RequestOrigin(origin): RequestOrigin,
    params: Params,
) -> Result<Response, ApiError> {
    let now_ms = app.clock.now_ms();
    let range = range(&params, now_ms)?;
    let limit = params.limit()?.unwrap_or(LIMIT_DEFAULT);
    app.node.limits().check_scoped_query(&scope, CheckedQuery::from_length("", range.end_ms - range.start_ms))?;
    let (matchers, _patterns) = parse_params(&app, &params, matchers).await?;

    let options = QueryOptions { origin: Some(origin), scope: Some(scope.clone()), ..QueryOptions::default() };
    let history = History::new(app.memory.account(MemoryKind::Query));
    let mut reader = Reader { app: &app, params: &params, scope, options, history, gaps: BTreeSet::new() };
    let read = samples_for(range, now_ms);
    reader.read_alerts(&matchers, range, read).await?;
    if let Some(matchers) = reader.history.restart_if_partial(&matchers) {
        reader.read_alerts(&matchers, range, read).await?;
    }
    // A silence may have been created long before the range, and changed after it.
    reader.read(SILENCES, &[], TimeRange::new(range.start_ms - RANGE_DAYS_MAX * DAY_MS, now_ms)).await?;

    let Reader { mut history, scope, gaps, .. } = reader;
    let gaps = Vec::from_iter(gaps);
    let warnings = [gaps.clone(), lookback_warnings(&scope, &[matchers], range.start_ms)].concat();
    let render = move || {
        if *scope.first() == TenantId::anonymous() {
            history.remove_external_labels(&app.external_labels());
        }
        history.restore_overwritten_labels();
        let mut data = render(&history, range, read, limit);
        data["recording"] = app.flags.alertmanager.records_history.into();
        data["gaps"] = outages_in(&known_outages(&app), range);
        json_response(read_body(&data, &warnings, &[]))
    };
    Ok(uncached_if_partial(off_thread(render).await, &gaps))
}

fn range(params: &Params, now_ms: TimestampMs) -> Result<TimeRange, ApiError> {
    let end_ms = params.time_or("end", now_ms)?.clamp(0, now_ms);
    let range = TimeRange::new(params.time_or("start", end_ms - DAY_MS)?, end_ms);
    if range.is_empty() {
        return Err(ApiError::invalid_parameter("start", "must not be after the end or in the future"));
    }
    if end_ms.saturating_sub(range.start_ms) > RANGE_DAYS_MAX * DAY_MS {
        return Err(ApiError::invalid_parameter("start", format!("the range is longer than {RANGE_DAYS_MAX} days")));
    }
    Ok(range)
}

fn matchers(app: &App, params: &Params) -> Result<Vec<Matcher>, ApiError> {
    let Some(selector) = params.get("match") else { return Ok(Vec::new()) };
    pharos_promql::parse_metric_selector(selector, &app.parser_options)
        .map_err(|error| ApiError::invalid_parameter("match", error))
}

struct Reader<'a> {
    app: &'a App,
    params: &'a Params,
    scope: ReadScope,
    options: QueryOptions,
    history: History,
    /// The warnings of a partial response.
    gaps: BTreeSet<Warning>,
}

impl Reader<'_> {
    /// Reads the notifications in `range`, and the states in `read`.
    async fn read_alerts(&mut self, matchers: &[Matcher], range: TimeRange, read: TimeRange) -> Result<(), QueryError> {
        // A day at a time, because there is a sample for each evaluation of each alert.
        for start_ms in (read.start_ms..=read.end_ms).step_by(DAY_MS as usize) {
            self.read(ALERTS, matchers, TimeRange::new(start_ms, read.end_ms.min(start_ms + DAY_MS - 1))).await?;
        }
        self.read(NOTIFICATIONS, matchers, range).await
    }

    async fn read(&mut self, metric: &str, matchers: &[Matcher], range: TimeRange) -> Result<(), QueryError> {
        let matchers = [&[Matcher::equal(METRIC_NAME, metric)], matchers].concat();
        let read = |options: QueryOptions| {
            self.app.engine.samples(self.scope.first(), matchers.clone(), range, options).boxed()
        };
        let (outcome, gaps) = evaluate(self.app, &self.scope, self.params, self.options.clone(), read).await?;
        self.gaps.extend(gaps);
        self.history.add_all(&outcome.value)
    }
}

fn render(history: &History, range: TimeRange, read: TimeRange, limit: usize) -> Json {
    let timelines = history.timelines(range, read);
    let silences = history.silences_in(range);
    let noisiest = noisiest(&timelines, range).into_iter().take(RANKED_MAX).map(|(name, noise)| {
        json!({
            "alertname": name,
            "notifications": noise.notifications,
            "firings": noise.firings,
            "firingSeconds": seconds(noise.firing_ms),
        })
    });

    let mut flapping: Vec<_> = timelines.iter().filter(|(_, timeline)| timeline.flaps() > 0).collect();
    flapping.sort_by_cached_key(|(_, timeline)| Reverse(timeline.flaps()));
    let flapping = flapping.into_iter().take(RANKED_MAX).map(|(alert, timeline)| {
        json!({"labels": labels(alert), "flaps": timeline.flaps(), "firings": timeline.firings().count()})
    });

    json!({
        "start": seconds(range.start_ms),
        "end": seconds(range.end_ms),
        "truncated": timelines.len().max(silences.len()) > limit,
        "alerts": Json::from_iter(timelines.iter().take(limit).map(|(alert, it)| timeline(alert, it, range))),
        "noisiest": Json::from_iter(noisiest),
        "flapping": Json::from_iter(flapping),
        "silences": Json::from_iter(silences.into_iter().take(limit).map(silence)),
    })
}

fn outages_in(outages: &[TimeRange], range: TimeRange) -> Json {
    let shown = |outage: &TimeRange| {
        let start_ms = outage.start_ms.max(range.start_ms);
        json!({"start": seconds(start_ms), "end": seconds(outage.end_ms.min(range.end_ms))})
    };
    outages.iter().filter(|outage| outage.overlaps(range)).map(shown).collect()
}

fn timeline(alert: &LabelSet, timeline: &Timeline<'_>, range: TimeRange) -> Json {
    let periods = timeline.periods.iter().map(|period| {
        let TimeRange { start_ms, end_ms } = period.within(range);
        let is_ongoing = period.end_ms != Some(end_ms);
        json!({"state": period.state(), "start": seconds(start_ms), "end": seconds(end_ms), "ongoing": is_ongoing})
    });

    let notifications = timeline.notifications.iter().map(|notification| {
        json!({
            "at": seconds(notification.ts),
            "receiver": notification.receiver,
            "integration": notification.integration,
            "status": notification.status,
            "delivered": notification.is_delivered,
        })
    });

    json!({
        "labels": labels(alert),
        "periods": Json::from_iter(periods),
        "notifications": Json::from_iter(notifications),
    })
}

fn silence(silence: &SilenceVersion) -> Json {
    json!({
        "id": silence.id,
        "matchers": silence.matchers,
        "start": seconds(silence.starts_at),
        "end": seconds(silence.ends_at),
        "createdBy": silence.created_by,
        "comment": silence.comment,
    })
}

fn labels(labels: &LabelSet) -> Json {
    labels.iter().map(|label| (label.name, label.value)).collect()
}

fn seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}
